//! Reads text files as editors save them: with or without a byte order mark, or in UTF-16 as Windows editors write it.
//!
//! dockerd reads its configuration the same way, with Go's `unicode.BOMOverride`.

use std::path::Path;
use std::{fs, io};

/// Reads a text file.
///
/// # Errors
/// I/O errors, and [`io::ErrorKind::InvalidData`] if [`text`] rejects the content.
pub fn read_text(path: impl AsRef<Path>) -> io::Result<String> {
    text(fs::read(path)?)
}

/// Reads a file of PEM blocks. Text between the blocks, such as comments, may have any encoding.
///
/// # Errors
/// Same as [`read_text`], except that bytes that are not UTF-8 are accepted.
pub fn read_pem(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    decode(fs::read(path)?)
}

/// Decodes a file's content from UTF-8, or from UTF-16 with a byte order mark. Removes the mark.
///
/// # Errors
/// [`io::ErrorKind::InvalidData`] for other encodings. The message begins with "it".
pub fn text(bytes: Vec<u8>) -> io::Result<String> {
    String::from_utf8(decode(bytes)?).map_err(|error| {
        let at = error.utf8_error().valid_up_to();
        invalid(&format!("it is not UTF-8 from byte {at} on: save it as UTF-8"))
    })
}

/// Removes the byte order mark and converts UTF-16 to UTF-8.
fn decode(mut bytes: Vec<u8>) -> io::Result<Vec<u8>> {
    match &bytes[..] {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => {
            Err(invalid("it is encoded as UTF-32: save it as UTF-8"))
        }
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        [0, _, ..] | [_, 0, ..] => {
            Err(invalid("it is encoded as UTF-16 without a byte order mark: save it as UTF-8"))
        }
        [0xef, 0xbb, 0xbf, ..] => {
            bytes.drain(..3);
            Ok(bytes)
        }
        _ => Ok(bytes),
    }
}

fn invalid(cause: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, cause)
}

fn utf16(bytes: &[u8], unit: impl Fn([u8; 2]) -> u16) -> io::Result<Vec<u8>> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    let read: Result<String, _> =
        char::decode_utf16(pairs.iter().map(|pair| unit(*pair))).collect();
    match read {
        Ok(text) if rest.is_empty() => Ok(text.into_bytes()),
        _ => Err(invalid("it is damaged UTF-16: save it as UTF-8")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16_bytes(text: &str, bytes_of: impl Fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes_of).collect()
    }

    #[test]
    fn decodes_all_supported_encodings() {
        for bytes in [
            "grün 🐋\r\n".into(),
            "\u{feff}grün 🐋\r\n".into(),
            utf16_bytes("\u{feff}grün 🐋\r\n", u16::to_le_bytes),
            utf16_bytes("\u{feff}grün 🐋\r\n", u16::to_be_bytes),
        ] {
            assert_eq!(text(bytes.clone()).expect("text"), "grün 🐋\r\n", "{bytes:?}");
        }
        assert_eq!(text(Vec::new()).expect("text"), "");
        assert_eq!(decode(b"# gr\xfcn".to_vec()).expect("a comment"), b"# gr\xfcn");
    }

    #[test]
    fn errors_name_other_encodings() {
        for (bytes, expect) in [
            (utf16_bytes("plain", u16::to_le_bytes), "UTF-16 without a byte order mark"),
            (utf16_bytes("plain", u16::to_be_bytes), "UTF-16 without a byte order mark"),
            (b"\xff\xfe\0\0a\0\0\0".to_vec(), "UTF-32"),
            (b"\xff\xfea".to_vec(), "damaged"),
            (b"\xff\xfe\0\xd8a\0".to_vec(), "damaged"),
            (b"gr\xfcn".to_vec(), "not UTF-8 from byte 2 on"),
        ] {
            let error = text(bytes).expect_err(expect);
            assert_eq!(error.kind(), io::ErrorKind::InvalidData);
            assert!(error.to_string().contains(expect), "{error}");
        }
    }
}
