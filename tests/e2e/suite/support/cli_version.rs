//! What depends on the version of the `docker` command.

use std::process::Command;

/// Zero if there is no such command.
pub(crate) fn major() -> u32 {
    let said = Command::new("docker").arg("--version").output().map(|it| it.stdout);
    let said = String::from_utf8(said.unwrap_or_default()).unwrap_or_default();
    let version = said.strip_prefix("Docker version ").and_then(|rest| rest.split_once('.'));
    version.and_then(|(major, _)| major.parse().ok()).unwrap_or_default()
}

/// Whether `service update --image` asks for the image that a name stands for. Version 29 does not (docker/cli#7302).
pub(crate) fn looks_up_images() -> bool {
    major() < 29
}

/// The command that the guide gives for rolling out an image.
pub(crate) fn roll_out(service: &str, image: &str) -> String {
    let force = if looks_up_images() { "" } else { "--force" };
    format!("service update --detach {force} --image {image} {service}")
}
