//! The driver `gelf`: Graylog's format 1.1, in compressed chunks over UDP, or ended by a zero byte over TCP.

use std::io::{self, Write};
use std::time::Duration;

use flate2::Compression;
use flate2::write::{GzEncoder, ZlibEncoder};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use swarm_base::error::{Error, Result};

use super::address::{Address, HostPort, split_scheme};
use super::link::Link;
use crate::message::{Message, Origin, Sink};
use crate::options::Options;

const TYPE: &str = "gelf-compression-type";
const LEVEL: &str = "gelf-compression-level";
const RECONNECTS: &str = "gelf-tcp-max-reconnect";
const DELAY: &str = "gelf-tcp-reconnect-delay";
/// Docker's size, which fits into the packets of most networks.
const DATAGRAM_BYTES_MAX: usize = 1420;
/// Two magic bytes, the ID of the message, the chunk's number and the number of chunks.
const CHUNK_HEAD_BYTES: usize = 12;
/// The protocol's limit.
const CHUNKS_MAX: u8 = 128;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Settings {
    address: Address,
    packing: Packing,
    level: u32,
    reconnects_max: u32,
    reconnect_delay: Duration,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
enum Packing {
    Gzip,
    Zlib,
    None,
}

pub(super) struct Gelf {
    settings: Settings,
    /// The fields of the last message. Most are the same for all.
    fields: Value,
    link: Link,
}

impl Settings {
    pub(super) fn parse(options: &Options<'_>) -> Result<Self> {
        let address = address(options.get("gelf-address"))?;
        options.check_known("gelf", &["gelf-address", TYPE, LEVEL, RECONNECTS, DELAY])?;
        let is_udp = matches!(address, Address::Udp(_));
        if !is_udp && options.get(TYPE).or(options.get(LEVEL)).is_some() {
            return Err(Error::invalid("compression is only supported on UDP"));
        }

        let unknown = |key, value| {
            Error::invalid(format!(
                "unknown value {value:?} for log opt {key:?} for gelf log driver"
            ))
        };
        let packing = match options.get(TYPE).unwrap_or("gzip") {
            "gzip" => Packing::Gzip,
            "zlib" => Packing::Zlib,
            "none" => Packing::None,
            other => return Err(unknown(TYPE, other)),
        };
        let level = match options.get(LEVEL).unwrap_or("1") {
            "-1" => Compression::default().level(),
            text => {
                text.parse().ok().filter(|level| *level <= 9).ok_or_else(|| unknown(LEVEL, text))?
            }
        };

        let delay_seconds = tcp_number(options, DELAY, is_udp)?.unwrap_or(1);
        let reconnect_delay = Duration::from_secs(delay_seconds.into());
        let reconnects_max = tcp_number(options, RECONNECTS, is_udp)?.unwrap_or(3);
        Ok(Self { address, packing, level, reconnects_max, reconnect_delay })
    }

    pub(super) fn open(&self, origin: &Origin) -> io::Result<Gelf> {
        let mut link = Link::new(self.address.clone(), None)?;
        link.connect().map_err(|error| {
            io::Error::other(format!("gelf: cannot connect to GELF endpoint: {error}"))
        })?;
        let mut fields = json!({
            "version": "1.1",
            "host": origin.hostname,
            "_container_id": origin.id,
            "_container_name": origin.name,
            "_image_id": origin.image_id,
            "_image_name": origin.image,
            "_command": origin.command,
            "_tag": origin.tag,
            "_created": origin.created,
        });
        for (key, value) in &origin.attributes {
            fields[format!("_{}", key.trim_prefix('_'))] = json!(value);
        }
        Ok(Gelf { settings: self.clone(), fields, link })
    }

    fn pack(&self, text: Vec<u8>) -> io::Result<Vec<u8>> {
        let level = Compression::new(self.level);
        match self.packing {
            Packing::None => Ok(text),
            Packing::Gzip => {
                let mut encoder = GzEncoder::new(Vec::new(), level);
                encoder.write_all(&text).and_then(|()| encoder.finish())
            }
            Packing::Zlib => {
                let mut encoder = ZlibEncoder::new(Vec::new(), level);
                encoder.write_all(&text).and_then(|()| encoder.finish())
            }
        }
    }
}

impl Sink for Gelf {
    fn send(&mut self, message: &Message) -> io::Result<()> {
        if message.line.is_empty() {
            return Ok(());
        }
        self.fields["short_message"] = json!(String::from_utf8_lossy(&message.line));
        self.fields["timestamp"] = json!((message.nanos / 1_000_000) as f64 / 1000.0);
        self.fields["level"] = json!(message.severity());
        let mut text = serde_json::to_vec(&self.fields)?;
        if matches!(self.settings.address, Address::Udp(_)) {
            let datagrams = datagrams(self.settings.pack(text)?, rand::random())?;
            return datagrams.iter().try_for_each(|datagram| self.link.send_or_reconnect(datagram));
        }
        text.push(0);
        for _ in 0..self.settings.reconnects_max {
            if self.link.send(&text).is_ok() {
                return Ok(());
            }
            std::thread::sleep(self.settings.reconnect_delay);
        }
        self.link.send(&text)
    }
}

fn datagrams(packed: Vec<u8>, id: [u8; 8]) -> io::Result<Vec<Vec<u8>>> {
    if packed.len() <= DATAGRAM_BYTES_MAX {
        return Ok(vec![packed]);
    }
    let chunks = packed.chunks(DATAGRAM_BYTES_MAX - CHUNK_HEAD_BYTES);
    let count = u8::try_from(chunks.len()).ok().filter(|count| *count <= CHUNKS_MAX);
    let count = count.ok_or_else(|| io::Error::other("gelf: the message is too large for UDP"))?;
    Ok(chunks
        .zip(0..count)
        .map(|(chunk, number)| [&[0x1e, 0x0f][..], &id, &[number, count], chunk].concat())
        .collect())
}

/// Reads a number from an option that only applies to TCP.
fn tcp_number(options: &Options<'_>, key: &str, is_udp: bool) -> Result<Option<u32>> {
    let Some(text) = options.get(key) else { return Ok(None) };
    if is_udp {
        return Err(Error::invalid(format!("{key:?} is only valid for TCP")));
    }
    text.parse()
        .map(Some)
        .map_err(|_| Error::invalid(format!("{key:?} must be a positive integer")))
}

fn address(url: Option<&str>) -> Result<Address> {
    let url = url.ok_or_else(|| Error::invalid("gelf-address is a required parameter"))?;
    let (scheme, rest) = split_scheme(url);
    let target = HostPort::parse(rest, None)
        .ok_or_else(|| Error::invalid("gelf: please provide gelf-address as proto://host:port"));
    match scheme {
        "udp" => target.map(Address::Udp),
        "tcp" => target.map(Address::Tcp),
        _ => Err(Error::invalid("gelf: endpoint needs to be TCP or UDP")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_messages_are_sent_in_chunks() {
        assert_eq!(datagrams(vec![1; 1420], [9; 8]).expect("fits"), [vec![1; 1420]]);
        let chunks = datagrams(vec![1; 1421], [9; 8]).expect("fits");
        assert_eq!(chunks.iter().map(Vec::len).collect::<Vec<_>>(), [1420, 25]);
        assert_eq!(chunks[1][..13], [0x1e, 0x0f, 9, 9, 9, 9, 9, 9, 9, 9, 1, 2, 1]);
        assert!(datagrams(vec![1; 1408 * 128 + 1], [9; 8]).is_err());
    }
}
