//! Fakes of the API's two interfaces, and a way to send single requests to the router.

mod backup;
mod bad_input;
mod changes;
mod cli;
mod control;
mod engine;
mod engine_requests;
mod files;
mod origins;
mod requests;
mod tls;
mod transfer;

use std::sync::Arc;

use axum::body::Body;
use http::{Method, Request};
use http_body_util::BodyExt;
use parking_lot::Mutex;
use swarm_proto::Channel;
use tower::ServiceExt;

use crate::cluster::{
    Cluster, ClusterError, ClusterStatus, InitRequest, JoinRequest, LocalState, RestoreRequest,
    refusal,
};
use crate::router;
use crate::state::{ApiState, DaemonInfo};

pub(crate) use control::FakeControl;
pub(crate) use engine::FakeEngine;

/// A manager with a fake control service, or a node outside of any swarm.
#[derive(Default)]
pub(crate) struct FakeCluster {
    pub(crate) status: ClusterStatus,
    pub(crate) control: Option<FakeControl>,
    pub(crate) inits: Mutex<Vec<InitRequest>>,
    pub(crate) joins: Mutex<Vec<JoinRequest>>,
}

#[swarm_base::boxed]
impl Cluster for FakeCluster {
    async fn init(&self, request: InitRequest) -> Result<String, ClusterError> {
        if self.control.is_some() {
            return Err(refusal::already_in_swarm());
        }
        self.inits.lock().push(request);
        Ok("node1".to_owned())
    }

    async fn join(&self, request: JoinRequest) -> Result<(), ClusterError> {
        self.joins.lock().push(request);
        Ok(())
    }

    async fn leave(&self, _: bool) -> Result<(), ClusterError> {
        self.control.as_ref().map(drop).ok_or_else(refusal::no_swarm)
    }

    async fn backup(&self, key: Option<String>) -> Result<Vec<u8>, ClusterError> {
        self.control.as_ref().ok_or_else(refusal::not_a_manager)?;
        Ok(format!("backup with {key:?}").into_bytes())
    }

    async fn restore(&self, request: RestoreRequest) -> Result<String, ClusterError> {
        if self.control.is_some() {
            return Err(refusal::already_in_swarm());
        }
        let how = if request.force { "forced" } else { "restored" };
        Ok(format!(
            "{} {how} at {}",
            String::from_utf8_lossy(&request.file),
            request.advertise_addr
        ))
    }

    async fn unlock(&self, _: String) -> Result<(), ClusterError> {
        Err(refusal::not_locked())
    }

    async fn unlock_key(&self) -> Result<String, ClusterError> {
        Ok(String::new())
    }

    fn status(&self) -> ClusterStatus {
        self.status.clone()
    }

    fn control(&self) -> Result<Channel, ClusterError> {
        self.control.as_ref().map(FakeControl::channel).ok_or_else(refusal::not_a_manager)
    }
}

/// The API of a node with these fakes.
pub(crate) struct Api {
    pub(crate) cluster: Arc<FakeCluster>,
    pub(crate) engine: Arc<FakeEngine>,
}

impl Api {
    /// A node outside of any swarm.
    pub(crate) fn alone() -> Self {
        Self { cluster: Arc::default(), engine: Arc::default() }
    }

    /// A manager whose control service returns these responses.
    pub(crate) fn manager(control: FakeControl) -> Self {
        let status = ClusterStatus {
            state: LocalState::Active,
            node_id: "node1".to_owned(),
            node_addr: "10.0.0.1".to_owned(),
            control_available: true,
            ..Default::default()
        };
        let cluster = FakeCluster { status, control: Some(control), ..Default::default() };
        Self { cluster: Arc::new(cluster), engine: Arc::default() }
    }

    pub(crate) fn state(&self) -> ApiState {
        ApiState::new(self.cluster.clone(), self.engine.clone(), DaemonInfo::default())
    }

    pub(crate) async fn send(&self, request: Request<Body>) -> http::Response<Body> {
        router::build(self.state()).oneshot(request).await.expect("infallible")
    }

    /// Sends a request with a JSON body, unless it is empty; returns status and body. Removes the newline at the end of
    /// bodies that are not streamed.
    pub(crate) async fn call(&self, method: Method, uri: &str, body: &str) -> (u16, String) {
        let mut request =
            Request::builder().method(method).uri(uri).header("content-length", body.len());
        if !body.is_empty() {
            request = request.header("content-type", "application/json");
        }
        let request = request.body(Body::from(body.to_owned())).expect("request");
        let response = self.send(request).await;
        let status = response.status().as_u16();
        let is_whole = http_body::Body::size_hint(response.body()).exact().is_some();
        let bytes = response.into_body().collect().await.expect("body").to_bytes();
        let text = String::from_utf8_lossy(&bytes);
        let line = text.strip_suffix('\n').filter(|_| is_whole);
        (status, line.unwrap_or(&text).to_owned())
    }

    pub(crate) async fn post(&self, uri: &str, body: &str) -> (u16, String) {
        self.call(Method::POST, uri, body).await
    }
}
