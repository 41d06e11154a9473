//! Removes quotes and escapes from a word, and replaces its variables.
//!
//! Follows the Dockerfile reference, "Environment replacement".

use crate::budget::Budget;
use crate::error::{Error, Result, refuse};
use crate::glob::{self, Token};
use crate::variables::Variables;

/// How deep `${A:-${B:-…}}` may be nested. It bounds the recursion.
const DEPTH_MAX: usize = 32;
/// An error shows this much of a word, which may be a whole heredoc.
const SHOWN_CHARACTERS_MAX: usize = 200;

/// What a word is expanded with.
#[derive(Clone, Copy)]
pub(crate) struct Expander<'a> {
    pub(crate) variables: &'a Variables,
    pub(crate) escape: char,
    pub(crate) budget: &'a Budget,
}

/// The kinds of text that differ in their rules.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Style {
    Word,
    /// Quotes are ordinary characters.
    Heredoc,
    /// Quotes and unknown variables stay, since the shell will read them.
    Title,
}

impl Expander<'_> {
    pub(crate) fn word(self, text: &str) -> Result<String> {
        self.expand(text, Style::Word)
    }

    pub(crate) fn words(self, texts: &[String]) -> Result<Vec<String>> {
        texts.iter().map(|text| self.word(text)).collect()
    }

    pub(crate) fn heredoc(self, text: &str) -> Result<String> {
        Self { escape: '\\', ..self }.expand(text, Style::Heredoc)
    }

    /// A shell command, as the progress output shows it.
    pub(crate) fn command_title(self, text: &str) -> String {
        self.expand(text, Style::Title).unwrap_or_else(|_| text.to_owned())
    }

    fn expand(self, text: &str, style: Style) -> Result<String> {
        self.budget.spend(text.len())?;
        let mut scan = Scan { with: self, style, rest: text, depth: 0, keeps_escapes: false };
        scan.until(None).map_err(|error| {
            let shown: String = text.chars().take(SHOWN_CHARACTERS_MAX).collect();
            Error::new(format!("failed to process {shown:?}: {error}"))
        })
    }
}

struct Scan<'a> {
    with: Expander<'a>,
    style: Style,
    rest: &'a str,
    depth: usize,
    /// Patterns have escapes of their own.
    keeps_escapes: bool,
}

impl<'a> Scan<'a> {
    fn next(&mut self) -> Option<char> {
        let c = self.rest.chars().next()?;
        self.rest = &self.rest[c.len_utf8()..];
        Some(c)
    }

    fn skip(&mut self, c: char) -> bool {
        self.rest.strip_prefix(c).map(|rest| self.rest = rest).is_some()
    }

    /// Expands up to the character `end`, or to the end of the text.
    fn until(&mut self, end: Option<char>) -> Result<String> {
        let mut word = String::new();
        loop {
            match self.next() {
                next if next == end => return Ok(word),
                None if end == Some('/') => return refuse("syntax error: missing '/' in ${}"),
                None => return refuse("syntax error: missing '}'"),
                Some('$') => word += &self.variable()?,
                Some(quote @ ('"' | '\'')) if self.style != Style::Heredoc => {
                    let shown = (self.style == Style::Title).then_some(quote);
                    word.extend(shown);
                    self.quoted(quote, &mut word)?;
                    word.extend(shown);
                }
                Some(c) if c == self.with.escape => {
                    word.extend(self.keeps_escapes.then_some(c));
                    word.extend(self.next());
                }
                Some(c) => word.push(c),
            }
        }
    }

    fn quoted(&mut self, quote: char, word: &mut String) -> Result<()> {
        while let Some(c) = self.next() {
            match c {
                _ if c == quote => return Ok(()),
                _ if quote == '\'' => word.push(c),
                '$' => *word += &self.variable()?,
                _ if c == self.with.escape && self.rest.starts_with(['"', '$', c]) => {
                    word.extend(self.keeps_escapes.then_some(c));
                    word.extend(self.next());
                }
                _ => word.push(c),
            }
        }
        let kind = if quote == '"' { "double" } else { "single" };
        refuse(format!("unexpected end of statement while looking for matching {kind}-quote"))
    }

