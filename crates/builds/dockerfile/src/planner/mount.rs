//! Plans the value of `RUN --mount`.

use super::stage::StagePlanner;
use crate::command::MountFields;
use crate::error::{Error, Result, refuse};
use crate::expand::Expander;
use crate::file::Step;
use crate::graph::{Access, Mount, Sharing, Source};
use crate::path;

/// Far more than real commands have. Each costs a system call for every start.
const MOUNTS_MAX: usize = 256;
const TYPES: [&str; 5] = ["bind", "cache", "tmpfs", "secret", "ssh"];
const KEYS: &str = "type from source src target dst destination readonly ro readwrite rw id sharing required size mode uid gid env";
/// The build argument that separates the cache directories of projects.
const CACHE_NAMESPACE: &str = "BUILDKIT_CACHE_MOUNT_NS";

/// The fields of a mount, expanded. Empty texts were not given.
#[derive(Default)]
struct Fields {
    kind: String,
    source: String,
    target: String,
    id: String,
    variable: Option<String>,
    is_writable: Option<bool>,
    is_required: Option<bool>,
    sharing: Option<Sharing>,
    size_bytes: Option<u64>,
    mode: Option<u32>,
    uid: Option<u32>,
    gid: Option<u32>,
}

impl StagePlanner<'_> {
    /// `earlier` are the mounts before it in the same instruction.
    pub(super) fn mount(
        &mut self,
        written: &MountFields,
        earlier: &[Mount],
        step: &Step,
    ) -> Result<Mount> {
        if earlier.len() == MOUNTS_MAX {
            return refuse(format!("RUN has more than {MOUNTS_MAX} mounts"));
        }
        let fields = Fields::parse(written, self.expander())?;
        let from = written.from.as_deref();
        let is_required = fields.is_required == Some(true);
        let path = path::absolute("/", &fields.source);
        Ok(match fields.kind.as_str() {
            "bind" => Mount::Bind {
                target: self.target(&fields.target)?,
                source: Source { node: self.source(from, step)?, path },
                is_writable: fields.is_writable == Some(true),
            },
            "cache" => Mount::Cache {
                target: self.target(&fields.target)?,
                id: self.cache_id(&fields)?,
                sharing: fields.sharing.unwrap_or(Sharing::Shared),
                is_writable: fields.is_writable != Some(false),
                seed: match from {
                    None | Some("scratch") => None,
                    from => Some(Source { node: self.source(from, step)?, path }),
                },
                access: fields.access(0o755),
            },
            "tmpfs" => {
                Mount::Tmpfs { target: self.target(&fields.target)?, size_bytes: fields.size_bytes }
            }
            "secret" => {
                let id = fields.secret_id()?;
                let target = match (fields.target.as_str(), &fields.variable) {
                    ("", Some(_)) => None,
                    ("", None) => Some(self.target(&format!("/run/secrets/{}", path::name(&id)))?),
                    (target, _) => Some(self.target(target)?),
                };
                Mount::Secret {
                    id,
                    target,
                    is_required,
                    access: fields.access(0o400),
                    variable: fields.variable,
                }
            }
            _ => {
                let number = earlier.iter().filter(|it| matches!(it, Mount::Ssh { .. })).count();
                let target = match fields.target.as_str() {
                    "" => format!("/run/buildkit/ssh_agent.{number}"),
                    target => self.target(target)?,
                };
                let id = if fields.id.is_empty() { "default" } else { &fields.id }.to_owned();
                Mount::Ssh { id, target, is_required, access: fields.access(0o600) }
            }
        })
    }

    fn target(&self, written: &str) -> Result<String> {
        let target = self.state.settings.absolute(written, self.inputs.budget)?;
        if target == "/" {
            return refuse("invalid mount target \"/\"");
        }
        Ok(target)
    }

    fn cache_id(&self, fields: &Fields) -> Result<String> {
        let id = if fields.id.is_empty() { path::clean(&fields.target) } else { fields.id.clone() };
        match self.inputs.options.arguments.get(CACHE_NAMESPACE) {
            Some(namespace) => {
                self.inputs.budget.spend(namespace.len()).map(|()| format!("{namespace}/{id}"))
            }
            None => Ok(id),
        }
    }
}

