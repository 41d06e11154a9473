//! The kernel's network settings, in the namespace of the calling thread.

use std::fs;
use std::path::Path;

use crate::{Error, Result};

const ROOT: &str = "/proc/sys/net";

/// Changes a setting such as `ipv4/ip_forward`. If it has the value already, it need not be writable.
pub fn set(name: &str, value: &str) -> Result<()> {
    if has(name, value) {
        return Ok(());
    }
    let path = Path::new(ROOT).join(name);
    fs::write(&path, value).map_err(|source| Error::Setting { path, source })
}

/// Like [`set`], but does nothing if the kernel lacks the setting, as a kernel without IPv6 does.
pub fn set_if_present(name: &str, value: &str) -> Result<()> {
    if exists(name) { set(name, value) } else { Ok(()) }
}

/// Whether a setting has this value.
pub fn has(name: &str, value: &str) -> bool {
    fs::read_to_string(Path::new(ROOT).join(name)).is_ok_and(|present| present.trim() == value)
}

/// Whether the kernel has a setting.
pub fn exists(name: &str) -> bool {
    Path::new(ROOT).join(name).exists()
}
