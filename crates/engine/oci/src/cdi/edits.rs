//! What CDI devices add to a container: device nodes, mounts, environment variables, groups and hooks.

use oci_spec::runtime::{Hook, LinuxDeviceType, Spec};
use swarm_base::error::{Error, Result};

use super::file::{self, ContainerEdits, DeviceNode};
use crate::hooks::Stage;
use crate::spec::devices::{self, ResolvedDevice};
use crate::spec::mounts::{MountSource, ResolvedMount};

/// The edits of all devices of a container.
#[derive(Debug, Default)]
pub struct Edits {
    /// The device nodes to create.
    pub devices: Vec<ResolvedDevice>,
    /// The environment variables to add.
    pub env: Vec<String>,
    /// The groups that the process joins.
    pub groups: Vec<u32>,
    mounts: Vec<file::Mount>,
    hooks: Vec<file::Hook>,
}

impl Edits {
    /// Adds edits. Later ones replace earlier ones at the same path.
    pub(super) fn add(&mut self, edits: &ContainerEdits) -> Result<()> {
        for node in edits.device_nodes.iter().flatten() {
            self.devices.retain(|other| other.destination != node.path);
            self.devices.push(device(node)?);
        }

        for mount in edits.mounts.iter().flatten() {
            let kind = mount.kind.as_deref().unwrap_or_default();
            if !["", "bind", "none", "tmpfs"].contains(&kind) || !mount.container_path.is_absolute()
            {
                return Err(failed(format!(
                    "cannot mount {kind} at {}",
                    mount.container_path.display()
                )));
            }
            self.mounts.retain(|other| other.container_path != mount.container_path);
            self.mounts.push(mount.clone());
        }

        for hook in edits.hooks.iter().flatten() {
            if !self.hooks.contains(hook) {
                self.hooks.push(hook.clone());
            }
        }
        self.env.extend(edits.env.iter().flatten().cloned());
        self.groups.extend(edits.additional_gids.iter().flatten().filter(|gid| **gid != 0));
        Ok(())
    }

    /// The mounts to add.
    pub fn mounts(&self) -> impl Iterator<Item = ResolvedMount> {
        self.mounts.iter().map(|mount| {
            let options = mount.options.clone().unwrap_or_default();
            let has = |option: &str| options.iter().any(|own| own == option);
            let propagation = ["private", "rshared", "shared", "rslave", "slave"]
                .into_iter()
                .find(|own| has(own));
            ResolvedMount {
                destination: mount.container_path.clone(),
                read_only: has("ro"),
                read_only_below: has("rro"),
                propagation: propagation.unwrap_or("rprivate").to_owned(),
                recursive: has("rbind"),
                source: match mount.kind.as_deref() {
                    Some("tmpfs") => MountSource::Tmpfs(options.clone()),
                    _ => MountSource::Path(mount.host_path.clone()),
                },
            }
        })
    }

    /// Adds what a specification's input has no place for: the hooks, and restrictions of the mounts.
    pub fn apply(&self, spec: &mut Spec) {
        for entry in spec.mounts_mut().iter_mut().flatten() {
            let own =
                self.mounts.iter().find(|mount| entry.source().as_ref() == Some(&mount.host_path));
            let given = own.and_then(|mount| mount.options.clone()).into_iter().flatten();
            let flags =
                given.filter(|option| ["nosuid", "nodev", "noexec"].contains(&option.as_str()));
            let options = entry.options().clone().into_iter().flatten().chain(flags).collect();
            entry.set_options(Some(options));
        }
        if self.hooks.is_empty() {
            return;
        }
        let of = |stage| {
            let hooks = self.hooks.iter().filter(|hook| hook.hook_name == stage);
            Some(hooks.map(hook).collect::<Vec<_>>()).filter(|hooks| !hooks.is_empty())
        };
        spec.hooks_mut()
            .get_or_insert_default()
            .set_create_runtime(of(Stage::CreateRuntime))
            .set_create_container(of(Stage::CreateContainer))
            .set_start_container(of(Stage::StartContainer))
            .set_poststart(of(Stage::Poststart))
            .set_poststop(of(Stage::Poststop));
    }
}

fn hook(given: &file::Hook) -> Hook {
    let mut hook = Hook::default();
    hook.set_path(given.path.clone()).set_args(given.args.clone()).set_env(given.env.clone());
    hook.set_timeout(given.timeout.map(i64::from));
    hook
}

/// Completes a node with what the host's node says.
fn device(node: &DeviceNode) -> Result<ResolvedDevice> {
    let access = node.permissions.as_deref().filter(|text| !text.is_empty()).unwrap_or("rwm");
    if !devices::is_access(access) || !node.path.is_absolute() {
        return Err(failed(format!(
            "invalid device node {} with permissions {access:?}",
            node.path.display()
        )));
    }

    let source =
        node.host_path.as_ref().filter(|path| !path.as_os_str().is_empty()).unwrap_or(&node.path);
    let kind = match node.kind.as_deref() {
        Some("c" | "u") => Some(LinuxDeviceType::C),
        Some("b") => Some(LinuxDeviceType::B),
        _ => None,
    };
    // If the file gives the type and the major number, the node need not exist on the host.
    let described =
        kind.zip(node.major.filter(|major| *major != 0)).map(|(kind, major)| ResolvedDevice {
            destination: node.path.clone(),
            kind,
            major: major.into(),
            minor: node.minor.unwrap_or(0).into(),
            mode: 0o666,
            uid: 0,
            gid: 0,
            access: access.to_owned(),
        });
    let found = described.or_else(|| devices::node(source, &node.path, access));
    let found =
        found.ok_or_else(|| failed(format!("{} is not a device node", source.display())))?;

    Ok(ResolvedDevice {
        mode: node.file_mode.map_or(found.mode, |mode| mode & 0o777),
        uid: node.uid.unwrap_or(found.uid),
        gid: node.gid.unwrap_or(found.gid),
        ..found
    })
}

fn failed(why: String) -> Error {
    Error::system(format!("CDI device injection failed: {why}"))
}
