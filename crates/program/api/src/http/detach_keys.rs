//! The keys with which a user leaves a terminal without ending what runs in it, ctrl-p ctrl-q by default.
//!
//! Mirrors moby's `term.ToBytes` and `term.EscapeProxy`.

use crate::error::ApiError;

const DEFAULT: &str = "ctrl-p,ctrl-q";

/// Finds the keys in the client's input.
#[derive(Debug, Clone)]
pub(crate) struct DetachKeys {
    keys: Vec<u8>,
    /// How many of the keys the input has ended with so far. They are held back.
    matched: usize,
}

impl DetachKeys {
    /// Parses keys such as `ctrl-x,a`. An empty text means the default. `what` is the adjective for them in the error:
    /// Docker has two.
    pub(crate) fn parse(text: &str, what: &str) -> Result<Self, ApiError> {
        let keys = if text.is_empty() { DEFAULT } else { text };
        let keys: Option<Vec<u8>> = keys.split(',').map(key).collect();
        let invalid = || ApiError::invalid(format!("Invalid {what} keys ({text}) provided"));
        Ok(Self { keys: keys.ok_or_else(invalid)?, matched: 0 })
    }

    /// Returns the input to pass on; `None` once the user has pressed all keys.
    pub(crate) fn filter(&mut self, input: &[u8]) -> Option<Vec<u8>> {
        let mut passed = Vec::with_capacity(input.len());
        for byte in input {
            if *byte != self.keys[self.matched] {
                passed.extend_from_slice(&self.keys[..self.matched]);
                self.matched = 0;
            }
            if *byte == self.keys[self.matched] {
                self.matched += 1;
                if self.matched == self.keys.len() {
                    return None;
                }
            } else {
                passed.push(*byte);
            }
        }
        Some(passed)
    }
}

/// The byte that a terminal sends for a key.
fn key(name: &str) -> Option<u8> {
    if let [byte] = name.as_bytes() {
        return Some(*byte);
    }
    match name.strip_prefix("ctrl-")?.as_bytes() {
        [byte @ (b'a'..=b'z')] => Some(byte - b'a' + 1),
        [byte @ (b'@' | b'[' | b'\\' | b']' | b'^' | b'_')] => Some(byte - b'@'),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn passed(keys: &str, input: &[&[u8]]) -> Option<Vec<u8>> {
        let mut keys = DetachKeys::parse(keys, "detach").expect("valid");
        input.iter().try_fold(Vec::new(), |mut all, part| {
            all.extend(keys.filter(part)?);
            Some(all)
        })
    }

    #[test]
    fn all_keys_in_order_detach() {
        assert_eq!(passed("", &[b"ab\x10\x11c"]), None);
        assert_eq!(passed("", &[b"\x10", b"\x11"]), None);
        assert_eq!(passed("", &[b"\x10a\x11"]), Some(b"\x10a\x11".to_vec()));
        assert_eq!(passed("", &[b"\x10\x10\x11"]), None);
        assert_eq!(passed("a", &[b"xa"]), None);
        assert_eq!(passed("ctrl-@,ctrl-_", &[b"\0a\x1f"]), Some(b"\0a\x1f".to_vec()));
    }

    #[test]
    fn unknown_keys_are_refused() {
        for keys in ["foo", "ctrl-", "ctrl-A", "a,", "ctrl-1"] {
            let refused = DetachKeys::parse(keys, "detach").expect_err(keys).message;
            assert_eq!(refused, format!("Invalid detach keys ({keys}) provided"));
        }
    }
}
