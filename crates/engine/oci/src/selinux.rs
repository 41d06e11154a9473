//! SELinux labels of containers, in the policy `container-selinux`. Mirrors opencontainers/selinux.
//!
//! All containers have the same types. A pair of categories that no other container has keeps them apart.

use std::path::{Path, PathBuf};
use std::{fs, io};

use oci_spec::runtime::Spec;
use rustix::fs::{XattrFlags, lgetxattr, lsetxattr};
use serde::{Deserialize, Serialize};
use swarm_base::error::{Error, Result, io as io_error};

/// The extended attribute that holds the label of a file.
pub const ATTRIBUTE: &str = "security.selinux";
/// The number of categories in the policy.
const CATEGORIES: u16 = 1024;
/// The host would stop working if these had the label of a container.
const SYSTEM_PATHS: &str = "/ /bin /boot /dev /etc /etc/passwd /etc/pki /etc/shadow /home /lib /lib64 /media /opt /proc /root \
                            /run /sbin /srv /sys /tmp /usr /var /var/lib /var/log";

/// The labels of one container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Labels {
    /// The label of the container's processes.
    pub process: String,
    /// The label of its files.
    pub mount: String,
}

/// A random level with two categories.
pub fn random_level() -> String {
    let low = rand::random_range(0..CATEGORIES - 1);
    format!("s0:c{low},c{}", rand::random_range(low + 1..CATEGORIES))
}

impl Labels {
    /// The labels for the values of `--security-opt label=…`; `None` for `disable`.
    pub fn new(options: &[String], level: &str) -> Result<Option<Self>> {
        let mut user = "system_u";
        let mut role = "system_r";
        let mut level = level;
        let mut process_type = "container_t";
        let mut file_type = "container_file_t";
        for option in options {
            // The label becomes a part of the options of mounts.
            let is_plain = option.chars().all(|c| c.is_ascii_alphanumeric() || "_.,:-".contains(c));
            match option.split_once(':').filter(|(_, value)| is_plain && !value.is_empty()) {
                None if option == "disable" => return Ok(None),
                Some(("user", value)) => user = value,
                Some(("role", value)) => role = value,
                Some(("type", value)) => process_type = value,
                Some(("filetype", value)) => file_type = value,
                Some(("level", value)) => level = value,
                _ => {
                    return Err(Error::invalid(format!(
                        "bad label option {option:?}, valid options 'disable' or 'user, role, level, type, filetype' followed by ':' and a value"
                    )));
                }
            }
        }
        Ok(Some(Self {
            process: format!("{user}:{role}:{process_type}:{level}"),
            mount: format!("{user}:object_r:{file_type}:{level}"),
        }))
    }

    /// What is appended to the options of a mount.
    pub fn mount_option(&self) -> String {
        format!(",context=\"{}\"", self.mount)
    }

    /// Sets the process's label in a specification.
    pub fn label_process(&self, spec: &mut Spec) {
        if let Some(process) = spec.process_mut() {
            process.set_selinux_label(Some(self.process.clone()));
        }
    }

    /// Leaves it to the runtime which mounts get the label.
    pub fn label_all_mounts(&self, spec: &mut Spec) {
        if let Some(linux) = spec.linux_mut() {
            linux.set_mount_label(Some(self.mount.clone()));
        }
    }

    /// Lets this container use everything at and below `path`; with `is_shared`, all containers.
    pub fn relabel(&self, path: &Path, is_shared: bool) -> Result<()> {
        let failed = || io_error(format!("relabeling {}", path.display()));
        let path = path.canonicalize().map_err(failed())?;
        if is_spared(&path, spared_paths()) {
            return Err(Error::invalid(format!(
                "SELinux relabeling of {} is not allowed",
                path.display()
            )));
        }
        let without_level: Vec<_> = self.mount.split(':').take(3).collect();
        let label =
            if is_shared { format!("{}:s0", without_level.join(":")) } else { self.mount.clone() };
        match relabel_tree(&path, &label) {
            // File systems such as NFS have no labels.
            Err(error) if error.raw_os_error() == Some(libc::EOPNOTSUPP) => Ok(()),
            other => other.map_err(failed()),
        }
    }
}

