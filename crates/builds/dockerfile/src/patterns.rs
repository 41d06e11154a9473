//! The patterns of `.dockerignore` and `COPY --exclude`. Mirrors moby/patternmatcher.

use std::path::Path;
use std::sync::Arc;

use crate::error::{Result, refuse};
use crate::glob::{self, Token};
use crate::{path, text};

/// The text of all patterns together. Each file of a context is compared with all of it.
const BYTES_MAX: usize = 256 << 10;

/// A list of patterns. The last one that matches a path decides.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Patterns {
    list: Arc<[Pattern]>,
    /// The text in front of every path that is matched; see [`Patterns::below`].
    prefix: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Pattern {
    /// The clean text, with the `!` of an exception.
    text: String,
    tokens: Vec<Token>,
}

impl Patterns {
    /// Reads a `.dockerignore` file.
    pub fn from_ignore_file(bytes: &[u8]) -> Result<Self> {
        let text = text::decode(bytes, "the file")?;
        let lines = text.lines().filter(|line| !line.starts_with('#')).map(str::trim);
        let relative = |pattern: &str| match path::clean(pattern.trim()) {
            _ if pattern.is_empty() => String::new(),
            clean if clean == "/" => clean,
            clean => clean.trim_start_matches('/').to_owned(),
        };
        let patterns =
            lines.filter(|line| !line.is_empty()).map(|line| match line.strip_prefix('!') {
                Some(exception) => format!("!{}", relative(exception)),
                None => relative(line),
            });
        Self::new(&patterns.collect::<Vec<_>>())
    }

    /// Parses patterns. One that starts with `!` is an exception.
    pub fn new(patterns: &[String]) -> Result<Self> {
        if patterns.iter().map(String::len).sum::<usize>() > BYTES_MAX {
            return refuse(format!("the patterns are longer than {} KiB", BYTES_MAX >> 10));
        }
        let patterns = patterns.iter().map(|text| text.trim()).filter(|text| !text.is_empty());
        Ok(Self {
            list: patterns.map(Pattern::parse).collect::<Result<_>>()?,
            prefix: String::new(),
        })
    }

    /// The same patterns, for paths that are relative to `directory`.
    #[must_use]
    pub fn below(&self, directory: &Path) -> Self {
        let mut below = self.clone();
        directory.iter().for_each(|name| below.prefix.extend([&*name.to_string_lossy(), "/"]));
        below
    }

    /// The clean patterns, as a client takes them.
    pub fn to_vec(&self) -> Vec<String> {
        self.list.iter().map(|pattern| pattern.text.clone()).collect()
    }

    /// Whether the path or one of its parents matches, and no later exception does.
    pub fn matches(&self, relative: &Path) -> bool {
        if self.list.is_empty() || relative.as_os_str().is_empty() {
            return false;
        }
        let path: Vec<char> =
            self.prefix.chars().chain(relative.to_string_lossy().chars()).collect();
        self.list.iter().rev().find(|it| it.matches(&path)).is_some_and(|it| !it.is_exception())
    }

    /// Whether a directory that matches may contain a file that does not.
    pub fn has_exceptions(&self) -> bool {
        self.list.iter().any(Pattern::is_exception)
    }
}

impl Pattern {
    fn parse(text: &str) -> Result<Self> {
        let text = path::clean(text);
        if text == "!" {
            return refuse("illegal exclusion pattern: \"!\"");
        }
        match glob::parse(text.trim_prefix('!'), true) {
            Some(tokens) => Ok(Self { text, tokens }),
            None => refuse(format!("syntax error in pattern {text:?}")),
        }
    }

    fn is_exception(&self) -> bool {
        self.text.starts_with('!')
    }

    fn matches(&self, path: &[char]) -> bool {
        // Most patterns start with a name, and most paths differ from it at once.
        let mut start = self.tokens.iter().zip(path).map_while(|(token, c)| match token {
            Token::Literal(literal) => Some(literal == c),
            _ => None,
        });
        start.all(|is_same| is_same)
            && glob::prefixes(&self.tokens, path)
                .enumerate()
                .any(|(length, matches)| matches && path.get(length).is_none_or(|c| *c == '/'))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_paths_and_their_parents() {
        for (file, matching, others) in [
            ("a", "a a/b", "ab b/a"),
            ("/a/./b/", "a/b a/b/c", "a"),
            ("*.md\n!README*.md\nREADME-secret.md", "a.md README-secret.md", "README.md d/a.md"),
            ("*/temp*", "a/temp a/temp1/b", "temp a/b/temp"),
            ("**/*.go", "a.go a/b/c.go", "a.goo"),
            ("**/b", "b a/b a/b/c", "ab a/ab"),
            ("**.go", "a.go a/b.go", "a"),
            ("a/**", "a/b a/b/c", "a"),
            ("a/**/z", "a/z a/b/c/z", "a/bz"),
            ("*\n! src/keep", "a src src/b", "src/keep src/keep/c"),
            ("#a\n #b\n[x-z]?", "#b x1", "#a x x/1"),
            ("\u{feff}a\r\nb\r\n", "a b", "c"),
            (&format!("{}b", "**/a*".repeat(50)), "", &["a"; 100].join("/")),
        ] {
            let patterns = Patterns::from_ignore_file(file.as_bytes()).unwrap();
            for (paths, expect) in [(matching, true), (others, false)] {
                for path in paths.split_whitespace() {
                    assert_eq!(patterns.matches(Path::new(path)), expect, "{file:?} {path}");
                }
            }
        }
    }

    #[test]
    fn cleans_patterns_and_refuses_bad_ones() {
        let read = |bytes: &[u8]| Patterns::from_ignore_file(bytes).map_err(|error| error.message);
        let patterns = read(b"/a/\n\n!/b//c\n").unwrap();
        assert_eq!(patterns.to_vec(), ["a", "!b/c"]);
        assert!(patterns.has_exceptions());
        assert!(patterns.below(Path::new("a")).matches(Path::new("x")));
        assert_eq!(read(b"\xff\xfea\0\r\0\n\0").unwrap().to_vec(), ["a"]);
        assert!(read(b"!").unwrap_err().ends_with("illegal exclusion pattern: \"!\""));
        assert!(read(b"a[").unwrap_err().ends_with("syntax error in pattern \"a[\""));
        assert!(read(&b"a\n".repeat(BYTES_MAX + 1)).unwrap_err().ends_with("256 KiB"));
    }
}
