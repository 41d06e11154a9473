//! A parsed Dockerfile: its global arguments and its stages.

use std::collections::BTreeMap;

use crate::command::{self, Command, FromCommand};
use crate::error::{Error, Result, refuse};
use crate::graph::{Base, Lines};
use crate::plan::{ImageConfig, Options, Planning, Warning};
use crate::{planner, statement, text};

/// A Dockerfile whose syntax is valid.
#[derive(Debug, Clone)]
pub struct Dockerfile {
    pub(crate) escape: char,
    /// The `ARG` instructions before the first stage.
    pub(crate) globals: Vec<Step>,
    /// Not empty.
    pub(crate) stages: Vec<Stage>,
    pub(crate) warnings: Vec<Warning>,
}

/// A `FROM` and the instructions after it.
#[derive(Debug, Clone)]
pub(crate) struct Stage {
    pub(crate) from: FromCommand,
    pub(crate) text: String,
    pub(crate) lines: Lines,
    pub(crate) steps: Vec<Step>,
}

/// An instruction and its place.
#[derive(Debug, Clone)]
pub(crate) struct Step {
    pub(crate) command: Command,
    pub(crate) text: String,
    pub(crate) lines: Lines,
    /// It comes from an `ONBUILD` of the base.
    pub(crate) is_trigger: bool,
}

impl Dockerfile {
    /// Parses a Dockerfile in UTF-8 or UTF-16, with Unix or Windows line ends.
    pub fn parse(bytes: &[u8]) -> Result<Self> {
        if bytes.is_empty() {
            return refuse("the Dockerfile cannot be empty");
        }
        let statement::Statements { escape, list, warnings } =
            statement::split(&text::decode(bytes, "the Dockerfile")?)?;
        if list.is_empty() {
            return refuse("file with no instructions");
        }
        let mut file = Self { escape, globals: Vec::new(), stages: Vec::new(), warnings };
        for statement in list {
            let command = Command::parse(&statement, escape)
                .map_err(|error| error.in_syntax_at(&statement.lines))?;
            let text = statement.text;
            let lines = statement.lines;
            let steps = match (&command, file.stages.last_mut()) {
                (Command::From(from), _) => {
                    file.stages.push(Stage { from: from.clone(), text, lines, steps: Vec::new() });
                    continue;
                }
                (_, Some(stage)) => &mut stage.steps,
                (Command::Arg(_), None) => &mut file.globals,
                (_, None) => {
                    return Err(
                        Error::new("no build stage in current context").in_syntax_at(&lines)
                    );
                }
            };
            steps.push(Step { command, text, lines, is_trigger: false });
        }
        if file.stages.is_empty() {
            return refuse("dockerfile contains no stages to build");
        }
        Ok(file)
    }

    /// Plans a build, or names the bases whose configs are missing from `configs`.
    pub fn plan(
        &self,
        options: &Options,
        configs: &BTreeMap<Base, ImageConfig>,
    ) -> Result<Planning> {
        planner::plan(self, options, configs)
    }
}

impl Step {
    /// Parses an `ONBUILD` trigger for the stage whose `FROM` is on `lines`.
    pub(crate) fn trigger(text: &str, lines: &Lines) -> Result<Self> {
        let parse = || {
            let Ok([statement]) = <[_; 1]>::try_from(statement::split(text)?.list) else {
                return refuse("onbuild trigger should be a single expression");
            };
            command::trigger(&statement.text)?;
            let command = Command::parse(&statement, '\\')?;
            Ok(Self { command, text: statement.text, lines: lines.clone(), is_trigger: true })
        };
        parse().map_err(|error| Error::new(format!("invalid ONBUILD trigger: {error}")).at(lines))
    }
}
