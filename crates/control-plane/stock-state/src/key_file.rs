//! `swarm-node.key`: the node's key in PEM, with the keys of the Raft log in its headers.
//!
//! The unlock key encrypts the node's key by PKCS #8, and the headers as sealed records.

use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use pem::{EncodeConfig, LineEnding, Pem};
use pkcs8::der::Decode as _;
use pkcs8::pkcs5::pbes2::{Kdf, Parameters, Pbkdf2Prf};
use pkcs8::{EncryptedPrivateKeyInfoRef, PrivateKeyInfoRef};
use swarm_ca::{Lock, SecretKey, UnlockKey};

use crate::{Error, sealed};

const PLAIN: &str = "PRIVATE KEY";
const ENCRYPTED: &str = "ENCRYPTED PRIVATE KEY";
const LOCK_VERSION: &str = "kek-version";
/// The key of the log, and its successor during a rotation.
const LOG_KEYS: [&str; 2] = ["raft-dek", "raft-dek-pending"];
/// As in SwarmKit. The unlock key is random, so more would add nothing.
const ITERATIONS: u32 = 2048;

/// The contents of a key file.
pub(crate) struct KeyFile {
    /// In PEM.
    pub(crate) key: Vec<u8>,
    pub(crate) lock: Lock,
    pub(crate) log_keys: Vec<SecretKey>,
}

impl KeyFile {
    /// `path` only names the file in errors.
    pub(crate) fn decode(
        text: &[u8],
        unlock: Option<&UnlockKey>,
        path: &Path,
    ) -> Result<Self, Error> {
        let damaged = || Error::Damaged(path.to_owned());
        let block = pem::parse(text).map_err(|_| damaged())?;
        let (plain, unlock) = if block.tag() == ENCRYPTED {
            let unlock = unlock.ok_or(Error::Locked)?;
            let info =
                EncryptedPrivateKeyInfoRef::from_der(block.contents()).map_err(|_| damaged())?;
            let key = info.decrypt(unlock.0.as_bytes()).map_err(|_| Error::WrongKey)?;
            (Pem::new(PLAIN, key.as_bytes()), Some(unlock.clone()))
        } else {
            (Pem::new(block.tag(), block.contents()), None)
        };
        let outer_keys: Vec<SecretKey> = unlock.iter().map(|key| key.0.clone()).collect();
        let open = |value: &str| {
            SecretKey::from_slice(&sealed::open(&STANDARD.decode(value).ok()?, &outer_keys)?)
        };
        let values = LOG_KEYS.iter().filter_map(|name| block.headers().get(name));
        let log_keys = values.map(open).collect::<Option<_>>().ok_or_else(damaged)?;
        let version = block.headers().get(LOCK_VERSION).and_then(|version| version.parse().ok());
        let lock = Lock { key: unlock, version: version.unwrap_or_default() };
        Ok(Self { key: encode(&plain), lock, log_keys })
    }

    /// `None` if the node's key is not in PKCS #8.
    pub(crate) fn encode(&self) -> Option<Vec<u8>> {
        let mut block = pem::parse(&self.key).ok()?;
        let outer_key = self.lock.key.as_ref().map(|key| &key.0);
        if let Some(password) = outer_key {
            let salt: [u8; 8] = rand::random();
            let mut parameters =
                Parameters::generate_pbkdf2_sha256_aes256cbc(ITERATIONS, &salt, rand::random())
                    .ok()?;
            // SwarmKit knows no other function.
            if let Kdf::Pbkdf2(kdf) = &mut parameters.kdf {
                kdf.prf = Pbkdf2Prf::HmacWithSha1;
            }
            let info = PrivateKeyInfoRef::from_der(block.contents()).ok()?;
            let encrypted = info.encrypt_with_params(parameters, password.as_bytes()).ok()?;
            block = Pem::new(ENCRYPTED, encrypted.as_bytes());
        }
        block.headers_mut().add(LOCK_VERSION, &self.lock.version.to_string()).ok()?;
        for (name, key) in LOG_KEYS.iter().zip(&self.log_keys) {
            let value = STANDARD.encode(sealed::seal(key.as_bytes(), outer_key));
            block.headers_mut().add(name, &value).ok()?;
        }
        Some(encode(&block))
    }
}

fn encode(block: &Pem) -> Vec<u8> {
    pem::encode_config(block, EncodeConfig::new().set_line_ending(LineEnding::LF)).into_bytes()
}
