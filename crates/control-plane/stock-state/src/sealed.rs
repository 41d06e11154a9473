//! SwarmKit's encrypted records, which are NaCl's secret boxes. Swarms in FIPS mode use another cipher.

use crypto_secretbox::aead::Aead as _;
use crypto_secretbox::{KeyInit as _, XSalsa20Poly1305};
use prost::Message as _;
use swarm_ca::SecretKey;
use swarm_proto::v1::MaybeEncryptedRecord;
use swarm_proto::v1::maybe_encrypted_record::Algorithm;

const NONCE_BYTES: usize = 24;

/// A record with this data, which is plain if there is no key.
pub(crate) fn seal(data: &[u8], key: Option<&SecretKey>) -> Vec<u8> {
    let record = match key {
        None => MaybeEncryptedRecord { data: data.to_vec(), ..Default::default() },
        Some(key) => {
            let nonce: [u8; NONCE_BYTES] = rand::random();
            let data =
                cipher(key).encrypt(&nonce.into(), data).expect("a vector has room for the tag");
            let algorithm = Algorithm::SecretboxSalsa20Poly1305.into();
            MaybeEncryptedRecord { algorithm, data, nonce: nonce.to_vec() }
        }
    };
    record.encode_to_vec()
}

/// The data of a record; `None` if none of the keys opens it.
pub(crate) fn open(record: &[u8], keys: &[SecretKey]) -> Option<Vec<u8>> {
    let record = MaybeEncryptedRecord::decode(record).ok()?;
    match Algorithm::try_from(record.algorithm).ok()? {
        Algorithm::None => Some(record.data),
        Algorithm::SecretboxSalsa20Poly1305 => {
            let nonce: [u8; NONCE_BYTES] = record.nonce.try_into().ok()?;
            keys.iter()
                .find_map(|key| cipher(key).decrypt(&nonce.into(), record.data.as_slice()).ok())
        }
        Algorithm::FernetAes128Cbc => None,
    }
}

fn cipher(key: &SecretKey) -> XSalsa20Poly1305 {
    XSalsa20Poly1305::new(key.as_bytes().into())
}
