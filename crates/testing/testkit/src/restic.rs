//! An image with this machine's restic and ssh, for a swarm's repository of backups.

use std::path::PathBuf;

use crate::docker::Engine;
use crate::optional_tool;

/// The image, which stands in for the official one.
pub struct Restic;

impl Restic {
    /// It names a registry on loopback, so no engine asks a public one for it.
    pub const IMAGE: &str = "127.0.0.1:5000/restic:latest";

    /// Whether restic and rclone are installed.
    #[must_use]
    pub fn require_tools() -> bool {
        optional_tool(find("restic").and(find("rclone")).is_some(), "needs restic and rclone")
    }

    /// Loads the image into a daemon.
    pub fn load_into(daemon: &impl Engine) {
        let programs = ["restic", "ssh"].map(|name| find(name).expect("restic and ssh"));
        let image = crate::image::build(Self::IMAGE, &[&programs[0], &programs[1]]);
        let path = daemon.host().directory().join("restic.tar");
        std::fs::write(&path, image.expect("an image with restic")).expect("a file");
        daemon.docker(&["load", "--input", &path.to_string_lossy()]).ok();
        std::fs::remove_file(path).expect("the file is removed");
    }
}

fn find(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|it| it.join(program)).find(|it| it.is_file())
}
