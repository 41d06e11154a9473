//! Matches wildcards, for paths and for the modifiers of variables.
//!
//! All positions in the pattern advance together, so the time is at most the product of both lengths.

use std::iter::Peekable;
use std::ops::RangeInclusive;
use std::str::Chars;

/// A part of a pattern.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Token {
    Literal(char),
    /// Any character.
    Character,
    /// Any character but a slash.
    NameCharacter,
    Class {
        is_negated: bool,
        ranges: Vec<RangeInclusive<char>>,
    },
    /// Any text.
    Text,
    /// Any text without a slash.
    Name,
    /// The next two tokens may be left out together.
    OptionalPair,
}

impl Token {
    fn accepts(&self, c: char) -> bool {
        match self {
            Self::Literal(literal) => c == *literal,
            Self::Character | Self::Text => true,
            Self::NameCharacter | Self::Name => c != '/',
            Self::Class { is_negated, ranges } => {
                ranges.iter().any(|range| range.contains(&c)) != *is_negated
            }
            Self::OptionalPair => false,
        }
    }

    fn repeats(&self) -> bool {
        matches!(self, Self::Text | Self::Name)
    }
}

/// Parses the syntax of Go's `filepath.Match`. With `spans_directories`, `**` matches any number of directories.
pub(crate) fn parse(pattern: &str, spans_directories: bool) -> Option<Vec<Token>> {
    let mut tokens = Vec::new();
    let mut rest = pattern.chars().peekable();
    while let Some(c) = rest.next() {
        match c {
            '*' if spans_directories && rest.next_if_eq(&'*').is_some() => {
                let has_slash = rest.next_if_eq(&'/').is_some();
                // Docker reads `**.go` as a suffix, but only if the rest has no wildcards.
                let is_suffix = tokens.is_empty()
                    && !has_slash
                    && !rest.clone().any(|c| matches!(c, '*' | '?' | '[' | ']' | '\\'));
                if is_suffix || rest.peek().is_none() {
                    tokens.push(Token::Text);
                } else {
                    tokens.extend([Token::OptionalPair, Token::Text, Token::Literal('/')]);
                }
            }
            '*' => tokens.push(Token::Name),
            '?' => tokens.push(Token::NameCharacter),
            '[' => tokens.push(class(&mut rest)?),
            '\\' => tokens.push(Token::Literal(rest.next()?)),
            c => tokens.push(Token::Literal(c)),
        }
    }
    Some(tokens)
}

fn class(rest: &mut Peekable<Chars>) -> Option<Token> {
    let member = |rest: &mut Peekable<Chars>| match rest.next()? {
        '-' | ']' => None,
        '\\' => rest.next(),
        c => Some(c),
    };
    let is_negated = rest.next_if_eq(&'^').is_some();
    let mut ranges = Vec::new();
    while ranges.is_empty() || rest.next_if_eq(&']').is_none() {
        let first = member(rest)?;
        let last = if rest.next_if_eq(&'-').is_some() { member(rest)? } else { first };
        ranges.push(first..=last);
    }
    Some(Token::Class { is_negated, ranges })
}

/// Tells for each prefix of `text`, from the empty one on, whether it matches. Ends when no longer one can.
pub(crate) fn prefixes(tokens: &[Token], text: &[char]) -> impl Iterator<Item = bool> {
    let mut reached = vec![false; tokens.len() + 1];
    reached[0] = true;
    (0..=text.len()).map_while(move |length| {
        if length > 0 && !advance(tokens, &mut reached, text[length - 1]) {
            return None;
        }
        for (at, token) in tokens.iter().enumerate() {
            if reached[at] && matches!(token, Token::OptionalPair) {
                (reached[at + 1], reached[at + 3]) = (true, true);
            } else if reached[at] && token.repeats() {
                reached[at + 1] = true;
            }
        }
        Some(reached[tokens.len()])
    })
}

/// Moves all positions past `c`. Returns whether any remains.
fn advance(tokens: &[Token], reached: &mut [bool], c: char) -> bool {
    let mut remains = false;
    reached[tokens.len()] = false;
    for (at, token) in tokens.iter().enumerate().rev() {
        if std::mem::take(&mut reached[at]) && token.accepts(c) {
            reached[if token.repeats() { at } else { at + 1 }] = true;
            remains = true;
        }
    }
    remains
}
