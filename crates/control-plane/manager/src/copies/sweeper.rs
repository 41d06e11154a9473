//! The leader's duty to remove the copies that nobody needs and the volumes of trials whose clients have gone, and to set
//! replaced copies aside.

use std::collections::{BTreeSet, HashMap};
use std::time::{Duration, Instant};

use swarm_proto::v1::Service;
use swarm_slot_copies::leader::copies::{
    Holdings, Leftover, Scope, Surveys, end_of_trial, trial_service_name,
};
use swarm_slot_copies::node::trial_of;
use tracing::{debug, info};

use super::Copies;

const LOOK_INTERVAL: Duration = Duration::from_secs(10);
/// How long a client may take to create the service of a trial.
const TRIAL_GRACE: Duration = Duration::from_secs(30);
/// How long a client may take to use the backup that it has had restored.
const RESTORE_GRACE: Duration = Duration::from_mins(10);

/// Since when each thing has been needless without a break.
#[derive(Default)]
struct Sightings(HashMap<String, Instant>);

impl Sightings {
    /// Forgets all other things.
    fn see<'a>(&mut self, keys: impl Iterator<Item = &'a String>) {
        let now = Instant::now();
        self.0 = keys.map(|key| (key.clone(), *self.0.get(key).unwrap_or(&now))).collect();
    }

    fn has_lasted(&self, key: &str, time: Duration) -> bool {
        self.0.get(key).is_some_and(|since| since.elapsed() >= time)
    }
}

impl Copies {
    pub(crate) async fn sweep(&self) {
        let (mut trials, mut copies) = (Sightings::default(), Sightings::default());
        loop {
            tokio::time::sleep(LOOK_INTERVAL).await;
            self.end_orphaned_trials(&mut trials).await;
            self.remove_leftovers(&mut copies).await;
        }
    }

    async fn end_orphaned_trials(&self, sightings: &mut Sightings) {
        let mut orphans = BTreeSet::new();
        for (node_id, names) in self.dispatcher.reported(|report| &report.trial_volumes) {
            let services = names.iter().filter_map(|name| trial_of(name)).map(trial_service_name);
            orphans.extend(services.map(|service| (service, node_id.clone())));
        }
        orphans.retain(|(service, _)| self.store.view().by_name::<Service>(service).is_none());
        sightings.see(orphans.iter().map(|(service, _)| service));
        for (service, node_id) in orphans {
            if sightings.has_lasted(&service, TRIAL_GRACE)
                && let Ok(errand) = end_of_trial(&node_id, &service)
                && let Err(status) = self.change(errand).await
            {
                debug!(service, %status, "failed to remove the volumes of a trial");
            }
        }
    }

    async fn remove_leftovers(&self, sightings: &mut Sightings) {
        let reported = self.dispatcher.reported(|report| &report.marked_volumes);
        let suspects = self.leftovers(&reported);
        sightings.see(suspects.iter().map(|leftover| &leftover.id));
        let is_due =
            |it: &Leftover| !it.is_temporary || sightings.has_lasted(&it.id, RESTORE_GRACE);
        let due = suspects.iter().filter(|leftover| is_due(leftover));
        let slots: BTreeSet<_> = due.flat_map(|leftover| &leftover.errand.errand.slots).collect();
        for slot in slots {
            // A report may be outdated or cut short, so only a survey decides.
            let _changing = self.changing.lock().await;
            let (surveys, _) = self.survey(Scope::around(slot), false).await;
            for Leftover { id, errand, .. } in self.leftovers(&surveys).into_iter().filter(is_due) {
                let action = errand.errand.kind().as_str_name();
                match self.change(errand).await {
                    Ok(()) => info!(slot, copy = id, action, "tidied a copy away"),
                    Err(status) => {
                        debug!(slot, copy = id, action, %status, "failed to tidy a copy away")
                    }
                }
            }
        }
    }

    fn leftovers(&self, surveys: &Surveys) -> Vec<Leftover> {
        if surveys.is_empty() {
            return Vec::new();
        }
        Holdings::new(&self.store.view(), surveys).leftovers()
    }
}
