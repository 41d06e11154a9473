//! The keys in the store, and the text of its documents: JSON with a version. Pure.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::{Error, Result};

/// Stock engines keep their networks below `docker/network`.
const ROOT: &str = "swarm/overlay/v1";
const VERSION: u32 = 1;

/// The catalog's name among the documents. The others are the IDs of networks.
pub(crate) const CATALOG: &str = "catalog";

/// Consul refuses values of more than 512 KiB.
const DOCUMENT_BYTES_MAX: usize = 500 << 10;

/// The keys of one cluster.
#[derive(Debug)]
pub(crate) struct Keys {
    /// The directory of the documents.
    pub(crate) documents: String,
    /// The directory of the claims by which daemons show that they run.
    pub(crate) alive: String,
}

impl Keys {
    pub(crate) fn new(prefix: &str) -> Self {
        Self {
            documents: format!("{prefix}{ROOT}/networks"),
            alive: format!("{prefix}{ROOT}/alive"),
        }
    }

    pub(crate) fn document(&self, name: &str) -> String {
        format!("{}/{name}", self.documents)
    }
}

#[derive(Serialize)]
struct Versioned<'a, T> {
    version: u32,
    #[serde(flatten)]
    content: &'a T,
}

#[derive(Deserialize)]
struct Header {
    version: u32,
}

pub(crate) fn decode<T: DeserializeOwned>(key: &str, text: &str) -> Result<T> {
    let unreadable = |problem| Error::Unreadable { key: key.escape_debug().to_string(), problem };
    let invalid = |error: serde_json::Error| unreadable(error.to_string());
    match serde_json::from_str(text).map_err(invalid)? {
        Header { version: VERSION } => serde_json::from_str(text).map_err(invalid),
        Header { version } => Err(unreadable(format!("its version is {version}, not {VERSION}"))),
    }
}

pub(crate) fn encode<T: Serialize>(key: &str, content: &T) -> Result<String> {
    let text = serde_json::to_string(&Versioned { version: VERSION, content });
    let text = text.expect("documents have only strings as keys");
    (text.len() <= DOCUMENT_BYTES_MAX).then_some(text).ok_or_else(|| Error::Full(key.to_owned()))
}

/// Whether the text has the form of a network's ID.
pub(crate) fn is_network_id(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Networks as SwarmKit's messages in Base64, which is how frames carry them too.
pub(crate) mod networks {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;
    use prost::Message as _;
    use serde::de::Error as _;
    use serde::{Deserialize as _, Deserializer, Serializer};
    use swarm_proto::v1::Network;

    pub(crate) fn serialize<S: Serializer>(all: &[Network], to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(all.iter().map(|network| STANDARD.encode(network.encode_to_vec())))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Vec<Network>, D::Error> {
        let read = |text: &String| {
            let network =
                STANDARD.decode(text).ok().and_then(|bytes| Network::decode(&*bytes).ok());
            let network = network.filter(|network| super::is_network_id(&network.id));
            network.ok_or_else(|| D::Error::custom("invalid network"))
        };
        Vec::<String>::deserialize(from)?.iter().map(read).collect()
    }
}
