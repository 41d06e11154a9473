//! The value of `--chmod`: octal, or symbolic as `chmod` takes it. No umask applies.

use serde::Serialize;

use crate::error::{Error, Result};

const ALL: u32 = 0o7777;
/// Each clause is applied to each file; real modes have three or four.
const TEXT_BYTES_MAX: usize = 256;

/// A change of permissions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Mode {
    actions: Vec<Action>,
    is_octal: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
struct Action {
    /// The bits that it may change.
    who: u32,
    /// `+`, `-` or `=`.
    operator: char,
    bits: u32,
    /// `X`: directories and executable files get the bits for execution.
    searches: bool,
    /// The position of the three bits that `g=u` and the like copy.
    copies: Option<u32>,
}

impl Mode {
    /// Parses `755` or `u=rwX,go-w`.
    pub fn parse(text: &str) -> Result<Self> {
        let actions = match u32::from_str_radix(text, 8) {
            Ok(bits @ ..=ALL) => Some(vec![Action { bits, ..Action::new(ALL, '=') }]),
            _ if text.len() > TEXT_BYTES_MAX => None,
            _ => text.split(',').map(clause).collect::<Option<Vec<_>>>().map(|all| all.concat()),
        };
        let is_octal = text.ends_with(|c: char| c.is_ascii_digit());
        actions.map(|actions| Self { actions, is_octal }).ok_or_else(|| {
            Error::new(format!(
                "invalid chmod parameter: '{text}'. it should be octal string and between 0 and 07777, \
                 or symbolic such as u+x"
            ))
        })
    }

    /// Whether it is a number, such as `755`.
    pub fn is_octal(&self) -> bool {
        self.is_octal
    }

    /// The 12 permission bits that a file with `mode` gets.
    pub fn apply(&self, mode: u32, is_directory: bool) -> u32 {
        let is_searchable = is_directory || mode & 0o111 != 0;
        self.actions.iter().fold(mode & ALL, |mode, action| {
            let copied = action.copies.map_or(0, |shift| (mode >> shift & 0o7) * 0o111);
            let search = if action.searches && is_searchable { 0o111 } else { 0 };
            let bits = (action.bits | copied | search) & action.who;
            match action.operator {
                '+' => mode | bits,
                '-' => mode & !bits,
                _ => mode & !action.who | bits,
            }
        })
    }
}

impl Action {
    fn new(who: u32, operator: char) -> Self {
        Self { who, operator, bits: 0, searches: false, copies: None }
    }
}

fn clause(text: &str) -> Option<Vec<Action>> {
    let mut who = 0;
    let mut actions = Vec::<Action>::new();
    for c in text.chars() {
        match (c, actions.last_mut()) {
            ('+' | '-' | '=', _) => actions.push(Action::new(if who == 0 { ALL } else { who }, c)),
            ('u', None) => who |= 0o4700,
            ('g', None) => who |= 0o2070,
            ('o', None) => who |= 0o1007,
            ('a', None) => who |= ALL,
            ('r', Some(action)) => action.bits |= 0o444,
            ('w', Some(action)) => action.bits |= 0o222,
            ('x', Some(action)) => action.bits |= 0o111,
            ('s', Some(action)) => action.bits |= 0o6000,
            ('t', Some(action)) => action.bits |= 0o1000,
            ('X', Some(action)) => action.searches = true,
            ('u', Some(action)) => action.copies = Some(6),
            ('g', Some(action)) => action.copies = Some(3),
            ('o', Some(action)) => action.copies = Some(0),
            _ => return None,
        }
    }
    (!actions.is_empty()).then_some(actions)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_permissions_as_chmod_does() {
        for (text, before, is_directory, after) in [
            ("0640", 0o4755, false, 0o640),
            ("4755", 0o600, false, 0o4755),
            ("+x", 0o644, false, 0o755),
            ("u=rwX,go=rX", 0o600, false, 0o644),
            ("u=rwX,go=rX", 0o700, false, 0o755),
            ("a=rX", 0o600, true, 0o555),
            ("g=u,o=", 0o705, false, 0o770),
            ("u+s-w,+t", 0o755, false, 0o5555),
        ] {
            assert_eq!(Mode::parse(text).unwrap().apply(before, is_directory), after, "{text}");
        }
        for text in ["", "10000", "888", "u", "u+q", "rwx", "u+x,"] {
            assert!(Mode::parse(text).is_err(), "{text}");
        }
    }
}
