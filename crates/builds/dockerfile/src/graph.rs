//! The steps of a build, as a graph. Each node yields a file system.
//!
//! All variables are expanded and all paths are absolute. The serialized form of an operation is part of its cache key.

use std::ops::RangeInclusive;

use serde::Serialize;

use crate::Mode;

/// The lines of an instruction in the Dockerfile, counted from 1.
pub type Lines = RangeInclusive<usize>;

/// The index of a node. A node refers to earlier ones only.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(pub usize);

/// A step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    /// What it does.
    pub operation: Operation,
    /// Its title in the progress output, such as `[build 2/4] RUN make`. Steps without one are not shown.
    pub title: Option<String>,
    /// Its instruction.
    pub lines: Option<Lines>,
    /// It runs even if the cache has its result.
    pub ignores_cache: bool,
}

/// What a step does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Operation {
    /// An empty file system.
    Scratch,
    /// An image or a named context.
    Base(Base),
    /// The main context of the build.
    Context,
    /// A file from a URL, alone in a file system.
    Download(Download),
    /// A checkout of a Git repository.
    Git(Git),
    /// Files from the Dockerfile itself, such as the script of a `RUN` with a heredoc.
    Files(Vec<InlineFile>),
    /// `RUN` on top of a node.
    Run(NodeId, Box<Run>),
    /// `COPY` or `ADD` on top of a node.
    Copy(NodeId, Box<Copy>),
    /// `WORKDIR` on top of a node: creates the directory and its missing parents.
    Directory(NodeId, Directory),
}

/// A file system with an image config that comes from outside the Dockerfile.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Base {
    /// An image.
    Image {
        /// Its name or ID, as written.
        name: String,
        /// The value of `FROM --platform`; else the build's platform applies.
        platform: Option<String>,
    },
    /// One of [`Options::contexts`](crate::Options::contexts), by its name there.
    Context(String),
}

/// The source of `ADD URL`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Download {
    /// The URL, with HTTP or HTTPS.
    pub url: String,
    /// The file's name: one component of a path.
    pub name: String,
    /// The digest that the file must have, as `sha256:HEX`.
    pub checksum: Option<String>,
}

/// The source of `ADD REPOSITORY`, or a context.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Git {
    /// The repository, as `git fetch` takes it.
    pub remote: String,
    /// A branch, a tag or a commit; empty for the default branch.
    pub reference: String,
    /// The directory of the checkout that is the result; empty for all of it.
    #[serde(rename = "folder")]
    pub directory: String,
    /// Whether `.git` stays.
    #[serde(rename = "keeps_git_folder")]
    pub keeps_git_directory: bool,
    /// Whether submodules are left out.
    pub skips_submodules: bool,
    /// The commit that the reference must lead to, or a prefix of it.
    pub checksum: Option<String>,
}

/// A file in the root of [`Operation::Files`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct InlineFile {
    /// One component of a path.
    pub name: String,
    /// Its content.
    pub content: String,
    /// Its permissions.
    pub mode: u32,
}

/// A command to run.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Run {
    /// The program and its arguments.
    pub arguments: Vec<String>,
    /// `NAME=VALUE` of `ENV` and `ARG`, with `PATH`.
    pub environment: Vec<String>,
    /// The proxy variables that no `ARG` declares. They don't affect the cache.
    #[serde(skip)]
    pub proxies: Vec<String>,
    /// The working directory.
    pub directory: String,
    /// `USER[:GROUP]`; empty for root.
    pub user: String,
    /// The values of `--mount`.
    pub mounts: Vec<Mount>,
    /// The value of `--network`.
    pub network: Network,
    /// `--security=insecure`.
    pub is_insecure: bool,
    /// The CDI devices of `--device`, each with whether it is required.
    pub devices: Vec<(String, bool)>,
}

/// The network of a command.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub enum Network {
    /// That of the whole build.
    #[default]
    Default,
    /// Loopback only.
    None,
    /// The host's.
    Host,
}

