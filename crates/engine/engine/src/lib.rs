//! The embedded container engine: containers, networks, volumes and plugins on one machine.
//!
//! [`Engine`] is the entry point for the API, the agent and the builder. Every container runs under its own shim process
//! (`swarm-shim`), so containers outlive the daemon, and a new daemon adopts those that still run. The engine uses the
//! types of the Docker Engine API (`bollard_stubs::models`), so that the API and the engine need no third set of names
//! between them. Images are in `swarm-image`, and kernel networking is in `swarm-network`.

mod api_socket;
mod base_layer;
pub mod build;
mod config;
mod config_check;
mod container;
mod defaults;
mod engine;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
mod lessor;
pub mod network;
pub mod offline;
mod open;
pub mod plugin;
pub mod volume;

pub use api_socket::{ApiSocket, KeptSocket};
pub use config::{EngineConfig, LogDefaults};
pub use container::ContainerId;
pub use container::attach::{Attachment, Output};
pub use container::attacher::AttachOptions;
pub use container::commit::CommitOptions;
pub use container::exec::ExecStreams;
pub use container::health::monitor::Verdict;
pub use container::health::probe::ProbeError;
pub use container::lifecycle::prune::PruneReport;
pub use container::lifecycle::stop::StopOptions;
pub use container::lifecycle::wait::WaitCondition;
pub use container::logs::log_entry::{LogEntry, LogOptions, LogSource};
pub use container::mounts::memory_files::MemoryFile;
pub use container::status::selection::ListOptions;
pub use container::status::usage::Usage;
pub use defaults::ContainerDefaults;
pub use engine::Engine;
pub use lessor::{Lease, LeaseRequest, Lessor};
