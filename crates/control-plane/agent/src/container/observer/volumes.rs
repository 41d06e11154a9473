//! The node's named volumes, and whether those that no container uses were ever written.

use std::collections::{BTreeSet, HashMap};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Instant, SystemTime};

use prost::Message as _;
use swarm_base::calendar::parse_rfc3339;
use swarm_engine::Engine;
use swarm_engine::volume::VolumeState;
use swarm_proto::copies::MarkedVolume;
use swarm_proto::reports::{NodeReport, Volume};
use swarm_proto::stack;
use swarm_slot_copies::node::{is_restored_name, trial_of};

use crate::container::local_volumes::to_volume;

const VOLUMES_MAX: usize = 200;
/// These keep a report within its limit. The leader asks for all volumes before it changes one.
const MARKED_BYTES_MAX: usize = 40 << 10;
const TRIAL_VOLUMES_MAX: usize = 20;
/// A volume with more files counts as written.
const FILES_MAX: usize = 2000;
/// The name of an anonymous volume has so many hexadecimal digits.
const ANONYMOUS_LENGTH: usize = 64;

/// The volumes that no container has mounted, by name.
#[derive(Default)]
pub(super) struct Survey(HashMap<String, Idle>);

struct Idle {
    since: Instant,
    next_look: Instant,
    is_empty: bool,
    is_unwritten: bool,
}

impl Survey {
    pub(super) fn observe(&mut self, now: Instant, engine: &Engine, report: &mut NodeReport) {
        let store = engine.volumes().local();
        let mut named = store.select(|name, _| {
            name.len() != ANONYMOUS_LENGTH || !name.bytes().all(|it| it.is_ascii_hexdigit())
        });
        named.sort_by(|a, b| a.name.cmp(&b.name));
        // Only a name with two underscores can be of such a stack.
        let candidates = named.iter().filter(|state| state.name.matches('_').count() > 1);
        let labelled = candidates.filter_map(|state| store.inspect(&state.name).ok());
        let stacks: BTreeSet<String> =
            labelled.filter_map(|it| stack::nested(&it.name, &it.labels).cloned()).collect();
        report.nested_stacks = stacks.into_iter().take(VOLUMES_MAX).collect();
        report.marked_volumes = marked(&named);
        let of_trials = named.iter().filter(|state| trial_of(&state.name).is_some());
        report.trial_volumes =
            of_trials.map(|state| state.name.clone()).take(TRIAL_VOLUMES_MAX).collect();
        // The volumes of a standby are no data that anybody could have lost or forgotten.
        named.retain(|state| to_volume(state.clone()).side().is_none());
        report.has_more_volumes = named.len() > VOLUMES_MAX;
        if report.has_more_volumes {
            // The leader must see a restored copy before it lets a slot adopt that copy.
            named.sort_by_key(|state| !is_restored_name(&state.name));
        }
        let mut before = std::mem::take(&mut self.0);
        for state in named.into_iter().take(VOLUMES_MAX) {
            let mut volume = Volume {
                name: state.name,
                has_options: state.has_options,
                is_slot_copy: !state.marks.is_empty(),
                ..Volume::default()
            };
            if state.mounted_by.is_empty() && !state.has_options {
                let idle = match before.remove(&volume.name) {
                    Some(idle) if now < idle.next_look => idle,
                    known => {
                        let created_at = store
                            .inspect(&volume.name)
                            .ok()
                            .and_then(|it| parse_rfc3339(&it.created_at?));
                        Idle::look(
                            now,
                            known.map_or(now, |idle| idle.since),
                            &state.data,
                            created_at,
                        )
                    }
                };
                volume.is_empty = idle.is_empty;
                volume.is_unwritten = idle.is_unwritten;
                self.0.insert(volume.name.clone(), idle);
            }
            report.volumes.push(volume);
        }
    }
}

/// The volumes of slots' copies. Those that no container has mounted come first, since the leader knows the others.
fn marked(named: &[VolumeState]) -> Vec<MarkedVolume> {
    let mut states: Vec<_> = named.iter().filter(|state| !state.marks.is_empty()).collect();
    states.sort_by_key(|state| !state.mounted_by.is_empty());
    let mut bytes = 0;
    let volumes = states.into_iter().map(|state| MarkedVolume::from(to_volume(state.clone())));
    volumes
        .take_while(|volume| {
            bytes += volume.encoded_len();
            bytes <= MARKED_BYTES_MAX
        })
        .collect()
}

impl Idle {
    /// The pause doubles with each look. A link may lead to a file server that is away, and is not followed.
    fn look(now: Instant, since: Instant, data: &Path, created_at: Option<SystemTime>) -> Self {
        let is_local = !data.is_symlink();
        Self {
            since,
            next_look: now + (now - since),
            is_empty: is_local && fs::read_dir(data).is_ok_and(|mut files| files.next().is_none()),
            is_unwritten: is_local
                && created_at.is_some_and(|time| {
                    has_only_older_files(data.to_owned(), time).unwrap_or(false)
                }),
        }
    }
}

/// The files with which an image fills a new volume keep their times.
fn has_only_older_files(root: PathBuf, time: SystemTime) -> std::io::Result<bool> {
    let mut directories = vec![root];
    let mut seen = 0;
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            let status = entry.metadata()?;
            seen += 1;
            if seen > FILES_MAX || (status.is_file() && status.modified()? >= time) {
                return Ok(false);
            }
            directories.extend(status.is_dir().then(|| entry.path()));
        }
    }
    Ok(true)
}
