//! The driver `fluentd`: the message mode of Fluentd's forward protocol, which is a MessagePack array for each line.
//!
//! A line is repeated with a growing delay until it arrives, as in Docker.

use std::collections::BTreeMap;
use std::io;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use swarm_base::error::{Error, Result};

use super::address::{Address, HostPort, split_scheme};
use super::link::Link;
use super::tls::Tls;
use crate::message::{Buffer, Message, Origin, Sink, random_id};
use crate::options::Options;

const KEYS: [&str; 11] = [
    "fluentd-address",
    "fluentd-async",
    "fluentd-async-connect",
    RECONNECT_INTERVAL,
    "fluentd-buffer-limit",
    "fluentd-max-retries",
    "fluentd-read-timeout",
    "fluentd-request-ack",
    "fluentd-retry-wait",
    "fluentd-sub-second-precision",
    "fluentd-write-timeout",
];
const RECONNECT_INTERVAL: &str = "fluentd-async-reconnect-interval";
const PORT: u16 = 24224;
/// Docker's default for the lines that wait.
const BUFFER_LINES: u64 = 1 << 20;
/// Docker limits only the number of lines, which allows 16 GiB.
const BUFFER_BYTES_MAX: u64 = 256 << 20;
/// Docker's limits for the delay between attempts. Without the lower one, an absent receiver would cost a whole CPU.
const RETRY_WAITS: (Duration, Duration) = (Duration::from_millis(10), Duration::from_secs(60));

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Settings {
    address: Address,
    has_tls: bool,
    /// Set by `fluentd-async`. The container then also starts without a receiver.
    pub(super) buffer: Option<Buffer>,
    reconnect_interval: Option<Duration>,
    retries_max: u32,
    retry_wait: Duration,
    requests_ack: bool,
    has_nanos: bool,
    read_timeout: Option<Duration>,
    write_timeout: Option<Duration>,
}

pub(super) struct Fluentd {
    settings: Settings,
    origin: Origin,
    link: Link,
    connected_at: Instant,
}

impl Settings {
    pub(super) fn parse(options: &Options<'_>) -> Result<Self> {
        options.check_known("fluentd", &KEYS)?;
        let url = options.get("fluentd-address").unwrap_or_default();
        let address = address(url)
            .map_err(|why| Error::invalid(format!("invalid fluentd-address ({url}): {why}")))?;
        let flag = |key| options.flag(key).map(Option::unwrap_or_default);
        let limit = |key| options.duration(key).map(|limit| limit.filter(|limit| !limit.is_zero()));
        let is_async = flag("fluentd-async")? | flag("fluentd-async-connect")?;
        let lines_max = options.size("fluentd-buffer-limit")?.unwrap_or(BUFFER_LINES);

        let reconnect_interval = limit(RECONNECT_INTERVAL)?;
        if reconnect_interval
            .is_some_and(|interval| !(100..=10_000).contains(&interval.as_millis()))
        {
            return Err(Error::invalid(format!(
                "invalid value for {RECONNECT_INTERVAL}: it must be between 100ms and 10s"
            )));
        }

        Ok(Self {
            address,
            has_tls: url.starts_with("tls://"),
            buffer: is_async.then_some(Buffer { bytes_max: BUFFER_BYTES_MAX, lines_max }),
            reconnect_interval: reconnect_interval.filter(|_| is_async),
            retries_max: options
                .read("fluentd-max-retries", |text| text.parse().ok())?
                .unwrap_or(u32::MAX),
            retry_wait: options.duration("fluentd-retry-wait")?.unwrap_or(Duration::from_secs(1)),
            requests_ack: flag("fluentd-request-ack")?,
            has_nanos: flag("fluentd-sub-second-precision")?,
            read_timeout: limit("fluentd-read-timeout")?,
            write_timeout: limit("fluentd-write-timeout")?,
        })
    }

    pub(super) fn open(&self, origin: &Origin) -> io::Result<Fluentd> {
        let mut link = Link::new(self.address.clone(), self.has_tls.then(Tls::default).as_ref())?;
        (link.read_timeout, link.write_timeout) = (self.read_timeout, self.write_timeout);
        if self.buffer.is_none() {
            link.connect()?;
        }
        Ok(Fluentd {
            settings: self.clone(),
            origin: origin.clone(),
            link,
            connected_at: Instant::now(),
        })
    }
}

impl Sink for Fluentd {
    fn send(&mut self, message: &Message) -> io::Result<()> {
        if self
            .settings
            .reconnect_interval
            .is_some_and(|interval| self.connected_at.elapsed() > interval)
        {
            self.link.disconnect();
            self.connected_at = Instant::now();
        }
        let chunk = self.settings.requests_ack.then(random_id);
        let event = encode(&self.origin, message, self.settings.has_nanos, chunk.as_deref());
        let mut wait = self.settings.retry_wait.clamp(RETRY_WAITS.0, RETRY_WAITS.1);
        for _ in 1..self.settings.retries_max {
            if self.deliver(&event, chunk.as_deref()).is_ok() {
                return Ok(());
            }
            std::thread::sleep(wait);
            wait = (wait * 3 / 2).min(RETRY_WAITS.1);
        }
        self.deliver(&event, chunk.as_deref())
    }
}

