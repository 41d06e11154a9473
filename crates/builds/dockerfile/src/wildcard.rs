//! Wildcards in the sources of `COPY` and `ADD`, as Go's `filepath.Match` reads them.

use std::ffi::OsStr;

use crate::glob;

/// Whether one component of a path matches. A malformed pattern matches nothing.
pub fn matches(pattern: &str, name: &OsStr) -> bool {
    let name: Vec<char> = name.to_string_lossy().chars().collect();
    glob::parse(pattern, false)
        .is_some_and(|tokens| glob::prefixes(&tokens, &name).nth(name.len()) == Some(true))
}

/// Whether the text has a wildcard without a backslash before it.
pub fn is_pattern(text: &str) -> bool {
    let mut rest = text.chars();
    while let Some(c) = rest.next() {
        match c {
            '*' | '?' | '[' => return true,
            '\\' => _ = rest.next(),
            _ => {}
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use std::os::unix::ffi::OsStrExt;

    use super::*;

    #[test]
    fn matches_as_go_does() {
        for (pattern, name, expect) in [
            ("*", ".hidden", true),
            ("a*b*c", "axbxbc", true),
            ("a*b", "abc", false),
            ("?", "é", true),
            ("??", "é", false),
            ("[a-c]x", "bx", true),
            ("[^a-c]", "b", false),
            ("[!a]", "!", true),
            (r"[\]]", "]", true),
            ("arr[[]0].txt", "arr[0].txt", true),
            (r"\*", "a", false),
            ("[", "[", false),
            ("[]a]", "a", false),
            ("", "", true),
            (&format!("{}b", "a*".repeat(100)), &"a".repeat(255), false),
        ] {
            assert_eq!(matches(pattern, OsStr::new(name)), expect, "{pattern} {name}");
        }
        assert!(matches("a?.*", OsStr::from_bytes(b"a\xff.txt")));
        assert_eq!(["a*", r"a\*", "a", "[a]"].map(is_pattern), [true, false, false, true]);
    }
}