    /// Expands what follows a `$`.
    fn variable(&mut self) -> Result<String> {
        let start = self.rest;
        let has_braces = self.skip('{');
        if has_braces && self.rest.starts_with(['{', '}', ':']) {
            return refuse("syntax error: bad substitution");
        }
        let name = self.name();
        if name.is_empty() && !has_braces {
            return Ok("$".to_owned());
        }
        let value = self.with.variables.get(name);
        self.with.budget.spend(value.map_or(0, str::len))?;
        let result = if !has_braces || self.skip('}') {
            value.unwrap_or_default().to_owned()
        } else {
            self.modified(name, value)?
        };
        if value.is_none() && self.style == Style::Title {
            return Ok(format!("${}", &start[..start.len() - self.rest.len()]));
        }
        Ok(result)
    }

    fn name(&mut self) -> &'a str {
        let length = match self.rest.chars().next() {
            Some('0'..='9') => self.rest.find(|c: char| !c.is_ascii_digit()),
            Some('@' | '*' | '#' | '?' | '-' | '$' | '!') => Some(1),
            _ => self.rest.find(|c: char| !c.is_alphanumeric() && c != '_'),
        };
        let name;
        (name, self.rest) = self.rest.split_at(length.unwrap_or(self.rest.len()));
        name
    }

    /// Expands what follows the name in `${NAME…}`.
    fn modified(&mut self, name: &str, value: Option<&str>) -> Result<String> {
        let has_colon = self.skip(':');
        let set = value.filter(|value| !(has_colon && value.is_empty()));
        let Some(modifier) = self.next() else { return refuse("syntax error: missing '}'") };
        let budget = self.with.budget;
        match modifier {
            '-' => self.operand('}', false).map(|word| set.map_or(word, str::to_owned)),
            '+' => self.operand('}', false).map(|word| set.map_or_default(|_| word)),
            '?' => match (self.operand('}', false)?.as_str(), set) {
                (_, Some(value)) => Ok(value.to_owned()),
                _ if self.style == Style::Title => Ok(String::new()),
                ("", _) if value.is_some() => refuse(format!("{name}: is not allowed to be empty")),
                ("", _) => refuse(format!("{name}: is not allowed to be unset")),
                (message, _) => refuse(format!("{name}: {message}")),
            },
            '#' | '%' if !has_colon => {
                let is_greedy = self.skip(modifier);
                let tokens = pattern(&self.operand('}', true)?)?;
                trim(value.unwrap_or_default(), tokens, modifier == '%', is_greedy, budget)
            }
            '/' if !has_colon => {
                let replaces_all = self.skip('/');
                let tokens = pattern(&self.operand('/', true)?)?;
                let replacement = self.operand('}', true)?;
                replace(value.unwrap_or_default(), &tokens, &replacement, replaces_all, budget)
            }
            _ => {
                let colon = if has_colon { ":" } else { "" };
                refuse(format!("unsupported modifier ({colon}{modifier}) in substitution"))
            }
        }
    }

    fn operand(&mut self, end: char, keeps_escapes: bool) -> Result<String> {
        if self.depth == DEPTH_MAX {
            return refuse("it is nested too deeply");
        }
        let mut inner = Scan { depth: self.depth + 1, keeps_escapes, ..*self };
        let word = inner.until(Some(end))?;
        self.rest = inner.rest;
        Ok(word)
    }
}

/// Parses a pattern with `*` and `?`. Brackets are ordinary characters, as in BuildKit.
fn pattern(text: &str) -> Result<Vec<Token>> {
    // A token takes far more memory than a byte of a variable does.
    const BYTES_MAX: usize = 4096;
    if text.len() > BYTES_MAX {
        return refuse(format!("a pattern in a substitution is longer than {BYTES_MAX} bytes"));
    }
    let mut tokens = Vec::new();
    let mut rest = text.chars();
    while let Some(c) = rest.next() {
        tokens.push(match c {
            '*' => Token::Text,
            '?' => Token::Character,
            '\\' => match rest.next() {
                Some(c @ ('*' | '?' | '\\' | '}' | '/')) => Token::Literal(c),
                _ => {
                    return refuse(format!(
                        "invalid pattern ({text}) in substitution: invalid escape"
                    ));
                }
            },
            c => Token::Literal(c),
        });
    }
    Ok(tokens)
}