impl Fluentd {
    fn deliver(&mut self, event: &[u8], chunk: Option<&str>) -> io::Result<()> {
        self.link.send_or_reconnect(event)?;
        let Some(chunk) = chunk else { return Ok(()) };
        // The answer is a map with one entry, and ends with the chunk. Servers choose the sizes of its headers.
        let mut answer = vec![0; chunk.len()];
        self.link.receive(&mut answer)?;
        while !answer.ends_with(chunk.as_bytes()) {
            if answer.len() >= 2 * chunk.len() {
                self.link.disconnect();
                return Err(io::Error::other(
                    "fluentd: the acknowledgement is for another message",
                ));
            }
            let mut byte = [0];
            self.link.receive(&mut byte)?;
            answer.extend(byte);
        }
        Ok(())
    }
}

/// `[tag, time, record, options]`.
fn encode(origin: &Origin, message: &Message, has_nanos: bool, chunk: Option<&str>) -> Vec<u8> {
    let name = format!("/{}", origin.name);
    let source = if message.is_stderr { "stderr" } else { "stdout" };
    let mut record = BTreeMap::from([
        ("container_id", origin.id.as_bytes()),
        ("container_name", name.as_bytes()),
        ("source", source.as_bytes()),
        ("log", message.line.as_slice()),
    ]);
    record.extend(origin.attributes.iter().map(|(key, value)| (key.as_str(), value.as_bytes())));
    let partial = message.partial.as_ref().map(|partial| {
        [
            ("partial_message", true.to_string()),
            ("partial_id", partial.id.clone()),
            ("partial_ordinal", partial.ordinal.to_string()),
            ("partial_last", partial.is_last.to_string()),
        ]
    });
    record.extend(partial.iter().flatten().map(|(key, value)| (*key, value.as_bytes())));

    // In MessagePack, 0x94 begins an array of four elements, and 0xce an integer of 32 bits.
    let mut out = vec![0x94];
    add_text(&mut out, origin.tag.as_bytes());
    let seconds = (message.nanos / 1_000_000_000) as u32;
    let nanos = (message.nanos % 1_000_000_000) as u32;
    if has_nanos {
        // The extension type `EventTime`.
        out.extend([0xd7, 0].into_iter().chain(seconds.to_be_bytes()).chain(nanos.to_be_bytes()));
    } else {
        out.extend([0xce].into_iter().chain(seconds.to_be_bytes()));
    }
    add_map(&mut out, &record);
    add_map(&mut out, &chunk.map(|chunk| ("chunk", chunk.as_bytes())).into_iter().collect());
    out
}

fn add_map(out: &mut Vec<u8>, map: &BTreeMap<&str, &[u8]>) {
    match map.len() {
        count @ 0..16 => out.push(0x80 | count as u8),
        count => out.extend([0xdf].into_iter().chain((count as u32).to_be_bytes())),
    }
    for (key, value) in map {
        add_text(out, key.as_bytes());
        add_text(out, value);
    }
}

fn add_text(out: &mut Vec<u8>, text: &[u8]) {
    match text.len() {
        length @ 0..32 => out.push(0xa0 | length as u8),
        length @ 32..256 => out.extend([0xd9, length as u8]),
        length => out.extend([0xdb].into_iter().chain((length as u32).to_be_bytes())),
    }
    out.extend(text);
}

/// Why the value of `fluentd-address` is invalid.
#[derive(Debug, thiserror::Error)]
enum AddressError {
    #[error("path is empty")]
    EmptyPath,
    #[error("should not contain a path element")]
    UnexpectedPath,
    #[error("invalid port")]
    InvalidPort,
    #[error("unsupported scheme: '{0}'")]
    UnsupportedScheme(String),
}

fn address(url: &str) -> std::result::Result<Address, AddressError> {
    match split_scheme(url) {
        ("unix", path) if path.trim_matches('/').is_empty() => Err(AddressError::EmptyPath),
        ("unix", path) => Ok(Address::Unix(path.into())),
        ("" | "tcp" | "tls", rest) if rest.contains('/') => Err(AddressError::UnexpectedPath),
        ("" | "tcp" | "tls", rest) => {
            HostPort::parse(rest, Some(PORT)).map(Address::Tcp).ok_or(AddressError::InvalidPort)
        }
        (other, _) => Err(AddressError::UnsupportedScheme(other.to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_is_an_array_of_four() {
        let origin =
            Origin { id: "i".into(), name: "n".into(), tag: "t".into(), ..Origin::default() };
        let message = Message { line: b"x".into(), nanos: 2_000_000_003, ..Message::default() };
        let record: &[u8] =
            b"\x84\xaccontainer_id\xa1i\xaecontainer_name\xa2/n\xa3log\xa1x\xa6source\xa6stdout";
        assert_eq!(
            encode(&origin, &message, false, None),
            [b"\x94\xa1t\xce\0\0\0\x02", record, b"\x80"].concat()
        );
        assert_eq!(
            encode(&origin, &message, true, Some("c")),
            [b"\x94\xa1t\xd7\0\0\0\0\x02\0\0\0\x03", record, b"\x81\xa5chunk\xa1c"].concat()
        );
    }
}