/// Something that a command sees but that is no part of its result.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub enum Mount {
    /// Files of another node. What the command writes there is discarded.
    Bind {
        /// Where the command sees them.
        target: String,
        /// The files.
        source: Source,
        /// Whether the command may write.
        is_writable: bool,
    },
    /// A directory that stays from one build to the next.
    Cache {
        /// Where the command sees it.
        target: String,
        /// Mounts with the same ID get the same directory.
        id: String,
        /// What happens if another step uses it.
        sharing: Sharing,
        /// Whether the command may write.
        is_writable: bool,
        /// The first content of a new directory.
        seed: Option<Source>,
        /// The owner and mode of a new directory.
        access: Access,
    },
    /// A file system in memory.
    Tmpfs {
        /// Where the command sees it.
        target: String,
        /// Its limit.
        size_bytes: Option<u64>,
    },
    /// A secret of the client, as a file, as a variable, or both.
    Secret {
        /// Its ID at the client.
        id: String,
        /// The path of the file.
        target: Option<String>,
        /// The name of the variable.
        variable: Option<String>,
        /// Whether the step fails without it.
        is_required: bool,
        /// The owner and mode of the file.
        access: Access,
    },
    /// The socket of an SSH agent of the client. The first one is named in `SSH_AUTH_SOCK`, unless that is set.
    Ssh {
        /// Its ID at the client.
        id: String,
        /// The path of the socket.
        target: String,
        /// Whether the step fails without it.
        is_required: bool,
        /// The owner and mode of the socket.
        access: Access,
    },
}

/// How steps that run at the same time share a cache directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub enum Sharing {
    /// All use the same directory.
    Shared,
    /// A second step gets another directory.
    Private,
    /// A second step waits.
    Locked,
}

/// An owner and permissions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Access {
    /// The user.
    pub uid: u32,
    /// The group.
    pub gid: u32,
    /// The permissions.
    pub mode: u32,
}

/// A path in the file system of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Source {
    /// The node. Cache keys have the content of the files in its place.
    #[serde(skip)]
    pub node: NodeId,
    /// The path, with a leading slash. In a [`Copy`] it may have wildcards, and with `parents` a `/./`.
    pub path: String,
}

/// Files to copy.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Copy {
    /// What to copy, in order.
    pub sources: Vec<CopySource>,
    /// Where to. It ends with a slash if it was written as a directory.
    pub destination: String,
    /// `USER[:GROUP]` of `--chown`.
    pub owner: Option<String>,
    /// The value of `--chmod`.
    pub mode: Option<Mode>,
    /// The patterns of `--exclude`.
    pub exclude: Vec<String>,
    /// `--parents`: the files keep the directories above them.
    pub keeps_parents: bool,
    /// `--link`. It only enters the cache key: as in dockerd with overlay2, the files are copied onto the layers below,
    /// since a layer of their own would replace the modes, owners and links of the directories above them.
    pub is_linked: bool,
}

/// One source of a [`Copy`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct CopySource {
    /// The files.
    pub source: Source,
    /// Whether the path is taken as it is, without wildcards.
    pub is_literal: bool,
    /// Whether a tar archive is unpacked instead of copied.
    pub unpacks: bool,
}

/// A directory to create.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Directory {
    /// Its path.
    pub path: String,
    /// `USER[:GROUP]` of the directories that are created; empty for root.
    pub owner: String,
}

impl Operation {
    /// The nodes that it needs. The one that it builds on comes first.
    pub fn inputs(&self) -> Vec<NodeId> {
        let base = match self {
            Self::Run(base, _) | Self::Copy(base, _) | Self::Directory(base, _) => Some(*base),
            _ => None,
        };
        base.into_iter().chain(self.sources().iter().map(|source| source.node)).collect()
    }

    /// The files that it reads from other nodes.
    pub fn sources(&self) -> Vec<&Source> {
        match self {
            Self::Copy(_, copy) => copy.sources.iter().map(|it| &it.source).collect(),
            Self::Run(_, run) => run.mounts.iter().filter_map(Mount::source).collect(),
            _ => Vec::new(),
        }
    }
}

impl Mount {
    /// The files that it reads from a node.
    pub fn source(&self) -> Option<&Source> {
        match self {
            Self::Bind { source, .. } => Some(source),
            Self::Cache { seed, .. } => seed.as_ref(),
            _ => None,
        }
    }
}
