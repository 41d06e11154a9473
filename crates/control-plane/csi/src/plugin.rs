//! A connection to a plugin, with a time limit on every call.
//!
//! Each operation connects anew and asks for the capabilities again, so a plugin may restart at any time.

use std::time::Duration;

use hyper_util::rt::TokioIo;
use swarm_base::log::causes;
use tokio::net::UnixStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Response, Status};

use crate::discovery::Location;
use crate::error::Error;
use crate::spec::controller_client::ControllerClient;
use crate::spec::identity_client::IdentityClient;
use crate::spec::node_client::NodeClient;
use crate::spec::{Capabilities, Empty};

/// For questions that the plugin answers by itself.
pub(crate) const QUESTION_TIMEOUT: Duration = Duration::from_secs(10);
/// For work on a volume. Providers take tens of seconds to attach a disk, and so does formatting a large one.
pub(crate) const WORK_TIMEOUT: Duration = Duration::from_secs(120);
/// The plugin's deadline is this much later than ours, so that a timeout is always reported as one.
const DEADLINE_SLACK: Duration = Duration::from_secs(1);

/// A plugin that has just said that it is ready.
pub(crate) struct Plugin {
    pub(crate) location: Location,
    channel: Channel,
}

impl Plugin {
    pub(crate) async fn connect(location: Location) -> Result<Self, Error> {
        let socket = location.socket.clone();
        let connector = tower::service_fn(move |_| {
            let socket = socket.clone();
            async move { UnixStream::connect(socket).await.map(TokioIo::new) }
        });
        let endpoint = Endpoint::from_static("http://localhost").connect_timeout(QUESTION_TIMEOUT);
        let channel = endpoint.connect_with_connector(connector).await.map_err(|error| {
            Error::Connect { plugin: location.name.clone(), reason: causes(&error) }
        })?;
        let plugin = Self { location, channel };
        let mut identity = plugin.identity();
        let probe = call("Probe", QUESTION_TIMEOUT, Empty {}, |it| identity.probe(it)).await?;
        match probe.ready {
            Some(ready) if !ready.value => Err(Error::NotReady(plugin.location.name)),
            _ => Ok(plugin),
        }
    }

    pub(crate) fn identity(&self) -> IdentityClient<Channel> {
        IdentityClient::new(self.channel.clone())
    }

    pub(crate) fn controller(&self) -> ControllerClient<Channel> {
        ControllerClient::new(self.channel.clone())
    }

    pub(crate) fn node(&self) -> NodeClient<Channel> {
        NodeClient::new(self.channel.clone())
    }
}

/// Makes one call.
pub(crate) async fn call<M, A, F>(
    method: &'static str,
    limit: Duration,
    message: M,
    send: impl FnOnce(Request<M>) -> F,
) -> Result<A, Error>
where
    F: Future<Output = Result<Response<A>, Status>>,
{
    let mut request = Request::new(message);
    request.set_timeout(limit + DEADLINE_SLACK);
    let answer = tokio::time::timeout(limit, send(request)).await;
    let answer = answer.map_err(|_| Error::Timeout { method, limit })?;
    answer.map(Response::into_inner).map_err(|status| Error::of_status(method, &status))
}

/// The result of a call that removes something: a volume that does not exist needs no removal.
pub(crate) fn unless_gone(result: Result<Empty, Error>) -> Result<(), Error> {
    match result {
        Err(error) if !error.is_not_found() => Err(error),
        _ => Ok(()),
    }
}

impl Capabilities {
    pub(crate) fn has(&self, capability: impl Into<i32>) -> bool {
        let wanted = capability.into();
        self.capabilities.iter().filter_map(|it| it.kind.as_ref()).any(|it| it.r#type == wanted)
    }
}
