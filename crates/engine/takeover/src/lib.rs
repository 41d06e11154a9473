//! `swarm takeover`: brings the images, volumes, networks and containers of a stopped dockerd to our data root.
//!
//! [`Takeover::plan`] only reads, and says for each [`Item`] what will happen. [`Takeover::run`] builds each item in a
//! scratch directory and renames it into place, so a run can end at any point and be repeated. dockerd's files are
//! never written. The layers of images never change, so both sides may share their files by hard links. Volumes, logs
//! and the files of containers change, so they are copied.
//!
//! `graph` and `containerd` read dockerd's two image stores, `bolt` its databases, and `tree` copies directories.
//! `images`, `volumes`, `networks` and `containers` each plan and move one kind of item.

mod bolt;
mod containerd;
mod containers;
mod files;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
mod graph;
mod images;
mod logs;
mod networks;
mod record;
mod source;
mod stores;
mod tree;
mod volumes;

use std::collections::HashSet;
use std::fmt::Display;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use source::Source;
use swarm_base::error::{Result, io};
use swarm_engine::EngineConfig;
use swarm_engine::volume::VolumeStore;
use swarm_image::ImageStore;

/// What to take over.
#[derive(Debug, Clone)]
pub struct Options {
    /// dockerd's data root.
    pub from: PathBuf,
    /// The root of the containerd that dockerd used, if that is not below `from`.
    pub containerd_root: Option<PathBuf>,
    /// Our data root, which must exist and which the caller has locked.
    pub data_root: PathBuf,
    /// Copy the files of layers even if hard links are possible.
    pub copies_layers: bool,
}

/// Something that dockerd has.
#[derive(Debug, Clone)]
pub struct Item {
    /// Such as `image`.
    pub kind: &'static str,
    /// Its name, or else its short ID.
    pub name: String,
    /// What happens to it.
    pub verdict: Verdict,
    /// What the user should know or do.
    pub notes: Vec<String>,
}

/// What happens to an item.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// It moves, and takes about this many bytes of the disk.
    Moves(u64),
    /// Our data root has it already.
    Present,
    /// It can't move, for this reason.
    Stays(String),
}

/// A planned takeover. dockerd can't start while it exists.
pub struct Takeover {
    _source: Source,
    target: Target,
    steps: Vec<Step>,
}

/// Our side.
struct Target {
    config: EngineConfig,
    images: ImageStore,
    volumes: VolumeStore,
    links_layers: bool,
}

/// Moves one item.
type Work = Box<dyn FnOnce(&Target) -> Result<()>>;

struct Step {
    item: Item,
    /// By kind and name, the items without which this one must not move.
    needs: Vec<(&'static str, String)>,
    work: Option<Work>,
}

impl Takeover {
    /// Reads dockerd's data. Fails if dockerd or one of its containers runs.
    pub fn plan(options: &Options) -> Result<Self> {
        let source = Source::open(options)?;
        let root = &options.data_root;
        let device = |path: &Path| fs::metadata(path).map(|status| status.dev()).ok();
        let target = Target {
            config: EngineConfig::new(root.clone(), PathBuf::new(), PathBuf::new()),
            images: ImageStore::open(&root.join("image"))?,
            volumes: VolumeStore::open(&root.join("volumes"))?,
            links_layers: !options.copies_layers
                && device(&source.root.join("overlay2")) == device(&root.join("image")),
        };
        let mut steps = images::plan(&source, &target);
        steps.extend(volumes::plan(&source, &target)?);
        steps.extend(networks::plan(&source, &target)?);
        steps.extend(containers::plan(&source, &target, &steps));
        steps.extend(source.others());
        let mut missing = HashSet::new();
        steps.iter_mut().for_each(|step| step.check_needs(&mut missing));
        Ok(Self { _source: source, target, steps })
    }

    /// The items, in the order in which they move.
    pub fn items(&self) -> impl Iterator<Item = &Item> {
        self.steps.iter().map(|step| &step.item)
    }

    /// The bytes that the takeover needs, and those that are free in our data root.
    pub fn space(&self) -> Result<(u64, u64)> {
        let needed = self.items().map(|item| match item.verdict {
            Verdict::Moves(bytes) => bytes,
            _ => 0,
        });
        let root = &self.target.config.data_root;
        let disk = rustix::fs::statvfs(root).map_err(|e| io(root.display())(e.into()))?;
        Ok((needed.fold(0, u64::saturating_add), disk.f_bavail.saturating_mul(disk.f_frsize)))
    }

    /// Moves the items, and reports each one that was to move. One that fails stays, and the others go on.
    pub fn run(self, mut report: impl FnMut(&Item)) {
        let mut missing = HashSet::new();
        for mut step in self.steps {
            let was_to_move = step.work.is_some();
            step.check_needs(&mut missing);
            if let Some(Err(error)) = step.work.take().map(|work| work(&self.target)) {
                step.item.verdict = Verdict::Stays(error.to_string());
                missing.insert((step.item.kind, step.item.name.clone()));
            }
            if was_to_move {
                report(&step.item);
            }
        }
    }
}

impl Step {
    /// The step for an item. `plan` may add notes; it returns the bytes and the work, or nothing if we have the item.
    fn new(
        kind: &'static str,
        name: &str,
        plan: impl FnOnce(&mut Vec<String>) -> Result<Option<(u64, Work)>>,
    ) -> Self {
        let mut notes = Vec::new();
        let (verdict, work) = match plan(&mut notes) {
            Ok(Some((bytes, work))) => (Verdict::Moves(bytes), Some(work)),
            Ok(None) => (Verdict::Present, None),
            Err(error) => return Self::stays(kind, name, error),
        };
        Self { item: Item { kind, name: name.to_owned(), verdict, notes }, needs: Vec::new(), work }
    }

    fn stays(kind: &'static str, name: &str, why: impl Display) -> Self {
        let verdict = Verdict::Stays(why.to_string());
        let item = Item { kind, name: name.to_owned(), verdict, notes: Vec::new() };
        Self { item, needs: Vec::new(), work: None }
    }

    /// Makes the item stay if it needs one that stays, and adds it to those.
    fn check_needs(&mut self, missing: &mut HashSet<(&'static str, String)>) {
        if self.work.is_some()
            && let Some((kind, name)) = self.needs.iter().find(|need| missing.contains(*need))
        {
            *self =
                Self::stays(self.item.kind, &self.item.name, format!("its {kind} {name} stays"));
        }
        if matches!(self.item.verdict, Verdict::Stays(_)) {
            missing.insert((self.item.kind, self.item.name.clone()));
        }
    }
}
