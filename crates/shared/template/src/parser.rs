//! Parses templates into trees of texts and nested blocks. Mirrors Go's `text/template/parse`.

use crate::action::ActionParser;
use crate::budget::{Budget, Exhausted};
use crate::error::Error;
use crate::functions::{self, Extra};
use crate::lexer::{Lexeme, Token, action_end, lexemes, over_budget, parse_error};
use crate::tree::Node;

/// Maximum nesting of blocks and parentheses; Go's parser has such a limit too.
pub(crate) const DEPTH_MAX: usize = 64;

/// Maximum number of variables in scope; every use searches them linearly.
pub(crate) const VARIABLES_MAX: usize = 100;

/// What ended a list of nodes.
#[derive(PartialEq)]
pub(crate) enum Ending {
    Text,
    End,
    Else(Vec<Lexeme>, usize),
}

/// Parses a whole template.
pub(crate) fn parse(text: &str, extra: Extra<'_>, budget: &mut Budget) -> Result<Vec<Node>, Error> {
    budget.bytes(text.len()).map_err(|Exhausted| over_budget(text))?;
    let variables = vec!["$".to_owned()];
    let mut parser =
        Parser { text, extra: extra.names(), budget, at: 0, variables, depth: 0, loops: 0 };
    match parser.list()? {
        (nodes, Ending::Text) => Ok(nodes),
        (_, Ending::End) => Err(parser.fail("unexpected {{end}}")),
        (_, Ending::Else(..)) => Err(parser.fail("unexpected {{else}}")),
    }
}

pub(crate) struct Parser<'a> {
    pub(crate) text: &'a str,
    /// The functions that only this kind of template has.
    extra: &'static [&'static str],
    budget: &'a mut Budget,
    pub(crate) at: usize,
    /// Variables in scope, outermost first.
    pub(crate) variables: Vec<String>,
    pub(crate) depth: usize,
    pub(crate) loops: usize,
}

impl Parser<'_> {
    pub(crate) fn has_function(&self, name: &str) -> bool {
        functions::exists(name) || self.extra.contains(&name)
    }

    pub(crate) fn fail(&self, what: impl Into<String>) -> Error {
        parse_error(self.text, self.at.min(self.text.len()), what.into())
    }

    /// Parses nodes up to the end of the text or block.
    pub(crate) fn list(&mut self) -> Result<(Vec<Node>, Ending), Error> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(self.fail("the template is nested too deeply"));
        }
        let mut nodes = Vec::new();
        let end = loop {
            let Some(lexemes) = self.next_action(&mut nodes)? else { break Ending::Text };
            let mut action = ActionParser { parser: self, lexemes, next: 0 };
            action.skip_spaces();
            let keyword = match action.peek() {
                Some(Token::Name(name)) => name.clone(),
                _ => String::new(),
            };
            match keyword.as_str() {
                "end" => {
                    action.next += 1;
                    action.expect_end("end")?;
                    break Ending::End;
                }
                "else" => {
                    action.next += 1;
                    action.skip_spaces();
                    let next = action.next;
                    break Ending::Else(action.lexemes, next);
                }
                _ => nodes.push(action.node(&keyword)?),
            }
        };
        self.depth -= 1;
        Ok((nodes, end))
    }

    /// Adds the text before the next action and returns the action's tokens; `None` at the end of the text.
    fn next_action(&mut self, nodes: &mut Vec<Node>) -> Result<Option<Vec<Lexeme>>, Error> {
        loop {
            let rest = &self.text[self.at..];
            let Some(open) = rest.find("{{") else {
                push_text(nodes, rest);
                self.at = self.text.len();
                return Ok(None);
            };
            let mut inner = self.at + open + 2;
            let before = &rest[..open];
            let trims = trims_left(&self.text[inner..]);
            push_text(nodes, if trims { before.trim_end() } else { before });
            inner += usize::from(trims);
            let body = &self.text[inner..];
            let comment = if trims { body.trim_start() } else { body };
            if comment.starts_with("/*") {
                self.at = inner + (body.len() - comment.len());
                self.skip_comment()?;
                continue;
            }
            self.at = inner;
            let Some(close) = action_end(self.text, inner) else {
                return Err(self.fail("unclosed action"));
            };
            let content = &self.text[inner..close];
            let trims = content.ends_with('-')
                && content[..content.len() - 1].ends_with(char::is_whitespace);
            let lexemes = lexemes(self.text, inner, close - usize::from(trims), self.budget)?;
            self.after_action(close, trims);
            return Ok(Some(lexemes));
        }
    }

    fn skip_comment(&mut self) -> Result<(), Error> {
        let Some(length) = self.text[self.at..].find("*/") else {
            return Err(self.fail("unclosed comment"));
        };
        let after = self.at + length + 2;
        let rest = &self.text[after..];
        let trims = rest.trim_start().starts_with("-}}") && rest.starts_with(char::is_whitespace);
        let close = if trims { rest.find("-}}").map(|at| at + 1) } else { Some(0) };
        match close.filter(|close| rest[*close..].starts_with("}}")) {
            Some(close) => self.after_action(after + close, trims),
            None => return Err(self.fail("comment ends before closing delimiter")),
        }
        Ok(())
    }

    /// Continues after the `}}` at this offset.
    fn after_action(&mut self, close: usize, trims: bool) {
        let rest = &self.text[close + 2..];
        let skipped = if trims { rest.len() - rest.trim_start().len() } else { 0 };
        self.at = close + 2 + skipped;
    }
}

/// Whether an action begins with `{{- `, which trims the whitespace before it.
fn trims_left(text: &str) -> bool {
    text.starts_with('-') && text[1..].starts_with(char::is_whitespace)
}

fn push_text(nodes: &mut Vec<Node>, text: &str) {
    if !text.is_empty() {
        nodes.push(Node::Text(text.into()));
    }
}
