//! The gRPC service `Feed`: sends routes and keys to the nodes of the HTTP proxy, and takes their reports.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::stream::BoxStream;
use futures::{FutureExt as _, StreamExt as _};
use parking_lot::Mutex;
use swarm_ca::Role;
use swarm_dispatcher::authorizer;
use swarm_proto::proxy::{
    Certificates, Done, FollowRequest, Routing, Traffic, Update, feed_server,
};
use swarm_sites::routes::{self, Routes};
use swarm_sites::service::runs_on;
use swarm_sites::traffic::{Consequences, Ledger};
use swarm_store::{Store, Tables, Watch};
use swarm_task_rules::proxy::news;
use tonic::{Request, Response, Status};

use crate::failure::Failure;

/// Tasks change far more often than routes, so the feed does not watch them. It looks this often while they matter.
const TASKS_INTERVAL: Duration = Duration::from_secs(1);

/// Answers the calls of the gRPC service `Feed`.
#[derive(Clone)]
pub(crate) struct ProxyFeed {
    pub(crate) store: Store,
    pub(crate) traffic: Arc<Mutex<Ledger>>,
    latest: Arc<Mutex<Sites>>,
}

/// What the proxies get. It is derived once for all nodes, and a part that has not changed keeps its address.
#[derive(Clone, Default)]
struct Sites {
    version: u64,
    depend_on_tasks: bool,
    routing: Option<Arc<Routing>>,
    certificates: Option<Arc<Certificates>>,
}

struct Follower {
    feed: ProxyFeed,
    watch: Watch,
    request: Request<FollowRequest>,
    sent: Sites,
}

impl ProxyFeed {
    pub(crate) fn new(store: Store) -> Self {
        Self { store, traffic: Arc::default(), latest: Arc::default() }
    }

    fn sites(&self, tables: &Tables) -> Sites {
        let mut latest = self.latest.lock();
        if latest.version != tables.version() || latest.routing.is_none() {
            let routes = Routes::of(tables);
            latest.version = tables.version();
            latest.depend_on_tasks = routes.depend_on_tasks(tables);
            replace(&mut latest.routing, routes.routing(tables));
            replace(&mut latest.certificates, routes.certificates(tables));
        }
        latest.clone()
    }
}

#[swarm_base::boxed]
impl feed_server::Feed for ProxyFeed {
    type FollowStream = BoxStream<'static, Result<Update, Status>>;

    async fn follow(
        &self,
        request: Request<FollowRequest>,
    ) -> Result<Response<Self::FollowStream>, Status> {
        authorize(&self.store.view(), &request)?;
        let follower = Follower {
            feed: self.clone(),
            watch: self.store.watch(routes::SOURCES),
            request,
            sent: Sites::default(),
        };
        let updates = futures::stream::try_unfold(follower, |mut follower| async move {
            Ok(Some((follower.next().await?, follower)))
        });
        Ok(Response::new(updates.boxed()))
    }

    async fn report(&self, request: Request<Traffic>) -> Result<Response<Done>, Status> {
        let tables = self.store.view();
        let node_id = authorize(&tables, &request)?;
        let Consequences { failed_updates, verdicts } =
            self.traffic.lock().add(&tables, &node_id, request.into_inner(), Instant::now());
        for update in failed_updates {
            self.store
                .update(|transaction| update.roll_back(transaction))
                .await
                .map_err(Failure::from)?;
        }
        for verdict in verdicts {
            self.store
                .update(|transaction| verdict.record(transaction))
                .await
                .map_err(Failure::from)?;
        }
        Ok(Response::new(Done::default()))
    }
}

impl Follower {
    async fn await_change(&mut self) {
        let change = async { while !routes::are_touched_by(&self.watch.next().await) {} };
        if self.sent.depend_on_tasks {
            // Either way it is time to look again.
            let _ = tokio::time::timeout(TASKS_INTERVAL, change).await;
        } else {
            change.await;
        }
    }

    async fn next(&mut self) -> Result<Update, Status> {
        loop {
            if self.sent.routing.is_some() {
                self.await_change().await;
                // One update covers all commits so far.
                while self.watch.next().now_or_never().is_some() {}
            }
            let tables = self.feed.store.view();
            authorize(&tables, &self.request)?;
            let sites = self.feed.sites(&tables);
            let update = Update {
                routing: news(&self.sent.routing, &sites.routing),
                certificates: news(&self.sent.certificates, &sites.certificates),
                ..Update::default()
            };
            self.sent = sites;
            if update != Update::default() {
                return Ok(update);
            }
        }
    }
}

fn replace<T: PartialEq>(kept: &mut Option<Arc<T>>, current: T) {
    if kept.as_deref() != Some(&current) {
        *kept = Some(Arc::new(current));
    }
}

/// Returns the ID of the caller's node.
fn authorize<T>(tables: &Tables, request: &Request<T>) -> Result<String, Status> {
    let caller = authorizer(tables)?.require_caller(request, &[Role::Worker, Role::Manager])?;
    if runs_on(tables, &caller.node_id) {
        Ok(caller.node_id.as_str().to_owned())
    } else {
        Err(Status::permission_denied("this node has no task of the proxy"))
    }
}
