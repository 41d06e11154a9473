//! [`Tracker`]: all that the leader knows about the images of its nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use swarm_proto::id::NodeId;
use swarm_proto::images::locate_request::Purpose;
use swarm_proto::images::{Build, Duties, Inventory, LocateRequest, Source};
use swarm_proto::v1::Node;
use swarm_proto::v1::node_status::Absence;
use swarm_store::Tables;

use crate::builds::{self, silent_managers};
use crate::claims::{Claim, ClaimState, Claims, Sends, Ticket};
use crate::duties::Spares;
use crate::holdings::{Holdings, live_node};
use crate::names::{Names, Recording};
use crate::releases::ReleasedImages;
use crate::want::{Refusal, Wanted, last_digest, standby_image, wanted};

/// Nodes find a new leader within this time. Until then, it may not know the holders of an image.
const GATHERING: Duration = Duration::from_secs(3);
/// How long a node waits for an image that no registry has and no node reports. Its holder may be restarting.
const LOCAL_WAIT: Duration = Duration::from_secs(10);
/// The requests that a node may have open: one for each different image of its tasks.
const CLAIMS_PER_NODE_MAX: usize = 1000;
/// The holders that a request may exclude. A node gives up before it has tried as many.
const EXCLUDED_MAX: usize = 32;

/// The inventories of the nodes, and their requests for sources.
#[derive(Debug, Default)]
pub struct Tracker {
    holdings: Holdings,
    names: Names,
    released: ReleasedImages,
    claims: BTreeMap<Wanted, Claims>,
    /// The open requests of each node.
    tickets: BTreeMap<NodeId, BTreeMap<Ticket, Wanted>>,
    last_ticket: u64,
    sends: Sends,
    spares: Spares,
    /// When this manager last began to lead.
    leads_since: Option<Instant>,
}

impl Tracker {
    /// Notes that this manager has begun to lead.
    pub fn lead(&mut self, now: Instant) {
        self.leads_since = Some(now);
    }

    /// Replaces the inventory of a node.
    pub fn report(&mut self, node_id: &str, inventory: Inventory) {
        self.holdings.replace(node_id, inventory);
    }

    /// Forgets the inventory of a node that no longer follows.
    pub fn forget(&mut self, node_id: &str) {
        self.holdings.remove(node_id);
        self.names.forget(node_id);
    }

    /// Plans the writes that record what the managers have named.
    pub fn plan_recording(&self, tables: &Tables) -> Recording {
        self.names.plan(tables, &self.holdings)
    }

    /// Notes that the writes of a recording are stored.
    pub fn note_recorded(&mut self, recording: Recording) {
        self.names.note_recorded(recording);
    }

    /// The newest image that was built or loaded under this name on a manager, or a manager's image with this ID.
    pub fn find_build(&self, tables: &Tables, reference: &str) -> Build {
        builds::find(tables, &self.holdings, &self.names, reference)
    }

    /// The managers that are probably about to send their first inventory to this new leader.
    pub fn awaited_managers(&self, tables: &Tables, now: Instant) -> Vec<NodeId> {
        if self.leads_since.is_none_or(|since| now >= since + GATHERING) {
            return Vec::new();
        }
        // A leader that is stopped for an upgrade has said so.
        let is_expected =
            |node: &&Node| live_node(tables, &node.id).is_some() && node.absence() == Absence::None;
        silent_managers(tables, &self.holdings)
            .filter(is_expected)
            .map(|node| node.id.as_str().into())
            .collect()
    }

