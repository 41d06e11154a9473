//! `ipv4_address`, for a service with one replica. The managers check that the address is free.

use swarm_task_rules::endpoints::fixed_address::OPTION;

use crate::project::Named;
use crate::translate::{Draft, Translation};

/// The driver's options for the service's attachment to this network.
pub(super) fn options(
    translation: &mut Translation,
    draft: &Draft,
    network: &str,
) -> Named<String> {
    let attachment = draft.source.networks.get(network).and_then(Option::as_ref);
    let Some(address) = attachment.and_then(|attachment| attachment.ipv4_address.clone()) else {
        return Named::new();
    };
    let path = draft.key(&format!("networks.{network}.ipv4_address"));
    if draft.mode.is_global() || draft.source.replicas() > 1 {
        translation
            .notes
            .refuse(&path, "replicas can't share an address; let others use the service's name");
    } else if super::has_older_leader(translation) {
        translation.notes.refuse(
            &path,
            "the managers run an older version, which has no fixed addresses; upgrade them",
        );
    }
    [(OPTION.to_owned(), address)].into()
}
