//! Divides a Dockerfile into statements: directives, comments, continued lines and heredocs.

use std::collections::BTreeMap;

use crate::budget::Budget;
use crate::error::{Error, Result, refuse};
use crate::expand::Expander;
use crate::graph::Lines;
use crate::plan::Warning;
use crate::variables::Variables;
use crate::words;

/// Far more than an image can have layers. It bounds the size of the graph.
const STATEMENTS_MAX: usize = 5000;
/// The front ends whose language this crate implements.
const FRONT_ENDS: [&str; 2] = ["docker/dockerfile", "docker/dockerfile-upstream"];

/// The statements of a file.
pub(crate) struct Statements {
    pub(crate) escape: char,
    pub(crate) list: Vec<Statement>,
    pub(crate) warnings: Vec<Warning>,
}

/// An instruction whose arguments are not parsed yet.
pub(crate) struct Statement {
    /// Its lines joined, without heredocs.
    pub(crate) text: String,
    pub(crate) heredocs: Vec<Heredoc>,
    pub(crate) lines: Lines,
}

/// A here-document.
#[derive(Debug, Clone)]
pub(crate) struct Heredoc {
    pub(crate) name: String,
    /// The lines as written.
    pub(crate) body: String,
    /// Its name has no quotes.
    pub(crate) expands: bool,
    /// `<<-`.
    strips_tabs: bool,
}

pub(crate) fn split(text: &str) -> Result<Statements> {
    let escape = directives(text)?;
    let mut list = Vec::new();
    let mut warnings = Vec::new();
    let mut rest = text.lines().zip(1..);
    while let Some((line, first)) = rest.next() {
        if is_comment(line) || line.trim().is_empty() {
            continue;
        }
        let mut text = String::new();
        let mut last = first;
        let mut gap = None;
        let mut continues = append(&mut text, line, escape);
        while continues && let Some((line, number)) = rest.next() {
            last = number;
            if line.trim().is_empty() {
                gap = Some(number..=number);
            } else if !is_comment(line) {
                continues = append(&mut text, line, escape);
            }
        }
        if gap.is_some() {
            let message = "NoEmptyContinuation: Empty continuation line".to_owned();
            warnings.push(Warning { message, lines: gap });
        }
        let mut heredocs = heredocs(&text);
        for heredoc in &mut heredocs {
            let unterminated = Error::new("unterminated heredoc").in_syntax_at(&(first..=last));
            last = heredoc.read(&mut rest).ok_or(unterminated)?;
        }
        if list.len() == STATEMENTS_MAX {
            return refuse(format!("the Dockerfile has more than {STATEMENTS_MAX} instructions"));
        }
        if !text.trim().is_empty() {
            list.push(Statement { text: text.trim().to_owned(), heredocs, lines: first..=last });
        }
    }
    Ok(Statements { escape, list, warnings })
}

/// Checks the directives at the top, and returns the escape character.
fn directives(text: &str) -> Result<char> {
    let mut seen = BTreeMap::new();
    for (line, number) in text.lines().zip(1..) {
        if number == 1 && line.starts_with("#!") {
            continue;
        }
        let directive = line.trim_start().strip_prefix('#').and_then(|line| line.split_once('='));
        let Some((name, value)) = directive else { break };
        let name = name.trim().to_lowercase();
        let value = value.trim();
        let problem = match name.as_str() {
            _ if value.is_empty() => break,
            _ if seen.contains_key(&name) => {
                format!("only one {name} parser directive can be used")
            }
            "escape" if !matches!(value, "`" | "\\") => {
                format!("invalid escape token '{value}' does not match ` or \\")
            }
            "syntax" if !is_built_in(words::first(value).0) => format!(
                "the front end {value} is not supported: this builder reads only the syntax of docker/dockerfile"
            ),
            "escape" | "syntax" | "check" => {
                seen.insert(name, value);
                continue;
            }
            _ => break,
        };
        return Err(Error::new(problem).in_syntax_at(&(number..=number)));
    }
    Ok(if seen.get("escape") == Some(&"`") { '`' } else { '\\' })
}

