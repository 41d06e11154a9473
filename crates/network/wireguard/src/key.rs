//! A node's private key, and its file.

use std::path::Path;
use std::{fmt, fs, io};

use boringtun::x25519::{PublicKey, StaticSecret};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use swarm_base::file::{self, Durability};

/// The version of the file's format.
const VERSION: u32 = 1;

/// A Curve25519 key. It leaves this crate only as its file.
#[derive(Clone, PartialEq, Eq)]
pub struct PrivateKey([u8; 32]);

#[derive(Serialize, Deserialize)]
struct KeyFile {
    version: u32,
    #[serde(default)]
    private_key: String,
}

impl PrivateKey {
    /// Reads the key at `path`. If there is no file, creates one with a new key that only its owner can read.
    pub fn load_or_create(path: impl AsRef<Path>) -> io::Result<Self> {
        let path = path.as_ref();
        let key = match fs::read(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Self::create(path),
            content => content.and_then(|content| Self::parse(&content)),
        };
        key.map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", path.display())))
    }

    /// The key by which peers know this node.
    pub fn public_key(&self) -> [u8; 32] {
        PublicKey::from(&self.secret()).to_bytes()
    }

    /// A secret that only this node and the owner of a public key can compute; `None` if that is no usable key.
    pub fn shared_secret(&self, public_key: &[u8]) -> Option<[u8; 32]> {
        let other = PublicKey::from(<[u8; 32]>::try_from(public_key).ok()?);
        let shared = self.secret().diffie_hellman(&other);
        shared.was_contributory().then(|| shared.to_bytes())
    }

    pub(crate) fn generate() -> Self {
        Self(rand::random())
    }

    pub(crate) fn secret(&self) -> StaticSecret {
        StaticSecret::from(self.0)
    }

    fn create(path: &Path) -> io::Result<Self> {
        let key = Self::generate();
        let content = KeyFile { version: VERSION, private_key: hex::encode(key.0) };
        file::replace(path, &serde_json::to_vec(&content)?, 0o600, Durability::Synced)?;
        Ok(key)
    }

    /// The parsers' errors may quote the key, so they are left out.
    fn parse(content: &[u8]) -> io::Result<Self> {
        let invalid = |problem: String| io::Error::new(io::ErrorKind::InvalidData, problem);
        let damaged = || invalid("the key is damaged; remove the file to get a new one".into());
        let file: KeyFile = serde_json::from_slice(content).map_err(|_| damaged())?;
        if file.version != VERSION {
            return Err(invalid(format!("unknown version {}", file.version)));
        }
        let mut key = [0; 32];
        hex::decode_to_slice(file.private_key, &mut key).map_err(|_| damaged())?;
        Ok(Self(key))
    }
}

impl fmt::Debug for PrivateKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("PrivateKey(..)")
    }
}

pub(crate) fn serialize<S: Serializer>(key: &PrivateKey, to: S) -> Result<S::Ok, S::Error> {
    key.0.serialize(to)
}

pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<PrivateKey, D::Error> {
    Deserialize::deserialize(from).map(PrivateKey)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_key_is_created_once_and_stays_private() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("key.json");
        let key = PrivateKey::load_or_create(&path).expect("creates");
        assert_eq!(PrivateKey::load_or_create(&path).expect("loads"), key);
        assert_eq!(fs::metadata(&path).expect("the file").permissions().mode() & 0o777, 0o600);
        assert_eq!(format!("{key:?}"), "PrivateKey(..)");
    }

    #[test]
    fn an_unreadable_file_is_named_and_kept() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("key.json");
        for (content, problem) in [
            ("", "the key is damaged"),
            (r#"{"version":1,"private_key":"abcd"}"#, "the key is damaged"),
            (r#"{"version":2}"#, "unknown version 2"),
        ] {
            fs::write(&path, content).expect("writes");
            let error = PrivateKey::load_or_create(&path).expect_err(content).to_string();
            assert!(error.starts_with(&format!("{}: {problem}", path.display())), "{error}");
            assert_eq!(fs::read_to_string(&path).expect("reads"), content);
        }
    }
}
