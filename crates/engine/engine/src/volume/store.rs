//! The volume store: creates, finds and removes volumes.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bollard_stubs::models::{EventMessageTypeEnum, Mount, Volume, VolumeScopeEnum};
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use swarm_base::error::{Error, Result, io};
use swarm_base::file::sync_parent;
use swarm_blocking::aside;
use swarm_docker_values::timestamp;
use swarm_events::{EventBus, Listener};
use swarm_files::durable::{self, ScratchDirectory};
use swarm_files::rename;

use super::marks::SlotMark;
use super::mount::is_mount_point;
use super::mount_options::MountOptions;
use super::name;

const VERSION: u32 = 1;
pub(super) const DRIVER: &str = "local";
/// Marks anonymous volumes, as in moby. A plain prune removes only these.
pub(super) const ANONYMOUS_LABEL: &str = "com.docker.volume.anonymous";
const SCRATCH: &str = ".tmp";

/// Returns the containers that refer to a volume, running or not.
pub type VolumeUsers<'a> = &'a dyn Fn(&str) -> Vec<String>;

/// A volume to create.
#[derive(Debug, Clone, Default)]
pub struct CreateVolume {
    /// The volume's name; generated if it is empty.
    pub name: String,
    /// The driver; empty means `local`.
    pub driver: String,
    /// The driver's options: none, or `type`, `device` and `o` of a mount.
    pub options: HashMap<String, String>,
    /// Labels.
    pub labels: HashMap<String, String>,
    /// The ID of the container that an anonymous volume is created for.
    pub made_for: Option<String>,
}

impl CreateVolume {
    /// The volume that a container's `--mount` names.
    pub(crate) fn of_mount(mount: &Mount) -> Self {
        let options = mount.volume_options.clone().unwrap_or_default();
        let driver = options.driver_config.unwrap_or_default();
        Self {
            name: mount.source.clone().unwrap_or_default(),
            driver: driver.name.unwrap_or_default(),
            options: driver.options.unwrap_or_default(),
            labels: options.labels.unwrap_or_default(),
            made_for: None,
        }
    }
}

/// The volumes of one engine; clones share it.
#[derive(Clone)]
pub struct VolumeStore {
    inner: Arc<Inner>,
}

struct Inner {
    root: PathBuf,
    /// Never locked during a flush, since every container with a volume needs it to start and to end.
    volumes: Mutex<BTreeMap<String, StoredVolume>>,
    /// Held while a volume is marked, renamed or removed.
    changing: Mutex<()>,
    events: Listener,
}

/// A volume, and the containers that have it mounted.
pub(super) struct StoredVolume {
    pub(super) record: Record,
    pub(super) mounted_by: BTreeSet<String>,
    /// Held while the volume is mounted or filled, which may take minutes if its server is away.
    pub(super) preparing: Arc<Mutex<()>>,
}

impl StoredVolume {
    pub(super) fn new(record: Record) -> Self {
        Self { record, mounted_by: BTreeSet::new(), preparing: Arc::default() }
    }
}

/// A volume's `volume.json`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) version: u32,
    pub(super) created_at: String,
    pub(super) options: HashMap<String, String>,
    pub(super) labels: HashMap<String, String>,
    /// The ID of the container that it was created for; none if a user named it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) made_for: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) marks: Vec<SlotMark>,
}

impl Record {
    pub(super) fn new(
        options: HashMap<String, String>,
        labels: HashMap<String, String>,
        made_for: Option<String>,
    ) -> Self {
        let created_at = timestamp::now();
        Self { version: VERSION, created_at, options, labels, made_for, marks: Vec::new() }
    }
}

impl VolumeStore {
    /// Opens the store in directory `root`, creating it if needed.
    pub fn open(root: &Path) -> Result<Self> {
        fs::create_dir_all(root).map_err(io(format!("create {}", root.display())))?;
        durable::fresh_scratch(&root.join(SCRATCH))
            .map_err(io(format!("create {}", root.display())))?;
        let mut volumes = BTreeMap::new();
        for entry in fs::read_dir(root).map_err(io(format!("read {}", root.display())))? {
            let entry = entry.map_err(io("read volumes"))?;
            let Ok(name) = entry.file_name().into_string() else { continue };
            if name == SCRATCH {
                continue;
            }
            match read_record(&entry.path()) {
                Ok(record) => drop(volumes.insert(name, StoredVolume::new(record))),
                Err(error) => {
                    tracing::warn!(volume = name, %error, "ignoring a damaged volume")
                }
            }
        }
        let root = root.to_owned();
        let volumes = Mutex::new(volumes);
        let inner = Inner { root, volumes, changing: Mutex::default(), events: Listener::new() };
        Ok(Self { inner: Arc::new(inner) })
    }

