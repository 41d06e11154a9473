//! A node's key file: its TLS key in PEM, with a manager's other secrets in the headers.
//!
//! ```text
//!   -----BEGIN PRIVATE KEY-----          or SWARM LOCKED PRIVATE KEY, encrypted with the unlock key
//!   kek-version: 41                      the version of the cluster object that set the unlock key
//!   raft-dek: …                          decrypts the Raft log; encrypted like the TLS key
//!   raft-dek-pending: …                  encrypts new records while the log's key is being rotated
//!   raft-dek-needs-rotation: true
//! ```
//!
//! The headers are SwarmKit's (`ca/keyreadwriter.go`, `manager/deks.go`).

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::cipher::Cipher;
use crate::{CaError, Lock, SecretKey, UnlockKey, pem};

const LOCKED: &str = "SWARM LOCKED PRIVATE KEY";
const KEK_VERSION: &str = "kek-version";
const DEK: &str = "raft-dek";
const DEK_PENDING: &str = "raft-dek-pending";
const DEK_NEEDS_ROTATION: &str = "raft-dek-needs-rotation";

/// The keys of a manager's Raft log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RaftKeys {
    /// Encrypts the log on disk; `None` if the log is unencrypted or does not exist.
    pub current: Option<SecretKey>,
    /// Encrypts new records while the log's key is being rotated.
    pub pending: Option<SecretKey>,
    /// Whether the key must be rotated: it was stored unencrypted, or encrypted with a key that has been replaced.
    pub needs_rotation: bool,
}

/// The contents of a key file.
#[derive(Clone)]
pub(crate) struct KeyFile {
    /// The TLS key, in PEM.
    pub(crate) key_pem: Vec<u8>,
    pub(crate) lock: Lock,
    pub(crate) raft: RaftKeys,
}

impl KeyFile {
    /// Reads a key file. A locked file needs the key that locked it.
    pub(crate) fn decode(text: &[u8], unlock: Option<&UnlockKey>) -> Result<Self, CaError> {
        let text = std::str::from_utf8(text).map_err(|_| CaError::MalformedKey)?;
        let headers = headers(text);
        let version = headers.get(KEK_VERSION).and_then(|version| version.parse().ok());
        let version = version.unwrap_or_default();
        let mut file = if text.contains(LOCKED) {
            let unlock = unlock.ok_or(CaError::Locked)?;
            let cipher = Cipher::new(unlock.0.clone());
            let der = cipher.open(&body(text)?).ok_or(CaError::InvalidUnlockKey)?;
            let lock = Lock { key: Some(unlock.clone()), version };
            let open = |value: &str| cipher.open(&STANDARD.decode(value).ok()?);
            Self {
                key_pem: pem::encode("PRIVATE KEY", &der),
                lock,
                raft: raft_keys(&headers, open)?,
            }
        } else {
            let key = pem::private_key(text.as_bytes())?;
            let open = |value: &str| STANDARD.decode(value).ok();
            Self {
                key_pem: pem::encode("PRIVATE KEY", key.secret_pkcs8_der()),
                lock: Lock { key: None, version },
                raft: raft_keys(&headers, open)?,
            }
        };
        file.raft.needs_rotation = headers.contains_key(DEK_NEEDS_ROTATION);
        Ok(file)
    }

    /// The file's contents.
    pub(crate) fn encode(&self) -> Result<Vec<u8>, CaError> {
        let key = pem::private_key(&self.key_pem)?;
        let cipher = self.lock.key.as_ref().map(|key| Cipher::new(key.0.clone()));
        let sealed = |plain: &[u8]| match &cipher {
            Some(cipher) => cipher.seal(plain),
            None => plain.to_vec(),
        };
        let label = if cipher.is_some() { LOCKED } else { "PRIVATE KEY" };
        let mut headers = Vec::new();
        if self.lock != Lock::default() {
            headers.push((KEK_VERSION, self.lock.version.to_string()));
        }
        for (name, key) in [(DEK, &self.raft.current), (DEK_PENDING, &self.raft.pending)] {
            if let Some(key) = key {
                headers.push((name, STANDARD.encode(sealed(key.as_bytes()))));
            }
        }
        if self.raft.needs_rotation {
            headers.push((DEK_NEEDS_ROTATION, "true".to_owned()));
        }
        Ok(pem::encode_with_headers(label, &headers, &sealed(key.secret_pkcs8_der())))
    }
}

fn raft_keys(
    headers: &BTreeMap<&str, &str>,
    open: impl Fn(&str) -> Option<Vec<u8>>,
) -> Result<RaftKeys, CaError> {
    let key = |name| match headers.get(name) {
        None => Ok(None),
        Some(value) => open(value)
            .and_then(|bytes| SecretKey::from_slice(&bytes))
            .map(Some)
            .ok_or(CaError::MalformedKey),
    };
    Ok(RaftKeys { current: key(DEK)?, pending: key(DEK_PENDING)?, needs_rotation: false })
}

fn headers(text: &str) -> BTreeMap<&str, &str> {
    text.lines().filter_map(|line| line.split_once(": ")).collect()
}

/// The bytes of the only PEM block.
fn body(text: &str) -> Result<Vec<u8>, CaError> {
    let lines = text.lines().filter(|line| !line.starts_with("-----") && !line.contains(':'));
    let joined: String = lines.map(str::trim).collect();
    STANDARD.decode(joined).map_err(|_| CaError::MalformedKey)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SigningRequest;

    fn file(lock: Lock) -> KeyFile {
        let key_pem = SigningRequest::generate().expect("a key").key_pem().to_vec();
        let raft = RaftKeys {
            current: Some(SecretKey::generate()),
            pending: Some(SecretKey::generate()),
            needs_rotation: true,
        };
        KeyFile { key_pem, lock, raft }
    }

    #[test]
    fn an_unlocked_file_survives_a_round_trip() {
        let file = file(Lock::default());
        let text = file.encode().expect("encodes");
        let back = KeyFile::decode(&text, None).expect("decodes");
        assert_eq!((back.key_pem, back.lock, back.raft), (file.key_pem, file.lock, file.raft));
        // Programs that only need the TLS key can read it.
        pem::private_key(&text).expect("headers are skipped");
    }

    #[test]
    fn a_locked_file_opens_only_with_its_key() {
        let key = UnlockKey::generate();
        let file = file(Lock { key: Some(key.clone()), version: 7 });
        let text = file.encode().expect("encodes");
        assert!(matches!(KeyFile::decode(&text, None), Err(CaError::Locked)));
        let other = UnlockKey::generate();
        assert!(matches!(KeyFile::decode(&text, Some(&other)), Err(CaError::InvalidUnlockKey)));
        let back = KeyFile::decode(&text, Some(&key)).expect("decodes");
        assert_eq!(
            (back.key_pem, back.lock, back.raft),
            (file.key_pem, file.lock, file.raft.clone())
        );
        for secret in [file.raft.current, file.raft.pending].into_iter().flatten() {
            let plain = STANDARD.encode(secret.as_bytes());
            assert!(!String::from_utf8_lossy(&text).contains(&plain));
        }
        let mut damaged = text.clone();
        damaged.truncate(text.len() / 2);
        assert!(KeyFile::decode(&damaged, Some(&key)).is_err());
    }
}
