//! The defaults of an image's containers (the `config` in its config), and the instructions that change them.
//!
//! Fields that no instruction touches stay as they are.

use serde_json::{Map, Value, json};

use crate::budget::{Budget, ENTRY_BYTES};
use crate::command::{CommandLine, Setting};
use crate::error::{Error, Result, refuse};
use crate::expand::Expander;
use crate::variables::Variables;
use crate::{path, ports};

/// The defaults of containers, while instructions change them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Settings {
    /// All fields but `Env`.
    pub(crate) fields: Map<String, Value>,
    /// The variables that the image keeps.
    pub(crate) environment: Variables,
    /// The variables that instructions see: those of the image, and `ARG`.
    pub(crate) visible: Variables,
    /// `CMD` was given, and not just inherited.
    has_own_command: bool,
}

impl Settings {
    pub(crate) fn new(fields: Map<String, Value>) -> Self {
        let mut settings = Self { fields, ..Self::default() };
        let entries = settings.list("Env");
        settings.environment.extend(entries);
        settings.fields.remove("Env");
        settings.begin_stage();
        settings
    }

    /// Makes everything so far inherited.
    pub(crate) fn begin_stage(&mut self) {
        self.visible.extend(self.environment.entries().iter().cloned());
        self.has_own_command = false;
    }

    pub(crate) fn into_fields(mut self) -> Map<String, Value> {
        if !self.environment.entries().is_empty() {
            self.fields.insert("Env".to_owned(), json!(self.environment.entries()));
        }
        self.fields
    }

    pub(crate) fn text(&self, field: &str) -> &str {
        self.fields.get(field).and_then(Value::as_str).unwrap_or_default()
    }

    pub(crate) fn list(&self, field: &str) -> Vec<String> {
        strings(self.fields.get(field))
    }

    pub(crate) fn set(&mut self, field: &str, value: impl Into<Value>) {
        self.fields.insert(field.to_owned(), value.into());
    }

    /// Adds an entry to a field that is a map.
    pub(crate) fn insert(&mut self, field: &str, key: &str, value: Value) {
        let map = self.fields.entry(field).or_insert(Value::Null);
        if !map.is_object() {
            *map = json!({});
        }
        map[key] = value;
    }

    pub(crate) fn set_variable(&mut self, name: &str, value: &str) {
        self.environment.set(name, value);
        self.visible.set(name, value);
    }

    /// The absolute form of a path, as seen from the working directory.
    pub(crate) fn absolute(&self, path: &str, budget: &Budget) -> Result<String> {
        budget.spend(self.text("WorkingDir").len())?;
        Ok(path::absolute(self.text("WorkingDir"), path))
    }

    /// The program and the arguments of a command.
    pub(crate) fn arguments(&self, line: &CommandLine, budget: &Budget) -> Result<Vec<String>> {
        let arguments = match (line, self.list("Shell")) {
            (CommandLine::Exec(words), _) => words.clone(),
            (CommandLine::Shell(text), shell) if shell.is_empty() => {
                vec!["/bin/sh".to_owned(), "-c".to_owned(), text.clone()]
            }
            (CommandLine::Shell(text), shell) => [shell, vec![text.clone()]].concat(),
        };
        budget.spend(arguments.iter().map(|word| word.len() + ENTRY_BYTES).sum())?;
        Ok(arguments)
    }