    /// The same store, publishing its volumes' events to `events`.
    #[must_use]
    pub fn with_events(self, events: &EventBus) -> Self {
        let _ = self.inner.events.set(events.clone());
        self
    }

    /// Publishes an event of a volume, with Docker's attributes.
    pub(crate) fn publish(&self, action: &str, name: &str, extra: &[(&str, String)]) {
        if let Some(events) = self.inner.events.get() {
            let driver = [("driver", DRIVER.to_owned())];
            let attributes = driver.iter().chain(extra);
            let attributes = attributes.map(|(key, value)| ((*key).to_owned(), value.clone()));
            events.publish(EventMessageTypeEnum::VOLUME, action, name, attributes.collect());
        }
    }

    /// Publishes a prune event with the number of bytes reclaimed.
    pub(super) fn publish_pruned(&self, reclaimed: u64) {
        if let Some(events) = self.inner.events.get() {
            events.publish_pruned(EventMessageTypeEnum::VOLUME, reclaimed);
        }
    }

    /// Creates a volume. If it exists already, returns it unchanged.
    pub fn create(&self, request: CreateVolume) -> Result<Volume> {
        let CreateVolume { mut name, driver, options, mut labels, mut made_for } = request;
        if !driver.is_empty() && driver != DRIVER {
            let message = format!(
                "create {name}: error looking up volume plugin {driver}: plugin \"{driver}\" not found"
            );
            return Err(Error::not_found(message));
        }
        if name.is_empty() {
            name = hex::encode(rand::random::<[u8; 32]>());
            labels.insert(ANONYMOUS_LABEL.to_owned(), String::new());
        } else {
            made_for = None;
        }
        name::validate(&name)?;
        MountOptions::parse(&options)
            .map_err(|e| Error::new(e.class(), format!("create {name}: {e}")).with_source(e))?;
        if let Ok(present) = self.inspect(&name) {
            return Ok(present);
        }
        aside(|| self.add(&name, Record::new(options, labels, made_for)))
    }

    /// Stores a new volume, unless another caller has created one of this name in the meantime.
    fn add(&self, name: &str, record: Record) -> Result<Volume> {
        let staged = self.stage(name, &record, |_| Ok(()))?;
        let mut volumes = self.volumes();
        if !volumes.contains_key(name) {
            self.put_in_place(name, &staged)?;
            self.publish("create", name, &[]);
        }
        let entry = volumes.entry(name.to_owned()).or_insert_with(|| StoredVolume::new(record));
        let volume = self.describe(name, entry);
        drop(volumes);
        sync_parent(&self.directory(name)).map_err(io(format!("create {name}")))?;
        Ok(volume)
    }

    /// Stores a volume of another engine for the next daemon. `fill` gets its directory before it is complete.
    pub fn adopt(
        &self,
        request: CreateVolume,
        created_at: String,
        fill: impl FnOnce(&Path) -> Result<()>,
    ) -> Result<()> {
        let CreateVolume { name, options, labels, made_for, .. } = request;
        self.store(&name, &Record { created_at, ..Record::new(options, labels, made_for) }, fill)
    }

    /// The volume with this name.
    pub fn inspect(&self, name: &str) -> Result<Volume> {
        let volumes = self.volumes();
        volumes
            .get(name)
            .map(|entry| self.describe(name, entry))
            .ok_or_else(|| no_such_volume(name))
    }

    /// The anonymous volumes that were created for this container.
    pub(crate) fn made_for(&self, container: &str) -> Vec<String> {
        let volumes = self.volumes();
        let own = volumes.iter().filter(|(_, v)| v.record.made_for.as_deref() == Some(container));
        own.map(|(name, _)| name.clone()).collect()
    }

