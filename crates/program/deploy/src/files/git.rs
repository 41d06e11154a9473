//! Asks git which files belong to a project, and which it ignores.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{Seek as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use tempfile::TempDir;

/// All paths are relative to the project's directory.
pub(super) struct Git {
    directory: PathBuf,
    /// A project without a repository, such as an unpacked archive, may still have a `.gitignore`.
    stand_in: Option<TempDir>,
}

impl Git {
    pub(super) fn open(directory: &Path) -> Self {
        let mut git = Self { directory: directory.to_owned(), stand_in: None };
        // A repository that has nothing of the project, such as one for a home directory, says nothing about it.
        if git.tracked(".").is_empty() {
            git.stand_in = tempfile::tempdir().ok();
            git.run(&["init", "--quiet"], Stdio::null());
        }
        git
    }

    pub(super) fn is_repository(&self) -> bool {
        self.stand_in.is_none()
    }

    /// Whether the project has rules for git, and git can't be run.
    pub(super) fn is_missing(&self) -> bool {
        let is_needed = self.directory.join(".gitignore").exists()
            || self.directory.ancestors().any(|ancestor| ancestor.join(".git").exists());
        !self.is_repository() && is_needed && self.run(&["--version"], Stdio::null()).is_empty()
    }

    /// The tracked paths below this one. A submodule that is not checked out counts as one path.
    pub(super) fn tracked(&self, path: &str) -> BTreeSet<String> {
        self.run(
            &["--literal-pathspecs", "ls-files", "-z", "--recurse-submodules", "--", path],
            Stdio::null(),
        )
    }

    /// Those of these untracked paths that git ignores.
    pub(super) fn ignored<'a>(&self, paths: impl Iterator<Item = &'a String>) -> BTreeSet<String> {
        let list: String = paths.map(|path| format!("./{path}\0")).collect();
        let input = || -> std::io::Result<File> {
            let mut file = tempfile::tempfile()?;
            file.write_all(list.as_bytes())?;
            file.rewind().map(|()| file)
        };
        let Some(Ok(input)) = (!list.is_empty()).then(input) else { return BTreeSet::new() };
        let found = self.run(&["check-ignore", "--no-index", "-z", "--stdin"], input.into());
        found.iter().map(|path| path.trim_prefix("./").to_owned()).collect()
    }

    /// The paths that git prints; none if git is missing or fails.
    fn run(&self, arguments: &[&str], input: Stdio) -> BTreeSet<String> {
        let mut command = Command::new("git");
        if let Some(repository) = &self.stand_in {
            command.env("GIT_DIR", repository.path()).env("GIT_WORK_TREE", &self.directory);
        }
        let output = command.args(arguments).current_dir(&self.directory).stdin(input).output();
        let printed = output.map_or_default(|output| output.stdout);
        String::from_utf8_lossy(&printed).split_terminator('\0').map(str::to_owned).collect()
    }
}
