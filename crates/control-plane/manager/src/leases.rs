//! The gRPC service `Leases`, with which nodes renew and release the leases behind `swarm.volumes.failover`. `lease` in
//! the crate `slot-copies` decides. `failover` switches the slots of lost nodes.

mod failover;

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use parking_lot::Mutex;
use swarm_ca::Role;
use swarm_dispatcher::authorizer;
use swarm_proto::standby::{
    Fence, FlushRequest, FlushResponse, RenewRequest, RenewResponse, SlotStandby, leases_server,
};
use swarm_slot_copies::leader::standby;
use swarm_slot_copies::lease::Grants;
use swarm_slot_copies::lease::leader::{Answer, Slot};
use swarm_store::Store;
use tonic::{Request, Response, Status};
use tracing::info;

use crate::copies::Copies;
use crate::failure::Failure;
use crate::group::Group;
use crate::tunnels::Tunnels;

/// What this manager has granted as the leader. Clones share it.
#[derive(Clone)]
pub(crate) struct Leases {
    group: Group,
    /// The origin of the times in `grants`.
    start: Instant,
    /// The Raft term, and the grants in it.
    grants: Arc<Mutex<Option<(u64, Grants)>>>,
}

impl Leases {
    pub(crate) fn new(group: Group) -> Self {
        Self { group, start: Instant::now(), grants: Arc::default() }
    }

    /// Counts as a grant that the slot's node has confirmed a fence. It may have a lease that came with the fence, or
    /// from a former witness.
    pub(crate) fn note_fenced(&self, slot: &str) {
        self.with_grants(|grants, now| grants.note(slot, now));
    }

    /// In each Raft term the grants count anew, since another leader may have come between.
    fn with_grants<T>(&self, work: impl FnOnce(&mut Grants, Duration) -> T) -> T {
        let mut grants = self.grants.lock();
        let term = self.serving_term().unwrap_or_default();
        let now = self.start.elapsed();
        grants.take_if(|(known, _)| *known != term || term == 0);
        work(&mut grants.get_or_insert_with(|| (term, Grants::new(now))).1, now)
    }

    fn serving_term(&self) -> Option<u64> {
        let status = self.group.node()?.status();
        status.serving.then_some(status.term)
    }

    /// Whether a quorum confirms that no later leader had begun when this was called.
    async fn is_confirmed(&self) -> bool {
        let Some((node, term)) = self.group.node().zip(self.serving_term()) else { return false };
        matches!(node.read_index().await, Ok(Ok(_))) && self.serving_term() == Some(term)
    }
}

/// The service. Clones share it.
#[derive(Clone)]
pub(crate) struct LeaseService {
    pub(crate) store: Store,
    pub(crate) leases: Leases,
    pub(crate) copies: Copies,
    pub(crate) tunnels: Tunnels,
}

impl LeaseService {
    /// The ID of the calling node, once a quorum has confirmed this leader.
    async fn admit<T>(&self, request: Request<T>) -> Result<(String, T), Status> {
        let roles = [Role::Worker, Role::Manager];
        let caller = authorizer(&self.store.view())?.require_caller(&request, &roles)?;
        if !self.leases.is_confirmed().await {
            return Err(Status::unavailable("this manager is no longer the leader"));
        }
        Ok((caller.node_id, request.into_inner()))
    }

    /// Commits the records that `change` returns, and returns their slots.
    async fn change(
        &self,
        slots: &[String],
        change: impl Fn(Slot, SystemTime) -> Option<SlotStandby>,
    ) -> Result<Vec<String>, Status> {
        // Most renewals change nothing, and need not wait for the store's writer.
        let tables = self.store.view();
        if slots.iter().all(|slot| change(Slot::of(&tables, slot), SystemTime::now()).is_none()) {
            return Ok(Vec::new());
        }
        let changed = self.store.update(|transaction| {
            let mut changed = Vec::new();
            for slot in slots {
                if let Some(record) =
                    change(Slot::of(transaction.tables(), slot), transaction.now())
                {
                    for write in standby::put(transaction.tables(), record) {
                        transaction.write(write)?;
                    }
                    changed.push(slot.clone());
                }
            }
            Ok::<_, Failure>(changed)
        });
        Ok(changed.await?)
    }

    fn answer(&self, caller_id: &str, request: RenewRequest) -> RenewResponse {
        let mut response = RenewResponse::default();
        for slot in request.slots {
            // A failover that begins after these tables were read sees the grant.
            self.leases.with_grants(|grants, now| {
                let tables = self.store.view();
                match Slot::of(&tables, &slot).answer(caller_id, grants, now) {
                    Answer::Granted(record) => response.granted.push(Fence {
                        witness_address: self.tunnels.witness_address(caller_id, &record.node_id),
                        ..standby::fence(&tables, record)
                    }),
                    Answer::Released => response.released.push(slot),
                    Answer::Ended => response.ended.push(slot),
                    Answer::Withheld => {}
                }
            });
        }
        let tables = self.store.view();
        response.dismissed = request.witnessed_slots;
        response.dismissed.retain(|slot| !Slot::of(&tables, slot).needs_witness(caller_id));
        response
    }
}

#[swarm_base::boxed]
impl leases_server::Leases for LeaseService {
    async fn renew(
        &self,
        request: Request<RenewRequest>,
    ) -> Result<Response<RenewResponse>, Status> {
        let (caller_id, request) = self.admit(request).await?;
        self.change(&request.slots, |slot, now| slot.before_grant(&caller_id, now)).await?;
        Ok(Response::new(self.answer(&caller_id, request)))
    }

    async fn release(
        &self,
        request: Request<RenewRequest>,
    ) -> Result<Response<RenewResponse>, Status> {
        let (caller_id, mut request) = self.admit(request).await?;
        let released =
            self.change(&request.slots, |slot, now| slot.release(&caller_id, now)).await?;
        // The records may ask for a fence again by now, but the node confirms none until it is back.
        request.slots.retain(|slot| !released.contains(slot));
        let mut response = self.answer(&caller_id, request);
        if !released.is_empty() {
            info!(node.id = caller_id, slots = ?released, "a node's slots don't fail over while its daemon is away");
        }
        response.released.extend(released);
        Ok(Response::new(response))
    }

    async fn flush(
        &self,
        request: Request<FlushRequest>,
    ) -> Result<Response<FlushResponse>, Status> {
        let (caller_id, _) = self.admit(request).await?;
        self.copies.refresh_standbys(&caller_id).await;
        Ok(Response::new(FlushResponse {}))
    }
}