impl Fields {
    fn parse(written: &MountFields, expander: Expander) -> Result<Self> {
        let mut fields = Self { kind: "bind".to_owned(), ..Self::default() };
        for (key, value) in &written.fields {
            let value = match (key.as_str(), value) {
                (_, Some(value)) => expander.word(value)?,
                ("readonly" | "ro" | "readwrite" | "rw" | "required", None) => "true".to_owned(),
                (_, None) => {
                    return refuse(format!("invalid field '{key}' must be a key=value pair"));
                }
            };
            fields.set(key, value)?;
        }
        // The keys that only some types take.
        for (key, is_given, kinds) in [
            ("from", written.from.is_some(), &["bind", "cache"][..]),
            ("source", !fields.source.is_empty(), &["bind", "cache", "tmpfs", "secret"]),
            ("required", fields.is_required.is_some(), &["secret", "ssh"]),
            ("size", fields.size_bytes.is_some(), &["tmpfs"]),
            ("sharing", fields.sharing.is_some(), &["cache"]),
            ("mode", fields.mode.is_some(), &["cache", "secret", "ssh"]),
            ("uid", fields.uid.is_some(), &["cache", "secret", "ssh"]),
            ("gid", fields.gid.is_some(), &["cache", "secret", "ssh"]),
        ] {
            if is_given && !kinds.contains(&fields.kind.as_str()) {
                return refuse(format!("unexpected key '{key}' for mount type '{}'", fields.kind));
            }
        }
        Ok(fields)
    }

    fn set(&mut self, key: &str, value: String) -> Result<()> {
        let invalid = || Error::new(format!("invalid value for {key}: {value}"));
        let boolean = || swarm_base::boolean(&value).ok_or_else(invalid);
        let number = |radix| u32::from_str_radix(&value, radix).map_err(|_| invalid());
        match key {
            "type" if TYPES.contains(&value.to_lowercase().as_str()) => {
                self.kind = value.to_lowercase()
            }
            "type" => {
                return Err(
                    Error::new(format!("unsupported mount type {value:?}")).suggest(&value, TYPES)
                );
            }
            "source" | "src" => self.source = value,
            "target" | "dst" | "destination" => self.target = value,
            "id" => self.id = value,
            "env" => self.variable = Some(value).filter(|name| !name.is_empty()),
            "readonly" | "ro" => self.is_writable = Some(!boolean()?),
            "readwrite" | "rw" => self.is_writable = Some(boolean()?),
            "required" => self.is_required = Some(boolean()?),
            "size" if value == "0" => self.size_bytes = None,
            "size" => {
                self.size_bytes = Some(swarm_docker_values::parse_size(&value).ok_or_else(invalid)?)
            }
            "mode" => self.mode = Some(number(8)? & 0o7777),
            "uid" => self.uid = Some(number(10)?),
            "gid" => self.gid = Some(number(10)?),
            "sharing" => self.sharing = Some(sharing(&value)?),
            _ => {
                let error = Error::new(format!("unexpected key '{key}' in '{key}={value}'"));
                return Err(error.suggest(key, KEYS.split(' ')));
            }
        }
        Ok(())
    }

    fn access(&self, default_mode: u32) -> Access {
        Access {
            uid: self.uid.unwrap_or(0),
            gid: self.gid.unwrap_or(0),
            mode: self.mode.unwrap_or(default_mode),
        }
    }

    fn secret_id(&self) -> Result<String> {
        match (self.id.as_str(), self.source.as_str(), path::name(&self.target)) {
            ("", "", "") => refuse("invalid secret mount. one of source, target required"),
            ("", "", id) | ("", id, _) | (id, "", _) => Ok(id.to_owned()),
            _ => refuse("both source and id can't be set"),
        }
    }
}

fn sharing(text: &str) -> Result<Sharing> {
    match text.to_lowercase().as_str() {
        "shared" => Ok(Sharing::Shared),
        "private" => Ok(Sharing::Private),
        "locked" => Ok(Sharing::Locked),
        _ => Err(Error::new(format!("unsupported sharing value {text:?}"))
            .suggest(text, ["shared", "private", "locked"])),
    }
}
