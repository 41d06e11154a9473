//! Expressions that select engines for a container: `region==us*`, `image!=~redis`, `node==/web[0-9]/`.
//!
//! Mirrors docker/swarm's `scheduler/filter/expr.go`, with two differences. The original turned a glob into a regular
//! expression, so `node==a.b` matched `axb`; here only `*` is special. The value `/` crashed the original; here it is a
//! name.

use regex::{Regex, RegexBuilder};
use thiserror::Error;

/// Why an expression was rejected.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub(crate) enum ExpressionError {
    #[error("Key '{0}' is invalid")]
    Key(String),
    #[error("Value '{0}' is invalid")]
    Value(String),
    #[error("One of operator ==, != is expected")]
    Operator,
    #[error("more than {REGEXES_MAX} regular expressions")]
    TooMany,
}

/// Maximum size of a compiled regular expression, in bytes. `\w` alone takes about ten thousand.
const REGEX_BYTES_MAX: usize = 1 << 20;
/// Maximum number of regular expressions per container. All are compiled at the same time, so this limits the memory
/// that a request takes.
const REGEXES_MAX: usize = 32;

/// How the key must relate to the value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operator {
    Equal,
    NotEqual,
}

impl Operator {
    const ALL: [(Self, &str); 2] = [(Self::Equal, "=="), (Self::NotEqual, "!=")];

    /// The operator as it is written in an expression.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Equal => "==",
            Self::NotEqual => "!=",
        }
    }
}

/// The pattern in a value.
#[derive(Debug, Clone)]
enum Pattern {
    /// The parts between asterisks.
    Glob(Vec<String>),
    /// `None` if the regular expression is invalid; it then matches nothing.
    Regex(Option<Regex>),
}

/// One expression.
#[derive(Debug, Clone)]
pub(crate) struct Expression {
    pub(crate) key: String,
    pub(crate) operator: Operator,
    /// The value as written, without the `~` of a soft expression.
    pub(crate) value: String,
    /// Whether the condition is soft: a preference that may be ignored.
    pub(crate) is_soft: bool,
    pattern: Pattern,
}

impl Expression {
    /// Parses `key==value` or `key!=value`.
    ///
    /// # Errors
    /// [`ExpressionError`], in docker/swarm's words.
    pub(crate) fn parse(text: &str) -> Result<Self, ExpressionError> {
        let found = Operator::ALL.iter().find_map(|(operator, symbol)| {
            text.split_once(symbol).map(|(key, value)| (*operator, key, value))
        });
        let (operator, key, value) = found.ok_or(ExpressionError::Operator)?;
        if !is_key(key) {
            return Err(ExpressionError::Key(key.to_owned()));
        }
        if !is_value(value) {
            return Err(ExpressionError::Value(value.to_owned()));
        }
        let (is_soft, value) = match value.strip_prefix('~') {
            Some(value) => (true, value),
            None => (false, value),
        };
        let pattern = Pattern::of(value);
        Ok(Self { key: key.to_owned(), operator, value: value.to_owned(), is_soft, pattern })
    }

    /// Parses several expressions, in order.
    ///
    /// # Errors
    /// The error of the first invalid expression, or [`ExpressionError::TooMany`].
    pub(crate) fn parse_all<'a>(
        texts: impl IntoIterator<Item = &'a String>,
    ) -> Result<Vec<Self>, ExpressionError> {
        let mut all = Vec::new();
        let mut regexes = 0;
        for text in texts {
            let expression = Self::parse(text)?;
            regexes += usize::from(matches!(expression.pattern, Pattern::Regex(_)));
            if regexes > REGEXES_MAX {
                return Err(ExpressionError::TooMany);
            }
            all.push(expression);
        }
        Ok(all)
    }

    /// Whether the expression holds for these values of its key: `==` needs at least one match, `!=` allows none.
    pub(crate) fn holds<'a>(&self, candidates: impl IntoIterator<Item = &'a str>) -> bool {
        let is_found = candidates.into_iter().any(|candidate| self.pattern.matches(candidate));
        is_found == (self.operator == Operator::Equal)
    }

    /// `key==value`, as error messages list it.
    pub(crate) fn condition(&self) -> String {
        format!("{}{}{}", self.key, self.operator.as_str(), self.value)
    }

    /// The same, with whether the expression is soft.
    pub(crate) fn soft_condition(&self) -> String {
        format!("{} (soft={})", self.condition(), self.is_soft)
    }
}

impl Pattern {
    fn of(value: &str) -> Self {
        let between = value.strip_circumfix('/', '/');
        match between {
            Some(regex) => {
                let compiled = RegexBuilder::new(regex).size_limit(REGEX_BYTES_MAX).build();
                if let Err(error) = &compiled {
                    tracing::error!(%error, regex, "invalid regular expression, which matches nothing");
                }
                Self::Regex(compiled.ok())
            }
            None => Self::Glob(value.split('*').map(str::to_owned).collect()),
        }
    }

    fn matches(&self, candidate: &str) -> bool {
        match self {
            Self::Regex(regex) => regex.as_ref().is_some_and(|regex| regex.is_match(candidate)),
            Self::Glob(parts) => glob(parts, candidate),
        }
    }
}

