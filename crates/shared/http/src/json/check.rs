//! Checks a JSON text and counts its entries before it is parsed.
//!
//! A list of a million empty objects is three megabytes of text and hundreds of megabytes in memory. So the entries of
//! all lists and objects are counted first. Their number and the size of the text, which is limited when it is
//! received, bound the memory that any type can take.

use super::Error;

/// The most entries that a body may have in its lists and objects. The largest bodies that Docker's own clients send (a
/// service with all its mounts, labels and variables) have hundreds.
pub const ENTRIES_MAX: usize = 100_000;
/// The deepest nesting of lists and objects. The API's own types have at most ten levels.
pub const DEPTH_MAX: usize = 128;

/// A text that passed [`check`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Checked<'t> {
    /// The text itself.
    pub text: &'t str,
    /// The number of entries in all its lists and objects.
    pub entries: usize,
}

/// Checks the encoding and counts the entries.
///
/// # Errors
/// [`Error`], if the text is not UTF-8, is nested too deeply or has too many entries.
pub fn check(bytes: &[u8]) -> Result<Checked<'_>, Error> {
    let text = decode(bytes)?;
    let mut entries = 0;
    let mut depth = 0_usize;
    let mut rest = text.as_bytes();
    while let [first, after @ ..] = rest {
        rest = after;
        match first {
            b'"' => rest = after_string(after),
            b'[' | b'{' => {
                depth += 1;
                entries += 1;
            }
            b']' | b'}' => depth = depth.saturating_sub(1),
            b',' => entries += 1,
            _ => {}
        }
        if depth > DEPTH_MAX {
            return Err(Error::new(format!("it is nested deeper than {DEPTH_MAX} levels")));
        }
        if entries > ENTRIES_MAX {
            return Err(Error::new(format!("it has more than {ENTRIES_MAX} entries")));
        }
    }
    Ok(Checked { text, entries })
}

/// What follows the string that `rest` starts in.
fn after_string(mut rest: &[u8]) -> &[u8] {
    while let Some(at) = rest.iter().position(|byte| matches!(byte, b'"' | b'\\')) {
        let is_end = rest[at] == b'"';
        // An escaped quote does not end the string.
        rest = rest.get(at + if is_end { 1 } else { 2 }..).unwrap_or_default();
        if is_end {
            return rest;
        }
    }
    &[]
}

fn decode(bytes: &[u8]) -> Result<&str, Error> {
    let cause = match bytes {
        [0xef, 0xbb, 0xbf, ..] => "it begins with a byte order mark: save or send it without one",
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [0, _, ..] | [_, 0, ..] => {
            "it is encoded as UTF-16 or UTF-32: save or send it as UTF-8"
        }
        _ => {
            return std::str::from_utf8(bytes).map_err(|error| {
                Error::new(format!("it is not UTF-8 from byte {} on", error.valid_up_to()))
            });
        }
    };
    Err(Error::new(cause))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_counted_outside_of_strings() {
        for (text, expect) in [
            ("", 0),
            ("5", 0),
            ("{}", 1),
            (r#"{"a":1,"b":[1,2]}"#, 4),
            (r#"["[,,{\",,",",\\",","]"#, 3),
            (r#""never ends,,"#, 0),
            (r#""ends in a backslash\"#, 0),
        ] {
            assert_eq!(check(text.as_bytes()).map(|checked| checked.entries), Ok(expect), "{text}");
        }
    }

    #[test]
    fn refuses_too_many_entries_and_levels() {
        let entries = |count: usize| format!("[{}0]", "0,".repeat(count - 1));
        assert!(check(entries(ENTRIES_MAX).as_bytes()).is_ok());
        let message = check(entries(ENTRIES_MAX + 1).as_bytes()).expect_err("too many").to_string();
        assert_eq!(message, "it has more than 100000 entries");
        let nested = |depth| "[".repeat(depth) + &"]".repeat(depth);
        assert!(check(nested(DEPTH_MAX).as_bytes()).is_ok());
        let message = check(nested(DEPTH_MAX + 1).as_bytes()).expect_err("too deep").to_string();
        assert_eq!(message, "it is nested deeper than 128 levels");
    }

    #[test]
    fn errors_name_other_encodings() {
        let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
        for (bytes, expect) in [
            (b"\xef\xbb\xbf{}".to_vec(), "byte order mark"),
            (utf16("\u{feff}{}"), "UTF-16"),
            (utf16("{}"), "UTF-16"),
            (b"\0{\0}".to_vec(), "UTF-16"),
            (b"{\"a\":\"\xe4\"}".to_vec(), "not UTF-8 from byte 6 on"),
        ] {
            let message = check(&bytes).expect_err(expect).to_string();
            assert!(message.contains(expect), "{message}");
        }
    }
}
