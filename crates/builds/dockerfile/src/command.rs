//! Parses the flags and arguments of each instruction. Variables are expanded later, by the planner.

mod copy;
mod flags;
mod health;
mod run;

pub(crate) use self::copy::CopyCommand;
use self::flags::Flags;
pub(crate) use self::health::HealthCheck;
pub(crate) use self::run::{MountFields, RunCommand};
use crate::error::{Error, Result, refuse};
use crate::statement::{Statement, with_heredocs};
use crate::words;

const KEYWORDS: &str = "ADD ARG CMD COPY ENTRYPOINT ENV EXPOSE FROM HEALTHCHECK LABEL MAINTAINER ONBUILD RUN \
                        SHELL STOPSIGNAL USER VOLUME WORKDIR";

/// An instruction.
#[derive(Debug, Clone)]
pub(crate) enum Command {
    From(FromCommand),
    /// Names with their defaults.
    Arg(Vec<(String, Option<String>)>),
    Run(RunCommand),
    Copy(CopyCommand),
    Maintainer(String),
    Set(Setting),
}

/// The start of a stage.
#[derive(Debug, Clone)]
pub(crate) struct FromCommand {
    pub(crate) base: String,
    pub(crate) platform: Option<String>,
    /// In lower case.
    pub(crate) name: Option<String>,
}

/// An instruction that changes the defaults of the image's containers.
#[derive(Debug, Clone)]
pub(crate) enum Setting {
    Cmd(CommandLine),
    Entrypoint(CommandLine),
    Env(Vec<(String, String)>),
    Expose(Vec<String>),
    HealthCheck(HealthCheck),
    Label(Vec<(String, String)>),
    OnBuild(String),
    Shell(Vec<String>),
    StopSignal(String),
    User(String),
    Volume(Vec<String>),
    Workdir(String),
}

/// The two forms of a command.
#[derive(Debug, Clone)]
pub(crate) enum CommandLine {
    Exec(Vec<String>),
    Shell(String),
}

impl Command {
    pub(crate) fn parse(statement: &Statement, escape: char) -> Result<Self> {
        let (written, rest) = words::first(&statement.text);
        let keyword = written.to_uppercase();
        if !KEYWORDS.split(' ').any(|known| known == keyword) {
            let error = Error::new(format!("unknown instruction: {written}"));
            return Err(error.suggest(&keyword, KEYWORDS.split(' ')));
        }
        let (mut flags, rest) = Flags::split(rest, escape);
        let command = match keyword.as_str() {
            "FROM" => Self::From(from(&mut flags, rest)?),
            "ARG" => Self::Arg(arguments(rest, escape)?),
            "RUN" => Self::Run(RunCommand::parse(&mut flags, rest, &statement.heredocs)?),
            "ADD" | "COPY" => {
                Self::Copy(CopyCommand::parse(&keyword, &mut flags, rest, &statement.heredocs)?)
            }
            "MAINTAINER" => Self::Maintainer(one(&keyword, rest)?),
            "HEALTHCHECK" => Self::Set(Setting::HealthCheck(HealthCheck::parse(&mut flags, rest)?)),
            "ONBUILD" => {
                Self::Set(Setting::OnBuild(with_heredocs(trigger(rest)?, &statement.heredocs)))
            }
            _ => Self::Set(setting(&keyword, rest, escape)?),
        };
        flags.finish()?;
        Ok(command)
    }

    /// The stages, images and named contexts that it reads.
    pub(crate) fn origins(&self) -> Vec<&str> {
        match self {
            Self::Copy(copy) => copy.from.as_deref().into_iter().collect(),
            Self::Run(run) => run.mounts.iter().filter_map(|it| it.from.as_deref()).collect(),
            _ => Vec::new(),
        }
    }
}

impl CommandLine {
    fn parse(text: &str) -> Result<Self> {
        Ok(words::json(text)?.map_or_else(|| Self::Shell(text.to_owned()), Self::Exec))
    }
}