/// Whether the parts occur in the text in order, the first at its start and the last at its end.
fn glob(parts: &[String], text: &str) -> bool {
    let [first, middle @ .., last] = parts else {
        return parts.first().is_some_and(|only| only == text);
    };
    let Some(mut rest) = text.strip_prefix(first.as_str()) else { return false };
    for part in middle {
        let Some(at) = rest.find(part.as_str()) else { return false };
        rest = &rest[at + part.len()..];
    }
    rest.ends_with(last.as_str())
}

fn is_key(key: &str) -> bool {
    let is_first = |c: char| c.is_ascii_alphabetic() || c == '_';
    let is_other = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    let mut characters = key.chars();
    key.len() >= 2 && characters.next().is_some_and(is_first) && characters.all(is_other)
}

/// Whether a value matches the original's `^(?i)[=!\/]?(~)?[a-z0-9:\-_\s\.\*/\(\)\?\+\[\]\\\^\$\|]+$`.
fn is_value(value: &str) -> bool {
    let is_plain = |c: char| {
        c.is_ascii_alphanumeric() || c.is_ascii_whitespace() || r":-_.*/()?+[]\^$|".contains(c)
    };
    let unmarked = value.trim_prefix(['=', '!', '/']);
    let softened = |text: &str| {
        let text = text.trim_prefix('~');
        !text.is_empty() && text.chars().all(is_plain)
    };
    softened(unmarked) || softened(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read_or_refused() {
        use ExpressionError::{Key, Operator, Value};
        for (text, expect) in [
            ("node==web", Ok("node==web (soft=false)")),
            ("node==~web*", Ok("node==web* (soft=true)")),
            ("region!=us*", Ok("region!=us* (soft=false)")),
            ("node==/(?i)node1/", Ok("node==/(?i)node1/ (soft=false)")),
            ("node==~/re/", Ok("node==/re/ (soft=true)")),
            ("image==localhost:5000/test", Ok("image==localhost:5000/test (soft=false)")),
            ("node===x", Ok("node===x (soft=false)")),
            ("node==/", Ok("node==/ (soft=false)")),
            ("com.docker_x-1==a b", Ok("com.docker_x-1==a b (soft=false)")),
            ("node", Err(Operator)),
            ("node=web", Err(Operator)),
            ("==web", Err(Key(String::new()))),
            ("n==web", Err(Key("n".into()))),
            ("1node==web", Err(Key("1node".into()))),
            ("no de==web", Err(Key("no de".into()))),
            ("a!=b==c", Err(Key("a!=b".into()))),
            ("node==", Err(Value(String::new()))),
            ("node==~", Err(Value("~".into()))),
            ("node==~~x", Err(Value("~~x".into()))),
            ("node==a~b", Err(Value("a~b".into()))),
            ("node==a,b", Err(Value("a,b".into()))),
            ("node==a@b", Err(Value("a@b".into()))),
        ] {
            let read = Expression::parse(text).map(|expression| expression.soft_condition());
            assert_eq!(read, expect.map(str::to_owned), "{text}");
        }
    }

    #[test]
    fn regular_expressions_are_bounded() {
        let texts = |text: &str, count| vec![text.to_owned(); count];
        assert!(Expression::parse_all(&texts("node==/a/", REGEXES_MAX)).is_ok());
        assert!(Expression::parse_all(&texts("node==a*", REGEXES_MAX + 1)).is_ok());
        let many = Expression::parse_all(&texts("node==/a/", REGEXES_MAX + 1));
        assert_eq!(many.map(|_| ()), Err(ExpressionError::TooMany));
        // Each `\w` covers all letters of all scripts.
        let large = format!("node==/^{}$/", r"\w".repeat(300));
        let large = Expression::parse(&large).expect("an expression");
        assert!(!large.holds([&*"a".repeat(300)]));
    }

    #[test]
    fn values_match_names() {
        for (text, candidates, expect) in [
            ("node==web", &["web"][..], true),
            ("node==web", &["web1"], false),
            ("node==web", &["db", "web"], true),
            ("node!=web", &["db", "web"], false),
            ("node!=web", &["db"], true),
            ("node==web", &[], false),
            ("node!=web", &[], true),
            ("node==web*", &["web1"], true),
            ("node==*b", &["web"], true),
            ("node==w*b*1", &["web-b-1"], true),
            ("node==w*b*1", &["web-b-2"], false),
            ("node==a*a", &["a"], false),
            ("node==a*a", &["aa"], true),
            ("node==**", &["x"], true),
            // Only the asterisk is special.
            ("node==a.b", &["axb"], false),
            ("node==x|y", &["x"], false),
            ("node==/node[12]/", &["node1"], true),
            ("node==/node[12]/", &["my-node2b"], true),
            ("node==/node[12]/", &["node3"], false),
            ("node!=/node-[01]/", &["node-0"], false),
            ("node==/(?i)node1/", &["NODE1"], true),
            ("node==/", &["x"], false),
            ("node==/", &["/"], true),
            // An invalid regular expression.
            ("node==/(/", &["("], false),
            ("node!=/(/", &["("], true),
        ] {
            let expression = Expression::parse(text).expect("an expression");
            assert_eq!(
                expression.holds(candidates.iter().copied()),
                expect,
                "{text} {candidates:?}"
            );
        }
    }
}
