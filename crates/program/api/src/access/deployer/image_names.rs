//! Judges the names in the archive of `docker load`, which only the engine reads.

use std::cell::OnceCell;
use std::sync::Arc;

use parking_lot::Mutex;
use swarm_access::Grant;
use swarm_docker_values::reference::Reference;
use swarm_proto::users::AuditEntry;
use tokio::runtime::Handle;

use super::lookup;
use crate::engine_backend::NameCheck;
use crate::state::ApiState;

/// Goes with a deployer's request to the handler. Clones share what was found.
#[derive(Clone)]
pub(crate) struct ImageNames {
    state: ApiState,
    grant: Grant,
    found: Arc<Mutex<Found>>,
}

#[derive(Default)]
struct Found {
    names: Vec<String>,
    refusal: String,
}

impl ImageNames {
    pub(super) fn new(state: &ApiState, grant: &Grant) -> Self {
        Self { state: state.clone(), grant: grant.clone(), found: Arc::default() }
    }

    /// The check blocks. It looks at the swarm when the archive has arrived, since the client decides how long that
    /// takes.
    pub(crate) fn into_check(self) -> NameCheck {
        let runtime = Handle::current();
        let rules = OnceCell::new();
        Box::new(move |names: &[Reference]| {
            let rules =
                rules.get_or_init(|| runtime.block_on(lookup::rules(&self.state, &self.grant)));
            let checked = rules.as_ref().map_err(Clone::clone)?.check_loaded(names);
            let mut found = self.found.lock();
            found.names.extend(names.iter().map(Reference::familiar));
            Ok(checked.inspect_err(|denial| found.refusal = denial.to_string())?)
        })
    }

    /// Adds the names, and the refusal if there was one.
    pub(in crate::access) fn describe(&self, entry: &mut AuditEntry) {
        let found = self.found.lock();
        entry.object = found.names.join(" ");
        entry.refusal.clone_from(&found.refusal);
    }
}
