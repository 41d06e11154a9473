//! Parses one action of a template, from its tokens to the syntax tree. Mirrors the pipelines of Go's
//! `text/template/parse`.

use crate::error::Error;
use crate::lexer::{Lexeme, Token, parse_error};
use crate::parser::{DEPTH_MAX, Ending, Parser, VARIABLES_MAX};
use crate::tree::{Base, Node, Operand, Pipeline};

/// Parses the tokens of one action.
pub(crate) struct ActionParser<'p, 'a> {
    pub(crate) parser: &'p mut Parser<'a>,
    pub(crate) lexemes: Vec<Lexeme>,
    pub(crate) next: usize,
}

impl ActionParser<'_, '_> {
    pub(crate) fn peek(&self) -> Option<&Token> {
        self.lexemes.get(self.next).map(|lexeme| &lexeme.token)
    }

    pub(crate) fn skip_spaces(&mut self) {
        while self.peek() == Some(&Token::Space) {
            self.next += 1;
        }
    }

    fn fail(&self, what: impl Into<String>) -> Error {
        let at = self.lexemes.get(self.next).or(self.lexemes.last()).map(|lexeme| lexeme.start);
        parse_error(self.parser.text, at.unwrap_or(self.parser.at), what.into())
    }

    fn unexpected(&self, context: &str) -> Error {
        let shown = match self.lexemes.get(self.next) {
            Some(lexeme) => format!("{:?}", &self.parser.text[lexeme.start..lexeme.end]),
            None => "\"}}\"".to_owned(),
        };
        self.fail(format!("unexpected {shown} in {context}"))
    }

    pub(crate) fn expect_end(&mut self, context: &str) -> Result<(), Error> {
        self.skip_spaces();
        if self.next < self.lexemes.len() { Err(self.unexpected(context)) } else { Ok(()) }
    }

    pub(crate) fn node(&mut self, keyword: &str) -> Result<Node, Error> {
        match keyword {
            "if" | "with" | "range" => {
                self.next += 1;
                self.block(keyword)
            }
            "break" | "continue" if self.parser.loops == 0 => {
                Err(self.fail(format!("{{{{{keyword}}}}} outside {{{{range}}}}")))
            }
            "break" | "continue" => {
                self.next += 1;
                self.expect_end(keyword)?;
                Ok(if keyword == "break" { Node::Break } else { Node::Continue })
            }
            "define" | "block" | "template" => {
                Err(self.fail(format!("{{{{{keyword}}}}} is not supported")))
            }
            _ => {
                let pipeline = self.pipeline("command", 0)?;
                self.expect_end("command")?;
                Ok(Node::Action(pipeline))
            }
        }
    }

    /// Parses the rest of an `if`, `with` or `range` block, up to its `end`.
    fn block(&mut self, keyword: &str) -> Result<Node, Error> {
        let scope = self.parser.variables.len();
        let head = self.pipeline(keyword, 0)?;
        self.expect_end(keyword)?;
        self.parser.loops += usize::from(keyword == "range");
        let (then, end) = self.parser.list()?;
        self.parser.loops -= usize::from(keyword == "range");
        let otherwise = match end {
            Ending::Text => return Err(self.parser.fail("unexpected EOF")),
            Ending::End => Vec::new(),
            Ending::Else(lexemes, next) => self.otherwise(keyword, lexemes, next)?,
        };
        self.parser.variables.truncate(scope);
        Ok(match keyword {
            "if" => Node::If { condition: head, then, otherwise },
            "with" => Node::With { value: head, then, otherwise },
            _ => Node::Range { over: head, body: then, otherwise },
        })
    }

    /// Parses what follows `else`: a list, or another block of the same kind.
    fn otherwise(
        &mut self,
        keyword: &str,
        lexemes: Vec<Lexeme>,
        next: usize,
    ) -> Result<Vec<Node>, Error> {
        let mut action = ActionParser { parser: &mut *self.parser, lexemes, next };
        let again = match action.peek() {
            Some(Token::Name(name)) => name == keyword && keyword != "range",
            _ => false,
        };
        if again {
            action.next += 1;
            action.parser.depth += 1;
            if action.parser.depth > DEPTH_MAX {
                return Err(action.fail("the template is nested too deeply"));
            }
            let node = action.block(keyword)?;
            self.parser.depth -= 1;
            return Ok(vec![node]);
        }
        action.expect_end("else")?;
        match self.parser.list()? {
            (nodes, Ending::End) => Ok(nodes),
            (_, Ending::Else(..)) => Err(self.parser.fail("expected end; found {{else}}")),
            (_, Ending::Text) => Err(self.parser.fail("unexpected EOF")),
        }
    }

