//! `X-Registry-Auth`: the credentials that a client sends with a pull or a push, and that a service passes on to its nodes.
//!
//! Mirrors moby's `registry.AuthConfig`: base64url of JSON, empty for an anonymous pull.

use std::collections::BTreeMap;
use std::fmt;

use base64::Engine;
use base64::alphabet::URL_SAFE;
use base64::engine::DecodePaddingMode;
use base64::engine::general_purpose::{GeneralPurpose, GeneralPurposeConfig, STANDARD};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use swarm_base::error::{Error, Result};

/// Clients differ in whether they add padding.
const LENIENT: GeneralPurpose = GeneralPurpose::new(
    &URL_SAFE,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// How to authenticate to a registry.
#[derive(Clone, PartialEq, Eq)]
pub enum RegistryAuth {
    /// Without credentials.
    Anonymous,
    /// With a user's name and password.
    Basic(String, String),
    /// With a registry token.
    Bearer(String),
    /// With an identity token, which a token service accepts instead of a password.
    Identity(String),
}

impl fmt::Debug for RegistryAuth {
    /// Omits the secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Anonymous => "Anonymous",
            Self::Basic(..) => "Basic",
            Self::Bearer(_) => "Bearer",
            Self::Identity(_) => "Identity",
        })
    }
}

/// Credentials as clients send them.
#[derive(Deserialize, Default)]
#[serde(default)]
pub struct AuthConfig {
    /// The user's name.
    pub username: Option<String>,
    /// The user's password.
    pub password: Option<String>,
    /// `NAME:PASSWORD` in Base64.
    pub auth: Option<String>,
    /// A token for the registry.
    pub registrytoken: Option<String>,
    /// A token for the registry's token service.
    pub identitytoken: Option<String>,
}

/// Parses the header's value. Errors don't repeat an invalid value, as it may be a password.
pub fn parse_auth(header: &str) -> Result<RegistryAuth> {
    if header.is_empty() {
        return Ok(RegistryAuth::Anonymous);
    }
    decode(header)
        .and_then(AuthConfig::choose)
        .ok_or_else(|| Error::invalid("invalid X-Registry-Auth header"))
}

/// Parses `X-Registry-Config`, which has credentials by the address of their registry. As in moby, what can't be parsed
/// counts as absent.
pub fn parse_registry_config(header: &str) -> Vec<(String, RegistryAuth)> {
    let configs: BTreeMap<String, AuthConfig> = decode(header).unwrap_or_default();
    configs.into_iter().filter_map(|(address, config)| Some((address, config.choose()?))).collect()
}

fn decode<T: DeserializeOwned>(header: &str) -> Option<T> {
    let json = LENIENT.decode(header).or_else(|_| STANDARD.decode(header)).ok()?;
    // Like Go, this ignores the case of keys. docker-py capitalizes what it has from a credential store.
    swarm_http::json::from_bytes(&json).ok()
}

impl AuthConfig {
    /// The strongest of the credentials; none if they are malformed.
    pub fn choose(self) -> Option<RegistryAuth> {
        let given = |text: Option<String>| text.filter(|text| !text.is_empty());
        if let Some(token) = given(self.registrytoken) {
            return Some(RegistryAuth::Bearer(token));
        }
        if let Some(token) = given(self.identitytoken) {
            return Some(RegistryAuth::Identity(token));
        }
        if let Some(username) = given(self.username) {
            return Some(RegistryAuth::Basic(username, self.password.unwrap_or_default()));
        }
        let Some(pair) = given(self.auth) else { return Some(RegistryAuth::Anonymous) };
        let pair = String::from_utf8(STANDARD.decode(pair).ok()?).ok()?;
        let (username, password) = pair.split_once(':')?;
        Some(RegistryAuth::Basic(username.to_owned(), password.trim_end_matches('\0').to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_client_formats_are_accepted() {
        let encode = |json: &str| LENIENT.encode(json);
        let user = RegistryAuth::Basic("u".into(), "p?>".into());
        for (header, expect) in [
            (String::new(), RegistryAuth::Anonymous),
            (encode("{}"), RegistryAuth::Anonymous),
            (encode(r#"{"username":"u","password":"p?>","serveraddress":"x"}"#), user.clone()),
            (encode(r#"{"Username":"u","Password":"p?>","ServerAddress":"x"}"#), user.clone()),
            (STANDARD.encode(r#"{"username":"u","password":"p?>"}"#), user.clone()),
            (encode(&format!(r#"{{"auth":"{}"}}"#, STANDARD.encode("u:p?>"))), user),
            (encode(r#"{"registrytoken":"t"}"#), RegistryAuth::Bearer("t".into())),
            (
                encode(r#"{"username":"<token>","identitytoken":"i"}"#),
                RegistryAuth::Identity("i".into()),
            ),
        ] {
            assert_eq!(parse_auth(&header).expect("valid"), expect, "{header}");
        }
        for header in ["%%%", "bm8gSlNPTg==", &encode(r#"{"auth":"!"}"#)] {
            assert_eq!(
                parse_auth(header).expect_err("bad").to_string(),
                "invalid X-Registry-Auth header"
            );
        }
    }
}
