//! A session with one manager: registration, heartbeats, assignments, statuses, endpoints and log subscriptions. If one of them
//! fails, the session ends.
//!
//! Heartbeats use the session's connection. If the manager invites the node, they also use datagrams (see the crate
//! `heartbeat`). The module `failure_detector` decides what silence means. Mirrors SwarmKit's `agent/session.go`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use swarm_csi::NodeVolumes;
use swarm_heartbeat::{INVITATION_HEADER, Sender};
use swarm_proto::Channel;
use swarm_proto::id::SessionId;
use swarm_proto::timestamp::to_duration;
use swarm_proto::v1::dispatcher_client::DispatcherClient;
use swarm_proto::v1::log_broker_client::LogBrokerClient;
use swarm_proto::v1::{
    AssignmentsRequest, HeartbeatRequest, ListenSubscriptionsRequest, NodeDescription,
    SessionMessage, SessionRequest, UpdateTaskStatusRequest, UpdateVolumeStatusRequest,
};
use tokio::sync::watch;
use tonic::{Request, Status, Streaming};
use tracing::{debug, info};

use crate::announcer::Announcer;
use crate::config::{AgentConfig, TunnelAddress};
use crate::detour;
use crate::failure_detector::{Failure, FailureDetector, Heartbeats};
use crate::last_error::LastError;
use crate::logs::Subscriptions;
use crate::node_report;
use crate::patience::Patience;
use crate::reporter::Reporter;
use crate::worker::Worker;

/// How long a manager may take to register the node. The limit grows if it expires.
const REGISTRATION_MAX: Duration = Duration::from_secs(5);
/// How long a manager may take to answer a heartbeat, whatever the other managers say. The failure detector
/// notices a lost manager much sooner, so this limit only has to be long enough for a busy leader.
const HEARTBEAT_ANSWER_MAX: Duration = Duration::from_secs(30);
/// A period of zero would cause a busy loop.
const PERIOD_MIN: Duration = Duration::from_millis(50);
/// While datagram heartbeats are answered, gRPC heartbeats only check the connection and are sent this much less often.
const IDLE_PERIODS: u32 = 6;
/// The longest pause between heartbeats without datagrams. A stock manager closes a connection on which it has got
/// three pings since its last answer, and replaces the outdated global tasks of a node that registers again.
const QUIET_MAX: Duration = Duration::from_secs(20);
/// A stock manager may send all assignments in one message, which can exceed gRPC's usual 4 MiB.
const MESSAGE_BYTES_MAX: usize = 64 << 20;

/// How a session ended.
pub(crate) struct End {
    /// The period of its heartbeats. None if the session was not established.
    pub(crate) period: Option<Duration>,
    /// Why it ended.
    pub(crate) status: Status,
    /// A manager that has just answered, to try next.
    pub(crate) next_manager: Option<String>,
}

impl End {
    fn not_established(status: Status) -> Self {
        Self { period: None, status, next_manager: None }
    }
}

pub(crate) struct Session<'a> {
    pub(crate) address: &'a str,
    pub(crate) heartbeat_sender: Option<&'a Sender>,
    pub(crate) config: &'a AgentConfig,
    pub(crate) worker: &'a Arc<Worker>,
    pub(crate) reporter: &'a Reporter,
    pub(crate) last_error: &'a LastError,
    pub(crate) announcer: &'a Announcer,
    pub(crate) channel: Channel,
    pub(crate) patience: Patience,
}