    /// Adds a request for a source. It stays open until [`end`](Self::end).
    pub fn ask(
        &mut self,
        tables: &Tables,
        node_id: &str,
        mut request: LocateRequest,
        now: Instant,
    ) -> Result<Ticket, Refusal> {
        let wanted = wanted(tables, node_id, &request, |id| self.spares.is_assigned(node_id, id))?;
        let open = self.tickets.entry(node_id.into()).or_default();
        if open.len() >= CLAIMS_PER_NODE_MAX {
            return Err(Refusal::TooMany);
        }
        self.last_ticket += 1;
        let ticket = Ticket(self.last_ticket);
        open.insert(ticket, wanted.clone());
        request.excluded_node_ids.truncate(EXCLUDED_MAX);
        let is_local = matches!(wanted, Wanted::Local(_));
        // A local image has no other source, so its holder gets time to appear. After a holder or the registry has
        // failed, a node waits only until a new leader knows the inventories.
        let hopes_until = if is_local && request.excluded_node_ids.is_empty() {
            // An older node would run another image of that name if it were told that there is no holder.
            let is_spare = matches!(request.purpose, Some(Purpose::SpareId(_)));
            (request.waits_for_build || is_spare).then(|| now + LOCAL_WAIT)
        } else {
            Some(self.leads_since.map_or(now, |since| since + GATHERING))
        };
        // Without the registry, nobody can resolve the tag. If no manager has the tag either, the node can still ask
        // for the digest that its service last had.
        let is_bare_tag = request.is_registry_excluded && request.digest.is_empty();
        let last_digest = is_bare_tag.then(|| last_digest(tables, &request)).flatten();
        let standby_image_id = is_bare_tag.then(|| standby_image(tables, &request)).flatten();
        let claim = Claim {
            standby_image_id: standby_image_id.unwrap_or_default(),
            last_digest: last_digest.unwrap_or_default(),
            node_id: node_id.into(),
            excluded_node_ids: request.excluded_node_ids,
            may_use_registry: !is_local && !request.is_registry_excluded,
            hopes_until,
            state: ClaimState::Waiting,
        };
        self.claims.entry(wanted).or_default().all.insert(ticket, claim);
        Ok(ticket)
    }

    /// Ends a request, which frees its source.
    pub fn end(&mut self, node_id: &str, ticket: Ticket) {
        let Some(open) = self.tickets.get_mut(node_id) else { return };
        let Some(wanted) = open.remove(&ticket) else { return };
        if open.is_empty() {
            self.tickets.remove(node_id);
        }
        let Some(claims) = self.claims.get_mut(&wanted) else { return };
        claims.remove(ticket);
        if claims.all.is_empty() {
            self.claims.remove(&wanted);
        }
    }

    /// The answers to the requests whose turn it is. Each request gets one.
    pub fn answers(&mut self, tables: &Tables, now: Instant) -> Vec<(Ticket, Source)> {
        let mut answers = Vec::new();
        for (wanted, claims) in self.claims.iter_mut().filter(|(_, claims)| claims.has_waiting()) {
            let holders = self.holdings.holders(tables, wanted);
            let is_up = |node_id: &str| live_node(tables, node_id).is_some();
            answers.extend(claims.answer(&holders, &mut self.sends, is_up, now));
        }
        answers
    }

    /// Whether time alone may lead to an answer.
    pub fn has_waiting(&self) -> bool {
        self.claims.values().any(Claims::has_waiting)
    }

    /// Whether an open request of the node `reader_id` was answered with this image on this holder.
    pub fn may_read(&self, reader_id: &str, holder_id: &str, image_id: &str) -> bool {
        let mut open = self.tickets.get(reader_id).into_iter().flatten();
        open.any(|(ticket, wanted)| {
            let state = self.claims.get(wanted).and_then(|it| it.all.get(ticket)).map(|it| &it.state);
            matches!(state, Some(ClaimState::Reading { holder, .. }) if holder.node_id == holder_id && holder.image_id == image_id)
        })
    }

    /// The duties of all nodes that have reported, by their IDs.
    pub fn duties(&mut self, tables: &Tables, now: Instant) -> BTreeMap<NodeId, Duties> {
        self.released.update(tables);
        self.sends.retain(|(node_id, image_id), _| self.holdings.has(node_id, image_id));
        let fetchers = |wanted: &Wanted| -> BTreeSet<NodeId> {
            let claims = self.claims.get(wanted).into_iter().flat_map(|claims| claims.all.values());
            claims.map(|claim| claim.node_id.as_str().into()).collect()
        };
        self.spares.duties(tables, &self.holdings, &self.released, fetchers, now)
    }

    /// Whether time alone may change the duties.
    pub fn has_shortage(&self) -> bool {
        self.spares.has_shortage()
    }
}
