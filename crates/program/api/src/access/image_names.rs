//! Records and judges the names in the archive of `docker load`, which only the engine reads.

use std::cell::OnceCell;

use swarm_access::{Caller, Grant, Role};
use tokio::runtime::Handle;

use super::AuditDetails;
use super::deployer::{images, lookup};
use crate::engine_backend::NameCheck;
use crate::state::ApiState;

/// Goes with a request to the handler.
#[derive(Clone)]
pub(crate) struct ImageNames {
    state: ApiState,
    /// Set for a deployer.
    grant: Option<Grant>,
    details: AuditDetails,
}

impl ImageNames {
    pub(super) fn new(state: &ApiState, caller: &Caller, details: &AuditDetails) -> Self {
        let grant = match caller {
            Caller::User { role: Role::Deployer, grant, .. } => Some(grant.clone()),
            _ => None,
        };
        Self { state: state.clone(), grant, details: details.clone() }
    }

    /// The check blocks. It looks at the swarm when the archive has arrived, since the client decides how long that
    /// takes.
    pub(crate) fn into_check(self) -> NameCheck {
        let Self { state, grant, details } = self;
        let runtime = Handle::current();
        let rules = OnceCell::new();
        Box::new(move |id, names| {
            names.iter().for_each(|name| details.add_object(&name.familiar()));
            let Some(grant) = &grant else { return Ok(()) };
            let rules = rules.get_or_init(|| runtime.block_on(lookup::rules(&state, grant)));
            let checked = runtime.block_on(images::check_loaded(
                &state,
                rules.as_ref().map_err(Clone::clone)?,
                id,
                names,
            ));
            Ok(checked.inspect_err(|denial| details.note_refusal(&denial.to_string()))?)
        })
    }
}
