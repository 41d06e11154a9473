//! The flags in front of an instruction's arguments.

use crate::error::{Error, Result, refuse};

/// Flags as they were written. An instruction takes those that it knows, and the rest is refused.
pub(super) struct Flags {
    /// Names without dashes, and their values.
    given: Vec<(String, Option<String>)>,
    known: Vec<&'static str>,
}

impl Flags {
    /// Returns the flags and the arguments after them.
    pub(super) fn split(mut text: &str, escape: char) -> (Self, &str) {
        let mut given = Vec::new();
        while let Some(rest) = text.strip_prefix("--") {
            let (word, rest) = unquote(rest, escape);
            text = rest.trim_start();
            match word.split_once('=') {
                Some((name, value)) => given.push((name.to_owned(), Some(value.to_owned()))),
                None if word.is_empty() => break,
                None => given.push((word, None)),
            }
        }
        (Self { given, known: Vec::new() }, text)
    }

    /// A flag that may be repeated.
    pub(super) fn texts(&mut self, name: &'static str) -> Result<Vec<String>> {
        self.take(name).into_iter().map(|value| value.ok_or_else(|| no_value(name))).collect()
    }

    /// A flag with a value. An empty value counts as none.
    pub(super) fn text(&mut self, name: &'static str) -> Result<Option<String>> {
        let value = self.take_one(name)?.map(|value| value.ok_or_else(|| no_value(name)));
        Ok(value.transpose()?.filter(|value| !value.is_empty()))
    }

    pub(super) fn boolean(&mut self, name: &'static str) -> Result<Option<bool>> {
        let Some(value) = self.take_one(name)? else { return Ok(None) };
        match value.as_deref().map(str::to_lowercase).as_deref() {
            None | Some("true") => Ok(Some(true)),
            Some("false") => Ok(Some(false)),
            Some("") => Err(no_value(name)),
            Some(other) => {
                refuse(format!("expecting boolean value for flag --{name}, not: {other}"))
            }
        }
    }

    /// Refuses the flags that were not taken.
    pub(super) fn finish(self) -> Result<()> {
        let Some((name, _)) = self.given.first() else { return Ok(()) };
        Err(Error::new(format!("unknown flag: --{name}")).suggest(name, self.known))
    }

    fn take(&mut self, name: &'static str) -> Vec<Option<String>> {
        self.known.push(name);
        self.given.extract_if(.., |(given, _)| given == name).map(|(_, value)| value).collect()
    }

    fn take_one(&mut self, name: &'static str) -> Result<Option<Option<String>>> {
        let mut values = self.take(name);
        if values.len() > 1 {
            return refuse(format!("duplicate flag specified: --{name}"));
        }
        Ok(values.pop())
    }
}

fn no_value(name: &str) -> Error {
    Error::new(format!("missing a value on flag: --{name}"))
}

/// The first word without its quotes and escapes, and the text after it.
fn unquote(text: &str, escape: char) -> (String, &str) {
    let mut word = String::new();
    let mut quote = None;
    let mut rest = text.chars();
    while let Some(c) = rest.next() {
        match quote {
            None if c.is_whitespace() => break,
            None if matches!(c, '"' | '\'') => quote = Some(c),
            Some(open) if c == open => quote = None,
            _ if c == escape => word.extend(rest.next()),
            _ => word.push(c),
        }
    }
    (word, rest.as_str())
}
