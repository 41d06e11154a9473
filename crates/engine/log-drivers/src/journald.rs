//! The driver `journald`: one datagram for each line, in the journal's native protocol.

use std::collections::BTreeMap;
use std::io;

use swarm_docker_values::timestamp;

use super::address::Address;
use super::link::Link;
use crate::message::{Message, Origin, Sink, random_id};

const SOCKET: &str = "/run/systemd/journal/socket";

pub(super) struct Journal {
    /// The encoded fields that all messages have.
    fields: Vec<u8>,
    ordinal: u64,
    link: Link,
}

pub(super) fn open(origin: &Origin) -> io::Result<Journal> {
    let mut link = Link::new(Address::Unix(SOCKET.into()), None)?;
    link.connect().map_err(|_| io::Error::other("journald is not enabled on this host"))?;
    let own = [
        ("CONTAINER_ID", format!("{:.12}", origin.id)),
        ("CONTAINER_ID_FULL", origin.id.clone()),
        ("CONTAINER_NAME", origin.name.clone()),
        ("CONTAINER_TAG", origin.tag.clone()),
        ("CONTAINER_LOG_EPOCH", random_id()),
        ("IMAGE_NAME", origin.image.clone()),
        ("SYSLOG_IDENTIFIER", origin.tag.clone()),
    ];
    let mut all = BTreeMap::from(own.map(|(name, value)| (name.to_owned(), value)));
    all.extend(origin.attributes.iter().map(|(key, value)| (field_name(key), value.clone())));
    all.remove("");
    let mut fields = Vec::new();
    all.iter().for_each(|(name, value)| add(&mut fields, name, value.as_bytes()));
    Ok(Journal { fields, ordinal: 0, link })
}

impl Sink for Journal {
    fn send(&mut self, message: &Message) -> io::Result<()> {
        self.ordinal += 1;
        let mut entry = self.fields.clone();
        add(&mut entry, "MESSAGE", &message.line);
        let mut text = |name, value: String| add(&mut entry, name, value.as_bytes());
        text("PRIORITY", message.severity().to_string());
        text("SYSLOG_TIMESTAMP", timestamp::format(message.nanos));
        text("CONTAINER_LOG_ORDINAL", self.ordinal.to_string());
        if let Some(partial) = &message.partial {
            text("CONTAINER_PARTIAL_ID", partial.id.clone());
            text("CONTAINER_PARTIAL_ORDINAL", partial.ordinal.to_string());
            text("CONTAINER_PARTIAL_LAST", partial.is_last.to_string());
            if !partial.is_last {
                text("CONTAINER_PARTIAL_MESSAGE", true.to_string());
            }
        }
        self.link.send_or_reconnect(&entry)
    }
}

/// A value with a newline is sent with its length, so that it can't add fields.
fn add(entry: &mut Vec<u8>, name: &str, value: &[u8]) {
    entry.extend(name.as_bytes());
    if value.contains(&b'\n') {
        entry.push(b'\n');
        entry.extend((value.len() as u64).to_le_bytes());
    } else {
        entry.push(b'=');
    }
    entry.extend(value);
    entry.push(b'\n');
}

/// The journal allows capitals, digits and underscores. Names that begin with an underscore are its own.
fn field_name(key: &str) -> String {
    let allowed =
        key.chars().map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_uppercase() } else { '_' });
    allowed.skip_while(|c| *c == '_').collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_is_one_ordinary_field() {
        let mut entry = Vec::new();
        add(&mut entry, &field_name("_my.pid"), b"a\nB=1");
        assert_eq!(entry, b"MY_PID\n\x05\0\0\0\0\0\0\0a\nB=1\n");
    }
}
