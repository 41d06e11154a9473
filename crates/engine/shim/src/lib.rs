//! The shim: one small process per container, which remains the container's parent.
//!
//! The spawner forks a shim for each container, which `ps` shows as `swarm shim run <bundle>`. The shim creates and
//! starts the container, writes a one-line reply to its standard output, and then becomes the monitor. The monitor
//! copies the container's output to its json-file log, serves a unix socket (kill, status, attach, exit), reaps
//! children, and leaves an exit record on disk. It does not depend on a daemon: it has its own session, cgroups and
//! socket. So a daemon may die at any time, and the next one finds the same container under the same PID.
//!
//! `swarm shim exec` does the same for another process in a running container. `swarm shim probe` is a process for one run
//! of a health check. `swarm shim proxy` is a process for a container with published ports, which it serves on IPv6 for as
//! long as the container runs. `swarm shim dns` is the node's DNS server, `swarm shim wireguard` its end of
//! encrypted networks, and `swarm shim relay` serves its ingress ports on IPv6.
//!
//! `swarm shim logger` sends the output of a container to the receiver of its log driver, and `swarm shim compress`
//! compresses a rotated log file. `swarm shim thaw` limits the pause of a backup. `swarm shim fence` freezes the
//! containers on a volume whose lease has ended.
//!
//! Nothing here uses tokio, and only the logger starts a thread, since the other processes fork.
//!
//! The executable calls [`main`]. Shims run from a [`ReadOnlyExecutable`]. A daemon writes a [`ShimConfig`] or an
//! [`ExecCommand`] into a bundle, sends a [`ShimRequest`], and gets a [`LaunchReply`] and later an [`ExitRecord`].

mod applets;
mod attached;
mod attributes;
mod bundle;
mod create;
mod descriptors;
mod entry;
mod exec;
mod executable;
mod executor;
mod external_runtime;
mod failure;
mod fence;
mod init;
mod json_log;
mod keeper;
mod keyring;
mod labels;
mod launch;
pub mod leases;
mod line_splitter;
mod log_compression;
mod log_feed;
mod logger;
mod monitor;
mod probe;
mod process;
mod proxy;
mod sidecar;
mod spawner;
mod streams;
mod sys;
mod terminal;
mod termination;
mod thaw;
mod working_dir;

pub use applets::main;
pub use bundle::{
    CONFIG_FILE, EXEC_DIRECTORY, EXEC_FILE, ExecCommand, ExitRecord, LOGGER_FAILURE_FILE,
    LaunchReply, SECCOMP_FILE, SHIM_LOG_FILE, SOCKET_FILE, ShimConfig, StopSettings,
};
pub use entry::check_pid;
pub use executable::{HostFile, ReadOnlyExecutable};
pub use proxy::send_sockets;
pub use spawner::ShimRequest;
pub use sys::{receive_file, send_file};
