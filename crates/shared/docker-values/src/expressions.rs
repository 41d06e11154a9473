//! Filters whose values are regular expressions, such as `name` in the API's lists.
//!
//! Mirrors `Match` of moby's `filters.Args`.

use regex::{Regex, RegexBuilder};

/// The maximum size of a compiled expression in bytes.
const COMPILED_BYTES_MAX: usize = 1 << 20;

/// The values of one filter. A text must match any one of them; without values, every text matches.
#[derive(Debug)]
pub struct Expressions<'a> {
    values: &'a [String],
    /// The valid expressions. Docker compares an invalid one literally, so it can only match the whole text.
    compiled: Vec<Regex>,
}

impl<'a> Expressions<'a> {
    /// Compiles a filter's values.
    pub fn new(values: &'a [String]) -> Self {
        Self::with_limit(values, usize::MAX)
    }

    /// Compiles only the first `count` values. The others can only equal the whole text.
    pub fn with_limit(values: &'a [String], count: usize) -> Self {
        let compile =
            |value: &String| RegexBuilder::new(value).size_limit(COMPILED_BYTES_MAX).build().ok();
        Self { values, compiled: values.iter().take(count).filter_map(compile).collect() }
    }

    /// Whether a value equals the text or matches a part of it.
    pub fn admit(&self, text: &str) -> bool {
        self.values.is_empty()
            || self.values.iter().any(|value| value == text)
            || self.compiled.iter().any(|expression| expression.is_match(text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_match_as_in_docker() {
        for (values, text, expect) in [
            (&[][..], "web", true),
            (&["we"], "web", true),
            (&["^eb"], "web", false),
            (&["^web$"], "web", true),
            (&["w[a-f]b", "x"], "web", true),
            (&["^(db|web)$"], "web", true),
            (&["WEB"], "web", false),
            (&["(?i)WEB"], "web", true),
            (&["e{2,3}"], "web", false),
            (&["("], "web(", false),
            (&["("], "(", true),
            (&["(", "web"], "web", true),
            (&["(a{1000}){1000}"], "a", false),
            (&[""], "web", true),
        ] {
            let values: Vec<String> = values.iter().map(|value| (*value).to_owned()).collect();
            assert_eq!(Expressions::new(&values).admit(text), expect, "{values:?} {text}");
        }
    }
}
