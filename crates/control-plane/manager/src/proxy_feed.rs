//! The gRPC service `Feed`: sends routes and keys to the nodes of the HTTP proxy, and takes their reports.

use std::sync::Arc;
use std::time::Instant;

use futures::stream::BoxStream;
use futures::{FutureExt as _, StreamExt as _};
use parking_lot::Mutex;
use swarm_ca::Role;
use swarm_dispatcher::authorizer;
use swarm_proto::proxy::{Done, FollowRequest, Traffic, Update, feed_server};
use swarm_sites::routes::{self, Routes};
use swarm_sites::service::runs_on;
use swarm_sites::traffic::Ledger;
use swarm_store::{Store, Tables, Watch};
use tonic::{Request, Response, Status};

use crate::failure::Failure;

/// The service.
#[derive(Clone)]
pub(crate) struct ProxyFeed {
    pub(crate) store: Store,
    pub(crate) traffic: Arc<Mutex<Ledger>>,
}

struct Follower {
    store: Store,
    watch: Watch,
    request: Request<FollowRequest>,
    sent: Update,
}

#[tonic::async_trait]
impl feed_server::Feed for ProxyFeed {
    type FollowStream = BoxStream<'static, Result<Update, Status>>;

    async fn follow(
        &self,
        request: Request<FollowRequest>,
    ) -> Result<Response<Self::FollowStream>, Status> {
        authorize(&self.store.view(), &request)?;
        let follower = Follower {
            store: self.store.clone(),
            watch: self.store.watch(routes::SOURCES),
            request,
            sent: Update::default(),
        };
        let updates = futures::stream::try_unfold(follower, |mut follower| async move {
            Ok(Some((follower.next().await?, follower)))
        });
        Ok(Response::new(updates.boxed()))
    }

    async fn report(&self, request: Request<Traffic>) -> Result<Response<Done>, Status> {
        let tables = self.store.view();
        authorize(&tables, &request)?;
        let failed = self.traffic.lock().add(&tables, request.into_inner(), Instant::now());
        for update in failed {
            self.store
                .update(|transaction| update.roll_back(transaction))
                .await
                .map_err(Failure::from)?;
        }
        Ok(Response::new(Done::default()))
    }
}

impl Follower {
    async fn next(&mut self) -> Result<Update, Status> {
        loop {
            if self.sent.routing.is_some() {
                while !routes::are_touched_by(&self.watch.next().await) {}
                // One update covers all commits so far.
                while self.watch.next().now_or_never().is_some() {}
            }
            let tables = self.store.view();
            authorize(&tables, &self.request)?;
            let routes = Routes::of(&tables);
            let update = Update {
                routing: news(&mut self.sent.routing, routes.routing(&tables)),
                certificates: news(&mut self.sent.certificates, routes.certificates(&tables)),
                ..Update::default()
            };
            if update != Update::default() {
                return Ok(update);
            }
        }
    }
}

fn news<T: Clone + PartialEq>(sent: &mut Option<T>, current: T) -> Option<T> {
    (sent.as_ref() != Some(&current)).then(|| sent.insert(current).clone())
}

fn authorize<T>(tables: &Tables, request: &Request<T>) -> Result<(), Status> {
    let caller = authorizer(tables)?.require_caller(request, &[Role::Worker, Role::Manager])?;
    if runs_on(tables, &caller.node_id) {
        Ok(())
    } else {
        Err(Status::permission_denied("this node has no task of the proxy"))
    }
}