fn setting(keyword: &str, rest: &str, escape: char) -> Result<Setting> {
    Ok(match keyword {
        "CMD" => Setting::Cmd(CommandLine::parse(rest)?),
        "ENTRYPOINT" => Setting::Entrypoint(CommandLine::parse(rest)?),
        "ENV" => Setting::Env(pairs(keyword, rest, escape)?),
        "LABEL" => Setting::Label(pairs(keyword, rest, escape)?),
        "EXPOSE" => Setting::Expose(some(keyword, words::plain(rest))?),
        "VOLUME" => Setting::Volume(some(keyword, words::list(rest)?)?),
        "SHELL" => match words::json(rest)? {
            None if !rest.is_empty() => {
                return refuse("SHELL requires the arguments to be in JSON form");
            }
            shell => Setting::Shell(some(keyword, shell.unwrap_or_default())?),
        },
        "STOPSIGNAL" => Setting::StopSignal(one(keyword, rest)?),
        "USER" => Setting::User(one(keyword, rest)?),
        _ => Setting::Workdir(one(keyword, rest)?),
    })
}

fn one(keyword: &str, rest: &str) -> Result<String> {
    if rest.is_empty() {
        return refuse(format!("{keyword} requires exactly one argument"));
    }
    Ok(rest.to_owned())
}

fn some<T>(keyword: &str, list: Vec<T>) -> Result<Vec<T>> {
    if list.is_empty() {
        return Err(no_arguments(keyword));
    }
    Ok(list)
}

pub(crate) fn no_arguments(keyword: &str) -> Error {
    Error::new(format!("{keyword} requires at least one argument"))
}

fn from(flags: &mut Flags, rest: &str) -> Result<FromCommand> {
    let (base, name) = match &words::plain(rest)[..] {
        [base] => (base.clone(), None),
        [base, word, name] if word.eq_ignore_ascii_case("AS") => {
            if !name.starts_with(|c: char| c.is_ascii_alphabetic())
                || !name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
            {
                return refuse(format!(
                    "invalid name for build stage: {name:?}, name can't start with a number or contain symbols"
                ));
            }
            (base.clone(), Some(name.to_lowercase()))
        }
        _ => return refuse("FROM requires either one or three arguments"),
    };
    Ok(FromCommand { base, platform: flags.text("platform")?, name })
}

fn arguments(rest: &str, escape: char) -> Result<Vec<(String, Option<String>)>> {
    let argument = |word: &str| match word.split_once('=') {
        Some(("", _)) => refuse("ARG names can not be blank"),
        Some((name, default)) => Ok((name.to_owned(), Some(default.to_owned()))),
        None => Ok((word.to_owned(), None)),
    };
    some("ARG", words::quoted(rest, escape))?.into_iter().map(argument).collect()
}

/// Parses `NAME=value …`, or the old form `NAME value`.
fn pairs(keyword: &str, rest: &str, escape: char) -> Result<Vec<(String, String)>> {
    let list = some(keyword, words::quoted(rest, escape))?;
    if !list[0].contains('=') {
        return match words::first(rest) {
            (_, "") => refuse(format!("{keyword} must have two arguments")),
            (name, value) => Ok(vec![(name.to_owned(), value.to_owned())]),
        };
    }
    let pair = |word: &str| match word.split_once('=') {
        Some(("", _)) => refuse(format!("{keyword} names can not be blank")),
        Some((name, value)) => Ok((name.to_owned(), value.to_owned())),
        None => refuse(format!(
            "Syntax error - can't find = in {word:?}. Must be of the form: name=value"
        )),
    };
    list.into_iter().map(pair).collect()
}

/// Checks the instruction after `ONBUILD`.
pub(crate) fn trigger(text: &str) -> Result<&str> {
    match words::first(text).0.to_uppercase().as_str() {
        "" => Err(no_arguments("ONBUILD")),
        "ONBUILD" => refuse("Chaining ONBUILD via `ONBUILD ONBUILD` isn't allowed"),
        word @ ("FROM" | "MAINTAINER") => {
            refuse(format!("{word} isn't allowed as an ONBUILD trigger"))
        }
        _ => Ok(text),
    }
}
