//! The gRPC service `Observer`: what the leader knows of the swarm's health beyond the objects of the Control service.

use std::sync::Arc;
use std::time::{Instant, SystemTime};

use parking_lot::Mutex;
use swarm_dispatcher::Dispatcher;
use swarm_proto::reports::{
    NodeReport, Observations, ObservationsRequest, ObservedNode, ReceiverFault, SlotVolumes,
    observer_server,
};
use swarm_proto::timestamp::unix_ms;
use swarm_proto::v1::slot_data::Tie;
use swarm_proto::v1::{Service, SlotData};
use swarm_sites::traffic::Ledger;
use swarm_slot_copies::leader;
use swarm_store::{Store, Tables};
use tonic::{Request, Response, Status};

use crate::alerts::alert_receivers;

/// Answers the calls of the gRPC service `Observer`.
#[derive(Clone)]
pub(crate) struct Observer {
    pub(crate) store: Store,
    pub(crate) dispatcher: Dispatcher,
    pub(crate) traffic: Arc<Mutex<Ledger>>,
}

#[swarm_base::boxed]
impl observer_server::Observer for Observer {
    async fn get_observations(
        &self,
        request: Request<ObservationsRequest>,
    ) -> Result<Response<Observations>, Status> {
        let mut nodes = self.dispatcher.observed_nodes(&request).await?;
        if request.get_ref().only_nested_stacks {
            let nodes = nodes.into_iter().filter_map(only_nested_stacks).collect();
            return Ok(Response::new(Observations { nodes, ..Observations::default() }));
        }
        let tables = self.store.view();
        let returned_copies = crate::copies::take_returned(&tables, &mut nodes);
        let links = tables.cluster().map(|cluster| cluster.link_encryption());
        let records = leader::located_records(&tables);
        let failing =
            alert_receivers(&tables).into_iter().filter(|receiver| !receiver.error.is_empty());
        let key_change = swarm_sites::settings::read(&tables).key_change;
        Ok(Response::new(Observations {
            clock_ms: unix_ms(SystemTime::now()),
            nodes,
            slots: records.filter_map(|data| slot_volumes(&tables, data)).collect(),
            backups: crate::backup_jobs::observe(&tables),
            returned_copies,
            standbys: leader::standby::observe(&tables, SystemTime::now()),
            repository: swarm_repository::observe(&tables),
            has_loopback_ports: true,
            link_encryption: links.unwrap_or_default().name().to_owned(),
            is_changing_account_key: key_change.is_some(),
            account_key_error: key_change.unwrap_or_default().error,
            has_proxy: swarm_sites::service::find(&tables).is_some(),
            routes: swarm_sites::report::observe(&tables, &self.traffic.lock(), Instant::now()),
            receiver_faults: failing
                .map(|it| ReceiverFault { name: it.name, error: it.error })
                .collect(),
        }))
    }
}

fn only_nested_stacks(node: ObservedNode) -> Option<ObservedNode> {
    let nested_stacks = Some(node.report?.nested_stacks).filter(|stacks| !stacks.is_empty())?;
    Some(ObservedNode {
        report: Some(NodeReport { nested_stacks, ..NodeReport::default() }),
        ..node
    })
}

/// A record belongs to the service that has its name now. Without one, it counts only if it ties the slot to a node.
fn slot_volumes(tables: &Tables, data: SlotData) -> Option<SlotVolumes> {
    let (name, slot) = data.slot.rsplit_once('.')?;
    let service = tables.by_name::<Service>(name);
    if service.is_none() && (data.tie() == Tie::None || data.node_id.is_empty()) {
        return None;
    }
    Some(SlotVolumes {
        slot: slot.parse().ok()?,
        service_id: service.map_or_default(|it| it.id.clone()),
        removed_service_name: if service.is_none() { name.to_owned() } else { String::new() },
        empty_start_hostnames: data.empty_start_hostnames,
        node_id: data.node_id,
        volume_names: data.volume_names,
        earlier_hostnames: data.earlier_hostnames,
        empty_names: data.empty_start.unwrap_or_default().volume_names,
    })
}
