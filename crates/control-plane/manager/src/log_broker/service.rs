//! The gRPC services Logs (for clients) and LogBroker (for agents). They authorize callers and start streams.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use swarm_ca::Role;
use swarm_dispatcher::{CurrentTerm, Messages, authorizer, channel, standing};
use swarm_proto::id::new_id;
use swarm_proto::v1::{
    ListenSubscriptionsRequest, LogSelector, PublishLogsMessage, PublishLogsResponse,
    SubscribeLogsMessage, SubscribeLogsRequest, SubscriptionMessage, log_broker_server,
    logs_server,
};
use swarm_store::{Kind, Store};
use swarm_transport::Admission;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::feed::Listener;
use super::publish::Publisher;
use super::subscribe::{self, SubscriptionGuard, stopped};
use super::term::Term;

/// The maximum number of messages that wait in a stream for a slow reader. Others wait in the outbox, whose size is
/// known.
const STREAM_MESSAGES_WAITING_MAX: usize = 1;

/// Both services. Clones share them. They serve only while [`LogBroker::run`] is running.
#[derive(Clone)]
pub struct LogBroker {
    shared: Arc<Shared>,
}

struct Shared {
    store: Store,
    term: CurrentTerm<Term>,
    listener_last: AtomicU64,
}

/// Ends a term when [`LogBroker::run`] ends or is dropped.
struct TermGuard<'a>(&'a LogBroker, Arc<Term>);

impl Drop for TermGuard<'_> {
    fn drop(&mut self) {
        self.0.shared.term.end();
        self.1.end();
    }
}

impl LogBroker {
    /// A broker for this store.
    pub fn new(store: Store) -> Self {
        let shared =
            Shared { store, term: CurrentTerm::default(), listener_last: AtomicU64::new(0) };
        Self { shared: Arc::new(shared) }
    }

    /// Serves while this manager is the leader, until `shutdown` completes or the future is dropped.
    pub async fn run(&self, shutdown: impl Future<Output = ()>) {
        let watch = self.shared.store.watch(&[Kind::Task, Kind::Node]);
        let term = Arc::new(Term::new());
        self.shared.term.begin(term.clone());
        let _term = TermGuard(self, term.clone());
        tokio::select! {
            () = term.run(watch) => {}
            () = shutdown => {}
        }
    }

    /// The current term, or one that is about to begin.
    async fn await_term(&self) -> Result<Arc<Term>, Status> {
        self.shared.term.wait().await.ok_or_else(stopped)
    }

    pub(super) fn term(&self) -> Result<Arc<Term>, Status> {
        self.shared.term.get().ok_or_else(stopped)
    }

    /// The ID of the calling node, if it has one of the roles.
    fn caller<T>(&self, request: &Request<T>, roles: &[Role]) -> Result<String, Status> {
        let tables = self.shared.store.view();
        Ok(authorizer(&tables)?.require_caller(request, roles)?.node_id)
    }
}

fn check_selector(selector: Option<&LogSelector>) -> Result<(), Status> {
    let selector =
        selector.ok_or_else(|| Status::invalid_argument("log selector must be provided"))?;
    if selector.service_ids.is_empty()
        && selector.task_ids.is_empty()
        && selector.node_ids.is_empty()
    {
        return Err(Status::invalid_argument("log selector must not be empty"));
    }
    Ok(())
}

#[swarm_base::boxed]
impl logs_server::Logs for LogBroker {
    type SubscribeLogsStream = ReceiverStream<Result<SubscribeLogsMessage, Status>>;

    async fn subscribe_logs(
        &self,
        request: Request<SubscribeLogsRequest>,
    ) -> Result<Response<Self::SubscribeLogsStream>, Status> {
        let caller = self.caller(&request, &[Role::Manager])?;
        let SubscribeLogsRequest { selector, options } = request.into_inner();
        check_selector(selector.as_ref())?;
        let term = self.await_term().await?;
        let id = new_id();
        let message = SubscriptionMessage { id: id.clone(), selector, options, close: false };
        let outbox = term.subscribe(message, &self.shared.store.view());
        let (sender, receiver) = mpsc::channel(STREAM_MESSAGES_WAITING_MAX);
        let store = self.shared.store.clone();
        let is_manager = move || standing(&store.view(), &caller) == Admission::AsCertified;
        let subscription = SubscriptionGuard { term, id };
        tokio::spawn(subscribe::serve(subscription, outbox, sender, is_manager));
        Ok(Response::new(ReceiverStream::new(receiver)))
    }
}

#[swarm_base::boxed]
impl log_broker_server::LogBroker for LogBroker {
    type ListenSubscriptionsStream = Messages<SubscriptionMessage>;

    async fn listen_subscriptions(
        &self,
        request: Request<ListenSubscriptionsRequest>,
    ) -> Result<Response<Self::ListenSubscriptionsStream>, Status> {
        let node_id = self.caller(&request, &[Role::Worker, Role::Manager])?;
        let id = self.shared.listener_last.fetch_add(1, Ordering::Relaxed);
        let listener = Listener::connect(self.term()?, node_id.into(), id);
        let (sender, messages) = channel();
        tokio::spawn(listener.serve(sender));
        Ok(Response::new(messages))
    }

    async fn publish_logs(
        &self,
        request: Request<Streaming<PublishLogsMessage>>,
    ) -> Result<Response<PublishLogsResponse>, Status> {
        let node_id = self.caller(&request, &[Role::Worker, Role::Manager])?;
        let store = self.shared.store.clone();
        let node = node_id.clone();
        let is_member = move || standing(&store.view(), &node) != Admission::Removed;
        Publisher::new(self.term()?, node_id.into())
            .receive(request.into_inner(), is_member)
            .await?;
        Ok(Response::new(PublishLogsResponse {}))
    }
}
