//! Plans `RUN`.

use super::arguments;
use super::stage::StagePlanner;
use crate::command::{CommandLine, RunCommand};
use crate::error::Result;
use crate::expand::Expander;
use crate::file::Step;
use crate::graph::{InlineFile, Mount, Operation, Run, Source};
use crate::statement::{Heredoc, shell_words, with_heredocs};

/// Where a heredoc with `#!` is mounted, as in BuildKit.
const SCRIPT_DIRECTORY: &str = "/dev/pipes";

impl StagePlanner<'_> {
    /// Adds the node, and returns its entry in the history.
    pub(super) fn run(&mut self, command: &RunCommand, step: &Step) -> Result<String> {
        let mut mounts = Vec::new();
        let mut text = step.text.clone();
        let line = match (&command.line, &command.heredocs[..]) {
            (CommandLine::Shell(line), [heredoc]) if shell_words(line).len() == 1 => {
                text += &format!(" ({})", summary(&heredoc.body));
                CommandLine::Shell(self.script(heredoc, &mut mounts, step)?)
            }
            (CommandLine::Shell(line), heredocs) => {
                CommandLine::Shell(with_heredocs(line, heredocs))
            }
            (exec, _) => exec.clone(),
        };
        for fields in &command.mounts {
            mounts.push(self.mount(fields, &mounts, step)?);
        }
        let settings = &self.state.settings;
        let budget = self.inputs.budget;
        let run = Run {
            arguments: settings.arguments(&line, budget)?,
            environment: settings.visible.entries().to_vec(),
            proxies: arguments::proxies(self.inputs.options, &settings.visible),
            directory: settings.absolute(".", budget)?,
            user: settings.text("User").to_owned(),
            mounts,
            network: command.network,
            is_insecure: command.is_insecure,
            devices: command.devices.clone(),
        };
        let proxy_bytes: usize = run.proxies.iter().map(String::len).sum();
        let variable_bytes = settings.visible.bytes() + self.state.arguments_bytes();
        budget.spend(variable_bytes + proxy_bytes + run.user.len())?;
        let history = format!("RUN {}{}", self.shown_arguments(), run.arguments.join(" "));
        let text = self.masked(&text, &run.mounts);
        let title = self.title(&text, step);
        self.add_layer(Operation::Run(self.state.node, Box::new(run)), title, step);
        Ok(history)
    }

    /// The shell command that runs a heredoc which stands alone.
    fn script(
        &mut self,
        heredoc: &Heredoc,
        mounts: &mut Vec<Mount>,
        step: &Step,
    ) -> Result<String> {
        let content = heredoc.content();
        if !content.starts_with("#!") {
            return Ok(content);
        }
        let node =
            self.inline(InlineFile { name: heredoc.name.clone(), content, mode: 0o755 }, step)?;
        let source = Source { node, path: "/".to_owned() };
        mounts.push(Mount::Bind {
            target: SCRIPT_DIRECTORY.to_owned(),
            source,
            is_writable: false,
        });
        Ok(format!("{SCRIPT_DIRECTORY}/{}", heredoc.name))
    }

    /// The build arguments as the history shows them: `|2 A=1 B=2 `.
    fn shown_arguments(&self) -> String {
        let mut names: Vec<_> = self.state.arguments.iter().collect();
        if names.is_empty() {
            return String::new();
        }
        names.sort_by_key(|(_, position)| **position);
        let visible = &self.state.settings.visible;
        let pairs =
            names.iter().map(|(name, _)| format!("{name}={} ", visible.get(name).unwrap_or("")));
        format!("|{} {}", names.len(), pairs.collect::<String>())
    }

    /// Expands a title, with stars for the variables that hold secrets.
    fn masked(&self, text: &str, mounts: &[Mount]) -> String {
        let mut variables = self.state.settings.visible.clone();
        for mount in mounts {
            if let Mount::Secret { variable: Some(name), .. } = mount {
                variables.set(name, "****");
            }
        }
        Expander { variables: &variables, ..self.expander() }.command_title(text)
    }
}

fn summary(script: &str) -> String {
    let script = script.trim();
    script.split_once('\n').map_or_else(|| script.to_owned(), |(first, _)| format!("{first}..."))
}
