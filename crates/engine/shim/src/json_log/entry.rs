//! Encodes a piece of output as one line of JSON.

use swarm_docker_values::timestamp;

/// The stream that a line came from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stream {
    Stdout,
    Stderr,
}

/// Appends an entry. `attributes` is a JSON object on one line.
pub(super) fn encode(
    stream: Stream,
    piece: &[u8],
    attributes: Option<&str>,
    nanos: u64,
    out: &mut Vec<u8>,
) {
    out.extend_from_slice(br#"{"log":""#);
    escape(piece, out);
    out.extend_from_slice(match stream {
        Stream::Stdout => br#"","stream":"stdout""#,
        Stream::Stderr => br#"","stream":"stderr""#,
    });
    if let Some(attributes) = attributes {
        out.extend_from_slice(br#","attrs":"#);
        out.extend_from_slice(attributes.as_bytes());
    }
    out.extend_from_slice(br#","time":""#);
    timestamp::format_into(nanos, out);
    out.extend_from_slice(b"\"}\n");
}

/// Escapes bytes like Go's encoder for this driver. Each byte of invalid UTF-8 becomes U+FFFD.
fn escape(bytes: &[u8], out: &mut Vec<u8>) {
    // This check is several times as fast as the search for invalid parts.
    if let Ok(text) = str::from_utf8(bytes) {
        return escape_text(text, out);
    }
    for chunk in bytes.utf8_chunks() {
        escape_text(chunk.valid(), out);
        for _ in chunk.invalid() {
            out.extend_from_slice(b"\\ufffd");
        }
    }
}

fn escape_text(mut text: &str, out: &mut Vec<u8>) {
    loop {
        let (plain, rest) =
            text.split_at(text.bytes().position(may_need_escape).unwrap_or(text.len()));
        out.extend_from_slice(plain.as_bytes());
        let Some(character) = rest.chars().next() else { return };
        let (encoded, rest) = rest.split_at(character.len_utf8());
        match character {
            '"' => out.extend_from_slice(b"\\\""),
            '\\' => out.extend_from_slice(b"\\\\"),
            '\n' => out.extend_from_slice(b"\\n"),
            '\r' => out.extend_from_slice(b"\\r"),
            '\t' => out.extend_from_slice(b"\\t"),
            '<' | '>' | '&' | '\u{0}'..='\u{1f}' | '\u{2028}' | '\u{2029}' => {
                unicode_escape(character, out)
            }
            _ => out.extend_from_slice(encoded.as_bytes()),
        }
        text = rest;
    }
}

/// Whether a character that needs an escape begins with this byte. U+2028 and U+2029 begin with 0xe2.
fn may_need_escape(byte: u8) -> bool {
    const TABLE: &[bool; 256] = &{
        let mut table = [false; 256];
        let mut byte = 0;
        while byte < table.len() {
            table[byte] = matches!(byte as u8, ..b' ' | b'"' | b'\\' | b'<' | b'>' | b'&' | 0xe2);
            byte += 1;
        }
        table
    };
    TABLE[usize::from(byte)]
}

fn unicode_escape(character: char, out: &mut Vec<u8>) {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let code = u32::from(character);
    out.extend_from_slice(b"\\u");
    for shift in [12, 8, 4, 0] {
        out.push(DIGITS[((code >> shift) & 0xf) as usize]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_as_docker_does() {
        let mut out = Vec::new();
        escape(b"a\"\\\n\x01<\xff\xe2\x82\xc3\xa9", &mut out);
        escape("€\u{2028}".as_bytes(), &mut out);
        assert_eq!(
            String::from_utf8_lossy(&out),
            r#"a\"\\\n\u0001\u003c\ufffd\ufffd\ufffdé€\u2028"#
        );
    }

    #[test]
    fn every_character_survives_on_one_line() {
        let text: String = ('\0'..='\u{10100}').collect();
        let mut out = Vec::new();
        encode(Stream::Stderr, text.as_bytes(), Some(r#"{"a":"b"}"#), 0, &mut out);
        assert_eq!(memchr::memchr(b'\n', &out), Some(out.len() - 1));
        let entry: serde_json::Value = serde_json::from_slice(&out).expect("JSON");
        assert!(entry["log"] == text && entry["stream"] == "stderr" && entry["attrs"]["a"] == "b");
    }
}
