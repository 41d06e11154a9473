//! The syntax of `COPY` and `ADD`.

use super::Flags;
use crate::error::{Result, refuse};
use crate::statement::{Heredoc, shell_words};
use crate::words;

/// `COPY` or `ADD`, as written.
#[derive(Debug, Clone, Default)]
pub(crate) struct CopyCommand {
    pub(crate) is_add: bool,
    pub(crate) paths: Vec<String>,
    pub(crate) heredocs: Vec<Heredoc>,
    pub(crate) destination: String,
    pub(crate) from: Option<String>,
    pub(crate) owner: Option<String>,
    pub(crate) mode: Option<String>,
    pub(crate) checksum: Option<String>,
    pub(crate) exclude: Vec<String>,
    pub(crate) is_linked: bool,
    pub(crate) keeps_parents: bool,
    pub(crate) keeps_git_directory: Option<bool>,
    pub(crate) unpacks: Option<bool>,
}

impl CopyCommand {
    pub(super) fn parse(
        keyword: &str,
        flags: &mut Flags,
        rest: &str,
        heredocs: &[Heredoc],
    ) -> Result<Self> {
        let mut paths = if heredocs.is_empty() { words::list(rest)? } else { shell_words(rest) };
        let Some(destination) = paths.pop().filter(|_| !paths.is_empty()) else {
            return refuse(format!(
                "{keyword} requires at least two arguments, but only one was provided. \
                 Destination could not be determined"
            ));
        };
        if Heredoc::opened_by(&destination).is_some() {
            return refuse(format!("{keyword} cannot accept a heredoc as a destination"));
        }
        paths.retain(|path| heredocs.is_empty() || Heredoc::opened_by(path).is_none());
        let mut copy = Self {
            is_add: keyword == "ADD",
            paths,
            heredocs: heredocs.to_vec(),
            destination,
            owner: flags.text("chown")?,
            mode: flags.text("chmod")?,
            exclude: flags.texts("exclude")?,
            is_linked: flags.boolean("link")? == Some(true),
            ..Self::default()
        };
        if copy.is_add {
            copy.checksum = flags.text("checksum")?;
            copy.keeps_git_directory = flags.boolean("keep-git-dir")?;
            copy.unpacks = flags.boolean("unpack")?;
        } else {
            // Heredocs alone need no other stage.
            copy.from = flags.text("from")?.filter(|_| !copy.paths.is_empty());
            copy.keeps_parents = flags.boolean("parents")? == Some(true);
        }
        Ok(copy)
    }
}