/// Whether an image is one of [`FRONT_ENDS`], in any version and from any registry.
fn is_built_in(image: &str) -> bool {
    swarm_docker_values::reference::Reference::parse(image).is_ok_and(|reference| {
        let path = format!("/{}", reference.path());
        FRONT_ENDS.iter().any(|name| path.ends_with(&format!("/{name}")))
    })
}

fn is_comment(line: &str) -> bool {
    line.trim_start().starts_with('#')
}

/// Adds a line to a statement. Returns whether the next line continues it.
fn append(text: &mut String, line: &str, escape: char) -> bool {
    let continued = line.trim_end_matches([' ', '\t', '\r']).strip_suffix(escape);
    let continued = continued.filter(|line| !line.ends_with(escape));
    *text += continued.unwrap_or(line);
    continued.is_some()
}

/// The heredocs that a statement opens, still empty.
fn heredocs(text: &str) -> Vec<Heredoc> {
    let (mut keyword, mut arguments) = words::first(text);
    if keyword.eq_ignore_ascii_case("ONBUILD") {
        (keyword, arguments) = words::first(arguments);
    }
    if !["RUN", "COPY", "ADD"].contains(&keyword.to_uppercase().as_str()) || !text.contains("<<") {
        return Vec::new();
    }
    let mut is_arithmetic = false;
    let heredoc = |word: &String| {
        // In `$(( 1 << 2 ))` the sign is a shift.
        let heredoc = Heredoc::opened_by(word).filter(|_| !is_arithmetic);
        is_arithmetic = (is_arithmetic || word.contains("$((")) && !word.contains("))");
        heredoc
    };
    shell_words(arguments).iter().filter_map(heredoc).collect()
}

/// Splits into words, so that `<< NAME` is one.
pub(crate) fn shell_words(text: &str) -> Vec<String> {
    let mut joined = Vec::new();
    let mut rest = words::quoted(text, '\\').into_iter();
    while let Some(word) = rest.next() {
        let name = if word.ends_with("<<") { rest.next() } else { None };
        joined.push(format!("{word}{}", name.unwrap_or_default()));
    }
    joined
}

impl Heredoc {
    /// Parses `<<NAME`, `<<-NAME` or `<<"NAME"`, with an optional file descriptor in front.
    pub(crate) fn opened_by(word: &str) -> Option<Self> {
        let word = word.trim_start_matches(|c: char| c.is_ascii_digit()).strip_prefix("<<")?;
        let (strips_tabs, word) = word.strip_prefix('-').map_or((false, word), |word| (true, word));
        let expander =
            Expander { variables: &Variables::default(), escape: '\\', budget: &Budget::default() };
        let name =
            expander.word(word).ok().filter(|name| !name.is_empty() && !word.contains('<'))?;
        Some(Self { name, body: String::new(), expands: !word.contains(['"', '\'']), strips_tabs })
    }

    /// The body, without the tabs that `<<-` removes.
    pub(crate) fn content(&self) -> String {
        self.body.split_inclusive('\n').map(|line| self.stripped(line)).collect()
    }

    /// Reads the body, and returns the number of the line that ends it.
    fn read<'a>(&mut self, lines: impl Iterator<Item = (&'a str, usize)>) -> Option<usize> {
        for (line, number) in lines {
            if self.stripped(line).trim_end_matches('\r') == self.name {
                return Some(number);
            }
            self.body.extend([line, "\n"]);
        }
        None
    }

    fn stripped<'a>(&self, line: &'a str) -> &'a str {
        if self.strips_tabs { line.trim_start_matches('\t') } else { line }
    }
}

/// A line followed by its heredocs, as they were written.
pub(crate) fn with_heredocs(line: &str, heredocs: &[Heredoc]) -> String {
    let parts = heredocs.iter().flat_map(|heredoc| ["\n", &heredoc.body, &heredoc.name]);
    std::iter::once(line).chain(parts).collect()
}