impl Session<'_> {
    /// Runs the session until it ends.
    pub(crate) async fn run(self, session_id: &mut String) -> End {
        let mut tls_info = self.config.tls_info.clone();
        tls_info.mark_unchanged();
        let labels = self.config.executor.labels();
        let mut data_path_addr = self.config.data_path_addr.clone();
        data_path_addr.mark_unchanged();
        let volumes = self.config.executor.cluster_volumes();
        let csi_infos = volumes.map_or_else(|| watch::channel(Vec::new()).1, NodeVolumes::infos);
        // The time limit is for the manager. This node's own work may take as long as it needs.
        let description = self.describe().await;
        let data_path = description.data_path.as_ref();
        let gateway = data_path.map_or_default(|path| path.gateway_subnet.clone());
        let began = Instant::now();
        let registering = self.register(description.clone(), session_id.clone().into());
        let registered =
            tokio::time::timeout(self.patience.scale(REGISTRATION_MAX), registering).await;
        let (first, messages) = match registered {
            Ok(Ok(registered)) => registered,
            // Keeps the last session's ID. That session may still exist, and the ID proves that this is not a copy of
            // the node.
            Ok(Err(status)) => return End::not_established(status),
            Err(_) => {
                return End::not_established(Status::deadline_exceeded(
                    "registration took too long",
                ));
            }
        };
        let registration_time = began.elapsed();
        if let Err(why) = self.config.connector.admit(self.address, &first).await {
            session_id.clear();
            return End::not_established(Status::failed_precondition(why.to_string()));
        }
        session_id.clone_from(&first.session_id);
        info!(
            manager.addr = self.address,
            session.id = first.session_id,
            "session with a manager began"
        );
        self.last_error.clear();
        let id = first.session_id.clone();
        let has_passed_stock = detour::has_passed_stock(&first);
        self.deliver(first).await;

        let heartbeats =
            Heartbeats::new(self.heartbeat_sender.map(Sender::pulse), registration_time);
        let connector = &*self.config.connector;
        let detector = FailureDetector {
            session_id: &id,
            address: self.address,
            connector,
            heartbeats: &heartbeats,
            executor: &*self.config.executor,
        };
        let ended = tokio::select! {
            failure = detector.run() => {
                let Failure { status, next_manager } = failure;
                return End { period: Some(heartbeats.period()), status, next_manager };
            }
            Some(better) = Box::pin(detour::find(connector, self.address, &id)), if has_passed_stock => {
                let status = Status::ok("another manager reaches our leader without a Docker Engine");
                return End { period: Some(heartbeats.period()), status, next_manager: Some(better) };
            }
            ended = self.watch(messages) => ended,
            ended = self.heartbeat(&id, &heartbeats) => ended,
            ended = self.assignments(&id) => ended,
            ended = self.announcer.deliver(self.channel.clone(), &id) => ended,
            ended = self.report(&id) => ended,
            ended = self.report_volumes(&id) => ended,
            ended = description_change(csi_infos, "list of CSI plugins") => ended,
            never = self.worker.measured.report(self.channel.clone(), &id) => match never {},
            never = node_report::keep_current(self.worker, &self.config.backup_error, self.channel.clone(), &id) => match never {},
            never = self.config.executor.share_images(self.channel.clone()) => match never {},
            ended = self.config.executor.report_disk(self.channel.clone(), &id, &description) => ended,
            ended = self.subscriptions() => ended,
            ended = self.config.executor.accept_tunnels(self.channel.clone()) => ended,
            ended = self.config.executor.follow_networks(self.channel.clone(), &id) => ended,
            ended = description_change(labels, "list of labels") => ended,
            () = self.config.executor.plugins_changed() => Err(Status::ok("this node's plugins have changed")),
            () = self.config.executor.host_changed(&description) => Err(Status::ok("this node's host name, size or routes have changed")),
            () = self.config.executor.gateway_changed(&gateway) => Err(Status::ok("this node's gateway bridge has changed")),
            ended = description_change(tls_info, "root CA") => ended,
            ended = description_change(data_path_addr, "address") => ended,
        };
        let status = ended.err().unwrap_or_else(|| Status::ok("the manager closed the session"));
        End { period: Some(heartbeats.period()), status, next_manager: None }
    }

    fn dispatcher(&self) -> DispatcherClient<Channel> {
        DispatcherClient::new(self.channel.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    async fn describe(&self) -> NodeDescription {
        let mut description = self.config.executor.describe().await;
        description.state_level();
        description.tls_info = Some(self.config.tls_info.borrow().clone());
        if let Some(data_path) = &mut description.data_path {
            let TunnelAddress { own, is_detected, seen } =
                self.config.data_path_addr.borrow().clone();
            data_path.address = own;
            data_path.is_address_detected = is_detected;
            data_path.seen_address = seen.map_or_default(|seen| seen.to_string());
        }
        description
    }

    async fn register(
        &self,
        description: NodeDescription,
        session_id: SessionId,
    ) -> Result<(SessionMessage, Streaming<SessionMessage>), Status> {
        let description = Some(description);
        let mut request =
            Request::new(SessionRequest { description, session_id: session_id.into() });
        request
            .metadata_mut()
            .insert(swarm_base::header::AGENT, tonic::metadata::MetadataValue::from_static("1"));
        let answer = self.dispatcher().session(request).await?;
        let invitation = answer.metadata().get(INVITATION_HEADER);
        let invitation = invitation.and_then(|text| text.to_str().ok()?.parse().ok());
        let mut messages = answer.into_inner();
        let first = messages.message().await?;
        let first = first.ok_or_else(|| Status::unavailable("the manager closed the session"))?;
        match (self.heartbeat_sender, invitation) {
            (Some(heartbeat_sender), Some(invitation)) => heartbeat_sender.follow(invitation),
            (Some(heartbeat_sender), None) => heartbeat_sender.rest(),
            (None, _) => {}
        }
        Ok((first, messages))
    }

    async fn deliver(&self, message: SessionMessage) {
        if let Some(heartbeat_sender) = self.heartbeat_sender {
            let managers = message.managers.iter().filter_map(|manager| manager.peer.as_ref());
            heartbeat_sender.know(managers.map(|peer| peer.addr.as_str()));
        }
        if let Some(overlays) = self.config.executor.mixed_overlays() {
            overlays.observe(&message);
        }
        if let Some(node) = &message.node {
            self.config.executor.configure(node).await;
        }
        // The receiver may be shutting down.
        let _ = self.config.messages.send(message).await;
    }

    async fn watch(&self, mut messages: Streaming<SessionMessage>) -> Result<(), Status> {
        while let Some(message) = messages.message().await? {
            self.deliver(message).await;
        }
        Ok(())
    }

    async fn heartbeat(&self, id: &str, heartbeats: &Heartbeats) -> Result<(), Status> {
        let mut dispatcher = self.dispatcher();
        loop {
            let request = dispatcher.heartbeat(HeartbeatRequest { session_id: id.to_owned() });
            heartbeats.asked();
            let answer = tokio::time::timeout(HEARTBEAT_ANSWER_MAX, request).await;
            let answer =
                answer.map_err(|_| Status::deadline_exceeded("a heartbeat was not answered"))??;
            let period = answer.into_inner().period.as_ref().map_or_default(to_duration);
            let period = period.max(PERIOD_MIN);
            heartbeats.answered(period);
            let has_datagrams = heartbeats.has_datagram_answers(period);
            tokio::time::sleep(if has_datagrams { period } else { period.min(QUIET_MAX) }).await;
            for _ in 1..IDLE_PERIODS {
                if heartbeats.has_datagram_answers(period) {
                    tokio::time::sleep(period).await;
                }
            }
        }
    }

    async fn assignments(&self, id: &str) -> Result<(), Status> {
        let request = AssignmentsRequest { session_id: id.to_owned() };
        let mut stream = self.dispatcher().assignments(request).await?.into_inner();
        let mut applied = String::new();
        while let Some(message) = stream.message().await? {
            let complete = message.r#type() == swarm_proto::v1::assignments_message::Type::Complete;
            if !complete && message.applies_to != applied {
                return Err(Status::data_loss("an assignment was missed"));
            }
            applied.clone_from(&message.results_in);
            debug!(changes = message.changes.len(), complete, "assignments");
            self.worker.assign(message).await;
        }
        Ok(())
    }

    async fn report(&self, id: &str) -> Result<(), Status> {
        let mut dispatcher = self.dispatcher();
        loop {
            let updates = self.reporter.take().await;
            let mut guard =
                PutBackOnDrop { reporter: self.reporter, updates: Some(updates.clone()) };
            let request = UpdateTaskStatusRequest { session_id: id.to_owned(), updates };
            dispatcher.update_task_status(request).await?;
            guard.updates = None;
        }
    }

    async fn report_volumes(&self, id: &str) -> Result<(), Status> {
        let Some(volumes) = self.config.executor.cluster_volumes() else {
            return std::future::pending().await;
        };
        loop {
            let updates = volumes.reports().await;
            let request =
                UpdateVolumeStatusRequest { session_id: id.to_owned(), updates: updates.clone() };
            self.dispatcher().update_volume_status(request).await?;
            volumes.reported(updates);
        }
    }

    async fn subscriptions(&self) -> Result<(), Status> {
        let mut broker = LogBrokerClient::new(self.channel.clone());
        let mut stream = match broker.listen_subscriptions(ListenSubscriptionsRequest {}).await {
            Ok(stream) => stream.into_inner(),
            // A manager that does not have a log broker yet is no reason to end the session.
            Err(status) if status.code() == tonic::Code::Unimplemented => {
                return std::future::pending().await;
            }
            Err(status) => return Err(status),
        };
        let mut subscriptions =
            Subscriptions::new(self.config.node_id.clone(), self.worker.clone(), broker);
        while let Some(message) = stream.message().await? {
            subscriptions.handle(message);
        }
        Ok(())
    }
}

/// Ends the session when a part of the node's description changes. The manager learns it from the next registration.
async fn description_change<T>(mut part: watch::Receiver<T>, what: &str) -> Result<(), Status> {
    match part.changed().await {
        Ok(()) => Err(Status::ok(format!("this node's {what} has changed"))),
        Err(_) => std::future::pending().await,
    }
}

/// Returns statuses to the reporter unless the manager accepted them, even if the session is dropped.
struct PutBackOnDrop<'a> {
    reporter: &'a Reporter,
    updates: Option<Vec<swarm_proto::v1::update_task_status_request::TaskStatusUpdate>>,
}

impl Drop for PutBackOnDrop<'_> {
    fn drop(&mut self) {
        if let Some(updates) = self.updates.take() {
            self.reporter.put_back(updates);
        }
    }
}