    fn pipeline(&mut self, context: &str, depth: usize) -> Result<Pipeline, Error> {
        if depth > DEPTH_MAX {
            return Err(self.fail("the template is nested too deeply"));
        }
        let (variables, assigns) = self.variables(context)?;
        let mut commands = Vec::new();
        loop {
            let command = self.command(context, depth)?;
            if command.is_empty() {
                return Err(if commands.is_empty() {
                    self.fail(format!("missing value for {context}"))
                } else {
                    self.unexpected("operand")
                });
            }
            commands.push(command);
            if self.peek() != Some(&Token::Pipe) {
                break;
            }
            self.next += 1;
        }
        if !assigns {
            self.parser.variables.extend(variables.iter().cloned());
        }
        if self.parser.variables.len() > VARIABLES_MAX {
            return Err(self.fail("the template has too many variables"));
        }
        Ok(Pipeline { variables, assigns, commands })
    }

    /// Parses a leading `$x :=`, `$x =` or, in a range, `$key, $value :=`.
    fn variables(&mut self, context: &str) -> Result<(Vec<String>, bool), Error> {
        let mark = self.next;
        let mut names = Vec::new();
        loop {
            self.skip_spaces();
            let Some(Token::Variable(name)) = self.peek() else { break };
            names.push(name.clone());
            self.next += 1;
            self.skip_spaces();
            match self.peek() {
                Some(Token::Comma) if context == "range" && names.len() == 1 => self.next += 1,
                Some(Token::Comma) => {
                    return Err(self.fail(format!("too many declarations in {context}")));
                }
                Some(Token::Declare) => {
                    self.next += 1;
                    return Ok((names, false));
                }
                Some(Token::Assign) => {
                    self.next += 1;
                    let known = |name: &String| self.parser.variables.contains(name);
                    return match names.iter().find(|name| !known(name)) {
                        Some(name) => Err(self.fail(format!("undefined variable {name:?}"))),
                        None => Ok((names, true)),
                    };
                }
                _ => break,
            }
        }
        self.next = mark;
        Ok((Vec::new(), false))
    }

    fn command(&mut self, context: &str, depth: usize) -> Result<Vec<Operand>, Error> {
        let mut operands = Vec::new();
        loop {
            self.skip_spaces();
            match self.peek() {
                None | Some(Token::Pipe | Token::Close) => return Ok(operands),
                Some(_) => operands.push(self.operand(context, depth)?),
            }
            match self.peek() {
                None | Some(Token::Space | Token::Pipe | Token::Close) => {}
                Some(_) => return Err(self.unexpected("operand")),
            }
        }
    }

    fn operand(&mut self, context: &str, depth: usize) -> Result<Operand, Error> {
        let Some(lexeme) = self.lexemes.get(self.next).cloned() else {
            return Err(self.unexpected(context));
        };
        self.next += 1;
        let mut fields = Vec::new();
        let base = match lexeme.token {
            Token::Dot => Base::Dot,
            Token::Field(name) => {
                fields.push(name);
                Base::Dot
            }
            Token::Text(text) => Base::Text(text.into()),
            Token::Int(number) => Base::Int(number),
            Token::Float(number) => Base::Float(number),
            Token::Variable(name) if self.parser.variables.contains(&name) => Base::Variable(name),
            Token::Variable(name) => {
                self.next -= 1;
                return Err(self.fail(format!("undefined variable {name:?}")));
            }
            Token::Name(name) => match name.as_str() {
                "true" | "false" => Base::Bool(name == "true"),
                "nil" => Base::Nil,
                name if self.parser.has_function(name) => Base::Function(name.to_owned()),
                name => {
                    self.next -= 1;
                    return Err(self.fail(format!("function {name:?} not defined")));
                }
            },
            Token::Open => {
                let inner = self.pipeline("parenthesized pipeline", depth + 1)?;
                if self.peek() != Some(&Token::Close) {
                    return Err(self.fail("unclosed left paren"));
                }
                self.next += 1;
                Base::Pipeline(Box::new(inner))
            }
            _ => {
                self.next -= 1;
                return Err(self.unexpected(context));
            }
        };
        let mut at = lexeme.start;
        let mut end = self.lexemes[self.next - 1].end;
        while let Some(Token::Field(name)) = self.peek().cloned() {
            // As in Go, an error in a chain of fields is reported at the second field.
            if fields.len() < 2 {
                at = self.lexemes[self.next].start;
            }
            fields.push(name);
            end = self.lexemes[self.next].end;
            self.next += 1;
        }
        if !fields.is_empty() && matches!(base, Base::Text(_) | Base::Int(_) | Base::Float(_)) {
            return Err(self.fail(format!(
                "unexpected . after term {:?}",
                &self.parser.text[lexeme.start..lexeme.end]
            )));
        }
        Ok(Operand { base, fields, at, start: lexeme.start, end })
    }
}