    /// Carries out an instruction. Returns its entry in the history, if it has one.
    pub(crate) fn apply(
        &mut self,
        setting: &Setting,
        escape: char,
        budget: &Budget,
    ) -> Result<Option<String>> {
        let expander = Expander { variables: &self.visible, escape, budget };
        Ok(Some(match setting {
            Setting::Cmd(line) => {
                self.has_own_command = true;
                format!("CMD {}", self.set_command("Cmd", line, budget)?)
            }
            Setting::Entrypoint(line) => {
                // A new entrypoint makes the inherited arguments meaningless.
                if !self.has_own_command {
                    self.fields.remove("Cmd");
                }
                format!("ENTRYPOINT {}", self.set_command("Entrypoint", line, budget)?)
            }
            Setting::Env(pairs) => {
                let pairs = expand_pairs(pairs, expander)?;
                pairs.iter().for_each(|(name, value)| self.set_variable(name, value));
                format!("ENV {}", shown_pairs(&pairs))
            }
            Setting::Label(pairs) => {
                let pairs = expand_pairs(pairs, expander)?;
                pairs.iter().for_each(|(name, value)| self.insert("Labels", name, json!(value)));
                format!("LABEL {}", shown_pairs(&pairs))
            }
            Setting::Expose(words) => {
                let ports = expand_ports(words, expander)?;
                ports.iter().for_each(|port| self.insert("ExposedPorts", port, json!({})));
                format!("EXPOSE [{}]", ports.join(" "))
            }
            Setting::Volume(paths) => {
                let paths = expander.words(paths)?;
                if paths.iter().any(|path| path.trim().is_empty()) {
                    return refuse("VOLUME specified can not be an empty string");
                }
                paths.iter().for_each(|path| self.insert("Volumes", path.trim(), json!({})));
                format!("VOLUME [{}]", paths.join(" "))
            }
            Setting::HealthCheck(check) => {
                self.set("Healthcheck", check.to_json());
                format!("HEALTHCHECK {check}")
            }
            Setting::OnBuild(trigger) => {
                match self.fields.get_mut("OnBuild") {
                    Some(Value::Array(triggers)) => triggers.push(json!(trigger)),
                    _ => self.set("OnBuild", json!([trigger])),
                }
                return Ok(None);
            }
            Setting::Shell(words) => {
                self.set("Shell", words.clone());
                format!("SHELL [{}]", words.join(" "))
            }
            Setting::StopSignal(word) => {
                let signal = expander.word(word)?;
                swarm_docker_values::signal::parse(&signal).map_err(Error::new)?;
                self.set("StopSignal", &*signal);
                format!("STOPSIGNAL {signal}")
            }
            Setting::User(word) => {
                let user = expander.word(word)?;
                self.set("User", &*user);
                format!("USER {user}")
            }
            Setting::Workdir(word) => {
                let directory = self.absolute(&expander.word(word)?, budget)?;
                self.set("WorkingDir", &*directory);
                format!("WORKDIR {directory}")
            }
        }))
    }

    /// Returns the command as the history shows it.
    fn set_command(&mut self, field: &str, line: &CommandLine, budget: &Budget) -> Result<String> {
        let arguments = self.arguments(line, budget)?;
        let quoted: Vec<String> = arguments.iter().map(|word| format!("{word:?}")).collect();
        self.set(field, arguments);
        Ok(format!("[{}]", quoted.join(" ")))
    }
}

/// The strings of a JSON array. Anything else counts as empty.
pub(crate) fn strings(value: Option<&Value>) -> Vec<String> {
    let values = value.and_then(Value::as_array).into_iter().flatten();
    values.filter_map(Value::as_str).map(str::to_owned).collect()
}

/// All pairs see the variables from before the instruction.
fn expand_pairs(pairs: &[(String, String)], expander: Expander) -> Result<Vec<(String, String)>> {
    let pair = |(name, value): &(String, String)| Ok((expander.word(name)?, expander.word(value)?));
    pairs.iter().map(pair).collect()
}

fn shown_pairs(pairs: &[(String, String)]) -> String {
    pairs.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(" ")
}

fn expand_ports(words: &[String], expander: Expander) -> Result<Vec<String>> {
    let mut words = words.to_vec();
    let mut all = Vec::new();
    words.sort();
    for word in expander.words(&words)?.iter().flat_map(|word| word.split_whitespace()) {
        let ports = ports::parse(word)?;
        expander.budget.spend(ports.len() * ENTRY_BYTES)?;
        all.extend(ports);
    }
    Ok(all)
}
