//! The embedded container engine: containers, networks, volumes and plugins on one machine.
//!
//! [`Engine`] is the entry point for the API, the agent and the builder. Every container runs under its own shim process
//! (`swarm-shim`), so containers outlive the daemon, and a new daemon adopts those that still run. The engine uses the
//! types of the Docker Engine API (`bollard_stubs::models`), so that the API and the engine need no third set of names
//! between them. Images are in `swarm-image`, and kernel networking is in `swarm-network`.
//!
//! [`Engine`] has the operations on containers and plugins, one file each. The engine hands out `Networks`, `Volumes` and
//! the `ImageStore`, which know containers only through `NetworkUsers`, `MountedBy` and `ImageUsers`.
//!
//! | modules | what they do |
//! |---|---|
//! | `container` | creates, starts, serves and removes containers; its header lists the groups of operations |
//! | `network` | keeps the node's networks by name: definitions, subnets and options |
//! | `lessor` | gets addresses on overlay networks for containers that are not tasks; a task comes with its addresses |
//! | `needs` | keeps prunes away from the containers, images and volumes that live tasks need |
//! | `volume` | keeps local volumes and those of plugins. Plugins are called before mounts are planned or resolved. |
//! | `plugin` | finds plugins, and supervises the managed ones |
//! | `build` | gives the builder overlays of open directories |
//! | `api_socket` | keeps a socket of the API alive for the containers that mount it |
//! | `base_layer` | has the files that Docker adds to every container, such as `/.dockerenv` |
//! | `offline` | lets the crate `takeover` write records while no daemon runs |
//!
//! # Invariants
//!
//! - Only the kernel records that a container is paused.
//! - If a shim dies during a launch, this daemon or the next one ends what the shim had created.
//! - A copy (`docker cp`, `export`) reaches files through descriptors only, and holds no lock while it waits for its
//!   client.
//! - Mounting a volume holds only that volume's lock, since the volume's server may be away.
//! - A call to a plugin has a time limit, and holds no lock but those of its own volume and container.

mod api_socket;
mod base_layer;
mod blocking;
pub mod build;
mod config;
mod config_check;
mod container;
mod defaults;
mod engine;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
mod lessor;
mod needs;
pub mod network;
pub mod offline;
mod open;
pub mod plugin;
pub mod volume;

pub use api_socket::{ApiSocket, KeptSocket};
pub use blocking::aside;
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
pub use needs::{Need, TaskNeeds};
