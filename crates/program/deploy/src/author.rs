//! Who makes a release, and from which commit.

use std::path::Path;
use std::process::{Command, Stdio};

use nix::unistd::{User, gethostname, getuid};

/// The user and the machine. A manager puts the name of a swarm's user in its place.
pub(crate) fn name() -> String {
    let own = || User::from_uid(getuid()).ok().flatten().map(|user| user.name);
    let user = std::env::var("SUDO_USER").ok().or_else(own).unwrap_or_else(|| getuid().to_string());
    format!("{user:.32}@{:.64}", gethostname().unwrap_or_default().to_string_lossy())
}

/// The commit that is checked out, with `-dirty` if tracked files differ from it. Empty outside of a repository.
pub(crate) fn git_commit(directory: &Path) -> String {
    let output = Command::new("git")
        .args(["describe", "--always", "--dirty", "--abbrev=12", "--exclude=*"])
        .current_dir(directory)
        .stdin(Stdio::null())
        .output();
    let output = output.ok().filter(|output| output.status.success());
    output.map_or_default(|output| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
