//! The syntax of `RUN`.

use super::{CommandLine, Flags, no_arguments};
use crate::error::{Error, Result, refuse};
use crate::graph::Network;
use crate::statement::Heredoc;
use crate::words;

/// `RUN`, as written.
#[derive(Debug, Clone)]
pub(crate) struct RunCommand {
    pub(crate) line: CommandLine,
    pub(crate) heredocs: Vec<Heredoc>,
    pub(crate) mounts: Vec<MountFields>,
    pub(crate) network: Network,
    pub(crate) is_insecure: bool,
    pub(crate) devices: Vec<(String, bool)>,
}

/// The value of a `--mount`.
#[derive(Debug, Clone)]
pub(crate) struct MountFields {
    /// It is known before any variable, since it decides which stages are built.
    pub(crate) from: Option<String>,
    /// The other keys in lower case, and their values.
    pub(crate) fields: Vec<(String, Option<String>)>,
}

impl RunCommand {
    pub(super) fn parse(flags: &mut Flags, rest: &str, heredocs: &[Heredoc]) -> Result<Self> {
        let line = CommandLine::parse(rest)?;
        if matches!(&line, CommandLine::Exec(words) if words.is_empty()) {
            return Err(no_arguments("RUN"));
        }
        Ok(Self {
            line,
            heredocs: heredocs.to_vec(),
            mounts: flags.texts("mount")?.iter().map(|it| mount(it)).collect::<Result<_>>()?,
            network: match flags.text("network")?.as_deref() {
                None | Some("default") => Network::Default,
                Some("none") => Network::None,
                Some("host") => Network::Host,
                Some(other) => return refuse(format!("invalid network mode {other:?}")),
            },
            is_insecure: match flags.text("security")?.as_deref() {
                None | Some("sandbox") => false,
                Some("insecure") => true,
                Some(other) => return refuse(format!("security {other:?} is not valid")),
            },
            devices: flags.texts("device")?.iter().map(|it| device(it)).collect::<Result<_>>()?,
        })
    }
}

fn mount(text: &str) -> Result<MountFields> {
    let mut mount = MountFields { from: None, fields: Vec::new() };
    for field in words::fields(text)? {
        let (key, value) = field.split_once('=').map_or((&*field, None), |(k, v)| (k, Some(v)));
        match (key.to_lowercase(), value) {
            (key, Some(value)) if key == "from" && value.contains('$') => {
                return refuse(
                    "'from' doesn't support variable expansion, define alias stage instead",
                );
            }
            (key, Some(value)) if key == "from" => {
                mount.from = Some(value.to_owned()).filter(|from| !from.is_empty());
            }
            (key, value) => mount.fields.push((key, value.map(str::to_owned))),
        }
    }
    Ok(mount)
}

/// The name of a device, and whether it is required.
fn device(text: &str) -> Result<(String, bool)> {
    let mut name = None;
    let mut is_required = false;
    for field in words::fields(text)? {
        match field.split_once('=') {
            None if field == "required" => is_required = true,
            Some(("required", value)) => {
                let invalid = || Error::new(format!("invalid value for required: {value}"));
                is_required = swarm_base::boolean(value).ok_or_else(invalid)?;
            }
            _ if name.is_some() => {
                return refuse(format!("unexpected field '{field}' in --device"));
            }
            Some(("name", value)) => name = Some(value.to_owned()),
            _ => name = Some(field),
        }
    }
    match name {
        Some(name) if !name.is_empty() => Ok((name, is_required)),
        _ => refuse("--device requires a name"),
    }
}