    /// Removes a volume that no container refers to. With `force`, a missing volume is not an error.
    pub fn remove(&self, name: &str, force: bool, users: VolumeUsers<'_>) -> Result<()> {
        // `users` takes locks of its own, so call it while the store is not locked.
        let mut users: BTreeSet<String> = users(name).into_iter().collect();
        if users.is_empty() {
            self.release_mount(name)?;
        }
        let changing = self.lock_for_change();
        let mut volumes = self.volumes();
        let Some(entry) = volumes.get(name) else {
            return if force { Ok(()) } else { Err(no_such_volume(name)) };
        };
        users.extend(entry.mounted_by.iter().cloned());
        if !users.is_empty() {
            let users = users.into_iter().collect::<Vec<_>>().join(", ");
            return Err(Error::conflict(format!("remove {name}: volume is in use - [{users}]")));
        }
        // The removal would delete the files of whatever is mounted.
        if is_mount_point(&self.data(name))? {
            return Err(Error::conflict(format!("remove {name}: volume is still mounted")));
        }
        let files = durable::move_to_scratch(&self.scratch(), &self.directory(name))
            .map_err(io(format!("remove {name}")))?;
        volumes.remove(name);
        self.publish("destroy", name, &[]);
        drop((volumes, changing));
        aside(|| drop(files));
        Ok(())
    }

    /// The directory that containers see.
    pub(super) fn data(&self, name: &str) -> PathBuf {
        self.directory(name).join("_data")
    }

    pub(super) fn volumes(&self) -> MutexGuard<'_, BTreeMap<String, StoredVolume>> {
        self.inner.volumes.lock()
    }

    /// Waits until no other volume is being marked, renamed or removed, which may take a flush.
    pub(super) fn lock_for_change(&self) -> MutexGuard<'_, ()> {
        self.inner.changing.try_lock().unwrap_or_else(|| aside(|| self.inner.changing.lock()))
    }

    pub(super) fn describe(&self, name: &str, entry: &StoredVolume) -> Volume {
        Volume {
            name: name.to_owned(),
            driver: DRIVER.to_owned(),
            mountpoint: self.data(name).display().to_string(),
            created_at: Some(entry.record.created_at.clone()),
            labels: entry.record.labels.clone(),
            options: entry.record.options.clone(),
            scope: Some(VolumeScopeEnum::LOCAL),
            ..Volume::default()
        }
    }

    pub(super) fn store(
        &self,
        name: &str,
        record: &Record,
        fill: impl FnOnce(&Path) -> Result<()>,
    ) -> Result<()> {
        self.put_in_place(name, &self.stage(name, record, fill)?)?;
        sync_parent(&self.directory(name)).map_err(io(format!("create {name}")))
    }

    /// Makes the directory of a volume in the scratch directory, and waits until it is on the disk.
    fn stage(
        &self,
        name: &str,
        record: &Record,
        fill: impl FnOnce(&Path) -> Result<()>,
    ) -> Result<ScratchDirectory> {
        let failed = |error| io(format!("create {name}"))(error);
        let scratch = ScratchDirectory::new(&self.scratch()).map_err(failed)?;
        let data = scratch.path().join("_data");
        fs::create_dir(&data).map_err(failed)?;
        fs::set_permissions(&data, fs::Permissions::from_mode(0o755)).map_err(failed)?;
        // Only the daemon reads the outer directory. The data directory's own mode is up to the containers.
        fs::set_permissions(scratch.path(), fs::Permissions::from_mode(0o701)).map_err(failed)?;
        fill(scratch.path())?;
        let json = serde_json::to_vec(record)
            .map_err(|e| Error::system("encode volume").with_source(e))?;
        fs::write(scratch.path().join("volume.json"), json).map_err(failed)?;
        durable::flush_file_system(scratch.path()).map_err(failed)?;
        Ok(scratch)
    }

    fn put_in_place(&self, name: &str, staged: &ScratchDirectory) -> Result<()> {
        rename::to_free_name(staged.path(), &self.directory(name)).map_err(|error| {
            if error.kind() == std::io::ErrorKind::AlreadyExists {
                // Leave a damaged volume of this name alone, as its data may be needed.
                Error::conflict(format!("create {name}: volume name must be unique"))
            } else {
                io(format!("create {name}"))(error)
            }
        })
    }

    pub(super) fn directory(&self, name: &str) -> PathBuf {
        self.inner.root.join(name)
    }

    pub(super) fn scratch(&self) -> PathBuf {
        self.inner.root.join(SCRATCH)
    }
}

pub(super) fn no_such_volume(name: &str) -> Error {
    Error::not_found(format!("get {name}: no such volume"))
}

fn read_record(directory: &Path) -> Result<Record> {
    let bytes = fs::read(directory.join("volume.json")).map_err(io("read volume.json"))?;
    let record: Record = serde_json::from_slice(&bytes)
        .map_err(|e| Error::system(format!("volume.json: {e}")).with_source(e))?;
    if record.version != VERSION {
        return Err(Error::system(format!("volume.json has version {}", record.version)));
    }
    Ok(record)
}
