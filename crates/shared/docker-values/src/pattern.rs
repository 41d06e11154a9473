//! Patterns for image names: `docker images --filter reference=user/*:3.?`.
//!
//! Mirrors Go's `path.Match`, which Docker uses, quirks included: an asterisk matches as little as possible, and never
//! backtracks once the part after it has matched. So matching takes at most as many steps as the pattern's length times
//! the text's.

use crate::error::{Error, Result};

/// A parsed pattern.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pattern {
    parts: Vec<Part>,
}

/// The items between two asterisks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Part {
    /// Whether an asterisk precedes it.
    after_asterisk: bool,
    items: Vec<Item>,
}

/// What a single character must match.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Item {
    /// `?`: anything but a slash.
    Any,
    Is(char),
    /// `[a-z]`, `[^a-z]`.
    Class {
        negated: bool,
        ranges: Vec<(char, char)>,
    },
}

impl Pattern {
    /// Parses a pattern: `*` and `?` do not match `/`, `[a-z]` and `[^a-z]` are classes, a backslash escapes.
    pub fn parse(text: &str) -> Result<Self> {
        Self::read(text).ok_or_else(|| {
            Error::invalid(format!("invalid filter 'reference={text}': syntax error in pattern"))
        })
    }

    /// Whether it matches the whole of `text`.
    pub fn matches(&self, text: &str) -> bool {
        let mut rest = text;
        for (number, part) in self.parts.iter().enumerate() {
            let is_last = number + 1 == self.parts.len();
            if is_last && part.after_asterisk && part.items.is_empty() {
                return !rest.contains('/');
            }
            match part.find(rest, is_last) {
                Some(after) => rest = after,
                None => return false,
            }
        }
        rest.is_empty()
    }

    fn read(text: &str) -> Option<Self> {
        let mut parts = vec![Part::default()];
        let mut characters = text.chars().peekable();
        while let Some(c) = characters.next() {
            if c == '*' {
                match parts.last_mut() {
                    // Consecutive asterisks count as one.
                    Some(part) if part.items.is_empty() => part.after_asterisk = true,
                    _ => parts.push(Part { after_asterisk: true, items: Vec::new() }),
                }
                continue;
            }
            let item = match c {
                '?' => Item::Any,
                '\\' => Item::Is(characters.next()?),
                '[' => class(&mut characters)?,
                c => Item::Is(c),
            };
            parts.last_mut()?.items.push(item);
        }
        Some(Self { parts })
    }
}

impl Part {
    /// Returns what follows its first match in `text`; the last part must match up to the end of the text.
    fn find<'a>(&self, text: &'a str, is_last: bool) -> Option<&'a str> {
        let mut rest = text;
        loop {
            match self.strip(rest) {
                Some(after) if !is_last || after.is_empty() => return Some(after),
                _ if !self.after_asterisk => return None,
                _ => {}
            }
            let mut characters = rest.chars();
            characters.next().filter(|skipped| *skipped != '/')?;
            rest = characters.as_str();
        }
    }

    /// Returns what follows it in a text that starts with it.
    fn strip<'a>(&self, text: &'a str) -> Option<&'a str> {
        let mut characters = text.chars();
        self.items
            .iter()
            .all(|item| characters.next().is_some_and(|c| item.accepts(c)))
            .then_some(characters.as_str())
    }
}

impl Item {
    fn accepts(&self, c: char) -> bool {
        match self {
            Self::Any => c != '/',
            Self::Is(wanted) => *wanted == c,
            Self::Class { negated, ranges } => {
                ranges.iter().any(|(low, high)| (*low..=*high).contains(&c)) != *negated
            }
        }
    }
}

/// Parses a class after its opening bracket.
fn class(characters: &mut std::iter::Peekable<std::str::Chars<'_>>) -> Option<Item> {
    let negated = characters.next_if_eq(&'^').is_some();
    let mut ranges = Vec::new();
    while ranges.is_empty() || characters.next_if_eq(&']').is_none() {
        let low = class_member(characters)?;
        let high = match characters.next_if_eq(&'-') {
            Some(_) => class_member(characters)?,
            None => low,
        };
        ranges.push((low, high));
    }
    Some(Item::Class { negated, ranges })
}

/// Parses a character of a class, in which `-` and `]` must be escaped.
fn class_member(characters: &mut std::iter::Peekable<std::str::Chars<'_>>) -> Option<char> {
    match characters.next()? {
        '-' | ']' => None,
        '\\' => characters.next(),
        c => Some(c),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_as_in_go() {
        for (pattern, text, expect) in [
            ("alpine", "alpine", true),
            ("alpine", "alpine:3", false),
            ("alp*", "alpine:3", true),
            ("*", "", true),
            ("*", "user/app", false),
            ("*/*", "user/app", true),
            ("a*/b", "a/c/b", false),
            ("a***e", "alpine", true),
            ("*pin*", "alpine", true),
            ("*e", "eee", true),
            ("*ab", "aab", true),
            ("a*b*c", "axbxbxc", true),
            ("a*b*c", "axbxbx", false),
            ("a?c", "abc", true),
            ("a?c", "aäc", true),
            ("a?c", "a/c", false),
            ("a?", "a", false),
            ("[a-c]x", "bx", true),
            ("[^a-c]x", "bx", false),
            ("[a-cx-z]", "y", true),
            (r"[\]\-]", "-", true),
            ("a[^b]c", "a/c", true),
            (r"a\*", "a*", true),
            (r"a\*", "ab", false),
            ("", "", true),
            ("", "a", false),
            // Go does not backtrack either.
            ("*[^a]*c", "x/yc", false),
        ] {
            let read = Pattern::parse(pattern).expect(pattern);
            assert_eq!(read.matches(text), expect, "{pattern} {text}");
        }
    }

    #[test]
    fn invalid_patterns_are_refused() {
        for pattern in ["[", "[a", "[]", "[]a]", "[^]", "[a-]", "[-a]", "[a-b-c]", r"[\", r"a\"] {
            let error = Pattern::parse(pattern).expect_err(pattern).to_string();
            assert_eq!(
                error,
                format!("invalid filter 'reference={pattern}': syntax error in pattern")
            );
        }
    }

    #[test]
    fn many_asterisks_match_quickly() {
        // Backtracking through every combination would take centuries.
        let text = "a".repeat(255);
        let pattern = Pattern::parse(&("*a".repeat(200) + "*b")).expect("a pattern");
        assert!(!pattern.matches(&text));
        assert!(pattern.matches(&(text + "b")));
    }
}