/// The length of the shortest or longest prefix that matches.
fn prefix(
    tokens: &[Token],
    text: &[char],
    is_greedy: bool,
    budget: &Budget,
) -> Result<Option<usize>> {
    let mut found = None;
    for (length, matches) in glob::prefixes(tokens, text).enumerate() {
        budget.spend(tokens.len() + 1)?;
        if matches {
            found = Some(length);
            if !is_greedy {
                break;
            }
        }
    }
    Ok(found)
}

fn trim(
    value: &str,
    mut tokens: Vec<Token>,
    is_suffix: bool,
    is_greedy: bool,
    budget: &Budget,
) -> Result<String> {
    let mut text: Vec<char> = value.chars().collect();
    if is_suffix {
        tokens.reverse();
        text.reverse();
    }
    let rest = text[prefix(&tokens, &text, is_greedy, budget)?.unwrap_or(0)..].iter();
    Ok(if is_suffix { rest.rev().collect() } else { rest.collect() })
}

fn replace(
    value: &str,
    tokens: &[Token],
    replacement: &str,
    replaces_all: bool,
    budget: &Budget,
) -> Result<String> {
    let text: Vec<char> = value.chars().collect();
    let mut result = String::new();
    let mut at = 0;
    let mut previous_end = None;
    while at <= text.len() && (replaces_all || previous_end.is_none()) {
        let length = prefix(tokens, &text[at..], true, budget)?;
        // An empty match right after another match does not count.
        if let Some(length) = length.filter(|length| previous_end != Some(at + length)) {
            budget.spend(replacement.len())?;
            result += replacement;
            at += length;
            previous_end = Some(at);
        } else {
            result.extend(text.get(at));
            at += 1;
        }
    }
    result.extend(text.iter().skip(at));
    Ok(result)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expands_words() {
        let mut variables = Variables::default();
        variables.extend(["A=1", "AB=2", "E=", "P=a/b.tar.gz"].map(String::from));
        let expander = Expander { variables: &variables, escape: '\\', budget: &Budget::default() };
        for (text, expect) in [
            ("$A:${AB}x$NONE$1a$$", "1:2xa"),
            (r#""$A \$A \n" '$A' \$A 5$"#, r"1 $A \n $A $A 5$"),
            ("${E:-d}${E-d}${NONE:-$A}${A:+y}${E:+n}${E+e}${E?}", "d1ye"),
            (
                "${P#*.} ${P##*.} ${P%.*} ${P%%.*} ${P#x} ${P#?}",
                "tar.gz gz a/b.tar a/b a/b.tar.gz /b.tar.gz",
            ),
            (
                r"${P/a/x} ${P//a/x} ${P//\//-} ${P/.*/} ${P//*/x}",
                "x/b.tar.gz x/b.txr.gz a-b.tar.gz a/b x",
            ),
            ("${A///x}", "x1x"),
            ("${NONE?}", "NONE: is not allowed to be unset"),
            ("${E:?}", "E: is not allowed to be empty"),
            ("${E:?say $A}", "E: say 1"),
            ("${A", "missing '}'"),
            ("${A/x}", "missing '/' in ${}"),
            ("${}", "bad substitution"),
            ("${A:%x}", "unsupported modifier (:%) in substitution"),
            ("'open", "matching single-quote"),
            (&"${A:-\"".repeat(100), "nested too deeply"),
        ] {
            match expander.word(text) {
                Ok(word) => assert_eq!(word, expect),
                Err(error) => assert!(error.message.ends_with(expect), "{error}"),
            }
        }
        assert_eq!(expander.heredoc(r#"it's "$A" \$A"#).unwrap(), r#"it's "1" $A"#);
        assert_eq!(expander.command_title(r#"a "$A" '$A' ${B:-c}"#), r#"a "1" '$A' ${B:-c}"#);
    }
}
