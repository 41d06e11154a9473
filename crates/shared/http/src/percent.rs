//! Percent-encoding in paths and queries: decoded once when a request arrives, and encoded again when it is forwarded.

use std::borrow::Cow;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// The characters to encode in one segment of a path or one value of a query.
const PART: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
/// The characters to encode in names that may have several segments: slashes stay, and so do those of image names.
const NAME: &AsciiSet = &PART.remove(b'/').remove(b':').remove(b'@').remove(b'+');

/// Decodes a path once. A percent sign without two hexadecimal digits stays.
pub fn decoded(text: &str) -> Cow<'_, str> {
    percent_decode_str(text).decode_utf8_lossy()
}

/// Decodes a part of a query, including plus signs.
pub fn decoded_query(text: &str) -> String {
    decoded(&text.replace('+', " ")).into_owned()
}

/// Encodes a text as one segment of a path or one value of a query, so that no character can end it.
pub fn encoded(text: &str) -> String {
    utf8_percent_encode(text, PART).to_string()
}

/// Encodes a name with slashes as several segments of a path. Encodes `.` and `..` as well, so that they can't lead
/// elsewhere.
pub fn encoded_name(name: &str) -> String {
    let part = |part: &str| match part {
        "." | ".." => part.replace('.', "%2E"),
        part => utf8_percent_encode(part, NAME).to_string(),
    };
    name.split('/').map(part).collect::<Vec<_>>().join("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decodes_only_hexadecimal_digits() {
        for (text, expect) in [
            ("a%2Fb%20c", "a/b c"),
            ("%+1%-1% 1%1", "%+1%-1% 1%1"),
            ("%zz%%41", "%zz%A"),
            ("..%252fsecrets%3F", "..%2fsecrets?"),
            ("c++", "c++"),
            ("%ff", "\u{fffd}"),
            ("é", "é"),
        ] {
            assert_eq!(decoded(text), expect, "{text}");
        }
        assert_eq!(decoded_query("a%2Fb+c%zz%%2B"), "a/b c%zz%+");
    }

    #[test]
    fn names_cannot_end_a_path_or_leave_it() {
        for (name, expect) in [
            ("localhost:5000/a/b@sha256:0+1", "localhost:5000/a/b@sha256:0+1"),
            ("a b?c#d%", "a%20b%3Fc%23d%25"),
            ("..%2fsecrets?", "..%252fsecrets%3F"),
            ("../secrets", "%2E%2E/secrets"),
            ("a/./b..", "a/%2E/b.."),
        ] {
            assert_eq!(encoded_name(name), expect, "{name}");
            assert_eq!(decoded(expect), name);
        }
        assert_eq!(encoded("a/b&c=d+e~f"), "a%2Fb%26c%3Dd%2Be~f");
    }
}
