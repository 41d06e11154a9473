//! The embedded container engine: containers, images, volumes and registries on one machine.
//!
//! [`Engine`] is the entry point: the API and the agent use it and nothing below it. Every container runs under its own
//! shim process ([`shim`]), so containers outlive the daemon, and a new daemon adopts those that still run. The engine
//! uses the types of the Docker Engine API (`bollard_stubs::models`), so that the API and the engine need no third set
//! of names between them. Kernel networking is in `swarm-network`.

mod api_socket;
mod apparmor;
mod base_layer;
pub mod build;
mod cdi;
mod cgroup;
mod config;
mod container;
mod defaults;
mod engine;
pub mod error;
pub mod events;
mod executable;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
pub mod image;
mod kernel;
mod log_driver;
pub mod network;
mod open;
pub mod plugin;
mod record_file;
pub mod registry;
mod rootfs;
mod seccomp;
mod selinux;
mod set_aside;
pub mod shim;
mod spec;
pub mod takeover;
mod transfer;
mod tree_removal;
pub mod volume;

pub use api_socket::{ApiSocket, KeptSocket};
pub use cgroup::LimitSupport;
pub use cgroup::realtime::Realtime;
pub use config::{EngineConfig, LogDefaults};
pub use container::ContainerId;
pub use container::attach::{Attachment, Output};
pub use container::attacher::AttachOptions;
pub use container::commit::CommitOptions;
pub use container::copy::Archive;
pub use container::exec::ExecStreams;
pub use container::health::monitor::Verdict;
pub use container::log_entry::{LogEntry, LogOptions, LogSource};
pub use container::memory_files::MemoryFile;
pub use container::prune::PruneReport;
pub use container::selection::ListOptions;
pub use container::stop::StopOptions;
pub use container::usage::Usage;
pub use container::wait::WaitCondition;
pub use defaults::ContainerDefaults;
pub use engine::Engine;
pub use error::{Error, ErrorClass, Result};
pub use kernel::check_kernel;
pub use log_driver::LOG_DRIVERS;
pub use swarm_syntax::parse_size;
pub use swarm_syntax::timestamp;
use swarm_syntax::{expressions, filter_keys as filters};