/// The system's paths, and the homes of the daemon and of the user who has started it with sudo.
fn spared_paths() -> impl Iterator<Item = PathBuf> {
    let sudo_user = std::env::var("SUDO_USER").ok();
    let sudo_user = sudo_user.and_then(|name| nix::unistd::User::from_name(&name).ok()?);
    let homes = std::env::var_os("HOME")
        .map(PathBuf::from)
        .into_iter()
        .chain(sudo_user.map(|user| user.dir));
    SYSTEM_PATHS.split_whitespace().map(PathBuf::from).chain(homes)
}

/// Whether one of `spared` leads to the canonical `path`. Most systems have links among them, such as `/bin`.
fn is_spared(path: &Path, spared: impl IntoIterator<Item = PathBuf>) -> bool {
    spared.into_iter().any(|spared| spared.canonicalize().is_ok_and(|target| target == path))
}

/// Looks at every file, as Docker does. Under some policies, a new file gets the categories of the container that creates
/// it, and the next container could not read it.
fn relabel_tree(top: &Path, label: &str) -> io::Result<()> {
    let mut left = vec![top.to_owned()];
    while let Some(path) = left.pop() {
        match relabel_file(&path, label).and_then(|()| add_entries(&path, &mut left)) {
            // Another container may remove files meanwhile.
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

fn relabel_file(path: &Path, label: &str) -> io::Result<()> {
    let mut present = [0_u8; 256];
    let length = lgetxattr(path, ATTRIBUTE, &mut present[..]).unwrap_or(0);
    if present[..length].split(|byte| *byte == 0).next() != Some(label.as_bytes()) {
        lsetxattr(path, ATTRIBUTE, label.as_bytes(), XattrFlags::empty())?;
    }
    Ok(())
}

/// Adds the entries of `path` to the list if it is a directory.
fn add_entries(path: &Path, list: &mut Vec<PathBuf>) -> io::Result<()> {
    if path.symlink_metadata()?.is_dir() {
        for entry in fs::read_dir(path)? {
            list.push(entry?.path());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(options: &[&str]) -> Result<Option<Labels>> {
        Labels::new(
            &options.iter().map(|option| (*option).to_owned()).collect::<Vec<_>>(),
            "s0:c1,c2",
        )
    }

    #[test]
    fn the_specification_gets_the_labels() {
        for (options, process, mount) in [
            (
                &[][..],
                "system_u:system_r:container_t:s0:c1,c2",
                "system_u:object_r:container_file_t:s0:c1,c2",
            ),
            (
                &["type:a_t", "level:s0:c5", "user:u", "filetype:f_t"],
                "u:system_r:a_t:s0:c5",
                "u:object_r:f_t:s0:c5",
            ),
        ] {
            let mut spec = Spec::default();
            let labels = labels(options).expect("valid").expect("labels");
            labels.label_process(&mut spec);
            labels.label_all_mounts(&mut spec);
            let spec = serde_json::to_value(spec).expect("JSON");
            assert_eq!(spec["process"]["selinuxLabel"], process);
            assert_eq!(spec["linux"]["mountLabel"], mount);
        }
    }

    #[test]
    fn the_systems_paths_are_spared_behind_links_too() {
        let is_refused = |path: &str| {
            is_spared(&Path::new(path).canonicalize().expect("a path"), spared_paths())
        };
        for path in ["/etc/passwd", "/etc/../etc/", "/bin", "/lib"] {
            assert!(is_refused(path), "{path}");
        }
        assert!(!is_refused(env!("CARGO_MANIFEST_DIR")));
    }

    #[test]
    fn refuses_wrong_options() {
        assert_eq!(labels(&["type:a_t", "disable"]).expect("valid"), None);
        for wrong in ["nope", "nope:x", "type:", "level:s0\",suid"] {
            assert!(labels(&[wrong]).is_err(), "{wrong}");
        }
    }
}
