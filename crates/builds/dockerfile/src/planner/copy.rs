//! Plans `COPY` and `ADD`.

use swarm_docker_values::digest::Digest;

use super::stage::StagePlanner;
use crate::command::CopyCommand;
use crate::error::{Error, Result, refuse};
use crate::file::Step;
use crate::graph::{Copy, CopySource, Download, Git, InlineFile, NodeId, Operation, Source};
use crate::text::without_credentials;
use crate::{Mode, Patterns, git, path};

/// The name of a download whose URL ends without one, as in BuildKit.
const UNNAMED: &str = "__unnamed__";
/// What the node of a source costs beside its title.
const NODE_BYTES: usize = 512;

impl StagePlanner<'_> {
    /// Adds the node, and returns its entry in the history.
    pub(super) fn copy(&mut self, written: &CopyCommand, step: &Step) -> Result<String> {
        let command = self.expanded(written)?;
        if command.checksum.is_some() && command.paths.len() != 1 {
            return refuse("checksum can't be specified for multiple sources");
        }
        Patterns::new(&command.exclude)?;
        let title = without_credentials(&self.plain_title(step));
        let mut sources = Vec::new();
        for path in &command.paths {
            self.inputs.budget.spend(NODE_BYTES)?;
            sources.push(self.copy_source(path, &command, &title, step)?);
        }
        for heredoc in &command.heredocs {
            self.inputs.budget.spend(NODE_BYTES)?;
            let content = heredoc.content();
            let content =
                if heredoc.expands { self.expander().heredoc(&content)? } else { content };
            let file = InlineFile { name: heredoc.name.clone(), content, mode: 0o644 };
            sources.push(literal(self.inline(file, step)?, &heredoc.name, false));
        }
        let copy = Copy {
            sources,
            destination: self.destination(&command.destination)?,
            owner: command.owner.clone(),
            mode: command.mode.as_deref().map(Mode::parse).transpose()?,
            exclude: command.exclude.clone(),
            keeps_parents: command.keeps_parents,
            // BuildKit ignores `--link` beside `--chmod`.
            is_linked: command.is_linked && command.mode.is_none(),
        };
        self.add_layer(Operation::Copy(self.state.node, Box::new(copy)), title, step);
        Ok(without_credentials(&history(&command)))
    }

    fn expanded(&self, written: &CopyCommand) -> Result<CopyCommand> {
        let expander = self.expander();
        let flag = |value: &Option<String>| {
            let value = value.as_deref().map(|value| expander.word(value)).transpose();
            value.map(|value| value.filter(|value| !value.is_empty()))
        };
        Ok(CopyCommand {
            paths: expander.words(&written.paths)?,
            destination: expander.word(&written.destination)?,
            owner: flag(&written.owner)?,
            mode: flag(&written.mode)?,
            checksum: flag(&written.checksum)?,
            ..written.clone()
        })
    }

    fn destination(&self, written: &str) -> Result<String> {
        let path = self.state.settings.absolute(written, self.inputs.budget)?;
        let is_directory = matches!(written.rsplit('/').next(), Some("" | "."));
        Ok(if is_directory && path != "/" { path + "/" } else { path })
    }

    fn copy_source(
        &mut self,
        path: &str,
        command: &CopyCommand,
        title: &str,
        step: &Step,
    ) -> Result<CopySource> {
        let Some(operation) = remote(path, command)? else {
            let node = self.source(command.from.as_deref(), step)?;
            let path = match path.split_once("/./").filter(|_| command.keeps_parents) {
                Some((above, kept)) => {
                    let above = path::absolute("/", above);
                    format!("{}/.{}", above.trim_end_matches('/'), path::absolute("/", kept))
                }
                None => path::absolute("/", path),
            };
            let unpacks = command.unpacks.unwrap_or(command.is_add);
            return Ok(CopySource { source: Source { node, path }, is_literal: false, unpacks });
        };
        let (name, unpacks) = match &operation {
            Operation::Download(download) => (download.name.clone(), command.unpacks == Some(true)),
            _ => (String::new(), false),
        };
        self.inputs.budget.spend(title.len())?;
        let node = self.graph.add(operation, &step.lines);
        self.graph.nodes[node.0].title = Some(title.to_owned());
        Ok(literal(node, &name, unpacks))
    }
}

fn literal(node: NodeId, name: &str, unpacks: bool) -> CopySource {
    CopySource { source: Source { node, path: format!("/{name}") }, is_literal: true, unpacks }
}

/// The operation that fetches a source; none for a path.
fn remote(source: &str, command: &CopyCommand) -> Result<Option<Operation>> {
    // Only a context may be `github.com/…`. Here it is a directory, as Go projects have them.
    let git = if source.starts_with("github.com/") { None } else { Git::read(source)? };
    let address = source.strip_prefix("http://").or(source.strip_prefix("https://"));
    match (git, address) {
        (Some(_), _) if !command.is_add => refuse("source can't be a git ref for COPY"),
        (_, Some(_)) if !command.is_add => refuse("source can't be a URL for COPY"),
        (Some(mut git), _) => {
            if git.keeps_git_directory && command.keeps_git_directory == Some(false) {
                return refuse("inconsistent keep-git-dir configuration");
            }
            git.keeps_git_directory |= command.keeps_git_directory == Some(true);
            if let Some(checksum) = &command.checksum {
                git.set("checksum", checksum)?;
            }
            Ok(Some(Operation::Git(git)))
        }
        (None, Some(address)) => {
            let checksum = command.checksum.clone();
            checksum.as_deref().map(Digest::parse).transpose().map_err(Error::new)?;
            Ok(Some(Operation::Download(Download {
                url: source.to_owned(),
                name: file_name(address),
                checksum,
            })))
        }
        (None, None) if command.checksum.is_some() => {
            refuse("checksum requires HTTP(S) or Git sources")
        }
        (None, None) => Ok(None),
    }
}

/// The last component of a URL that comes without its scheme.
fn file_name(address: &str) -> String {
    let address = address.split(['?', '#']).next().unwrap_or_default();
    let path = git::decode(address.split_once('/').map_or("", |(_, path)| path));
    Some(path::name(&path)).filter(|name| path::is_name(name)).unwrap_or(UNNAMED).to_owned()
}

fn history(command: &CopyCommand) -> String {
    let mut words = vec![if command.is_add { "ADD" } else { "COPY" }.to_owned()];
    words.extend(command.keeps_parents.then(|| "--parents".to_owned()));
    words.extend(command.owner.iter().map(|owner| format!("--chown={owner}")));
    words.extend(command.mode.iter().map(|mode| format!("--chmod={mode}")));
    words.extend(command.paths.iter().cloned());
    words.extend(command.heredocs.iter().map(|heredoc| format!("<<{}", heredoc.name)));
    words.push(command.destination.clone());
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_download_is_one_component() {
        assert_eq!(file_name("host/..%2F..%2Fmarker"), "marker");
        for address in ["host/a/..", "host/%2E%2E", "host/"] {
            assert_eq!(file_name(address), UNNAMED, "{address}");
        }
    }
}
