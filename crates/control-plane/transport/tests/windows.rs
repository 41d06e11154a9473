//! Tests the HTTP/2 windows of connections between members, and the round trip that a server measures, on loopback.

use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use swarm_ca::{Identity, PeerIdentity, Role, RootCa, TlsMaterials};
use swarm_proto::Channel;
use swarm_proto::tunnels::tunnels_client::TunnelsClient;
use swarm_proto::tunnels::tunnels_server::{Tunnels, TunnelsServer};
use swarm_proto::tunnels::{Chunk, ListenRequest, Offer};
use swarm_transport::{Credentials, Lanes, connect, connect_raft, serve};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tonic::service::Routes;
use tonic::{Request, Response, Status, Streaming};

/// A little less than the window of a stream, and more than the default windows and buffers of the HTTP/2 library.
const CHUNKS: usize = 126;
const STREAMS: usize = 3;

/// Sends chunks on every stream, and reads none.
#[derive(Clone)]
struct Deaf {
    /// Gets a message whenever a stream has sent its last chunk.
    sent: mpsc::UnboundedSender<()>,
    /// Keeps the requests open.
    unread: mpsc::UnboundedSender<Streaming<Chunk>>,
}

fn chunks(sent: mpsc::UnboundedSender<()>) -> BoxStream<'static, Chunk> {
    let chunk = Chunk { data: vec![0; 32 << 10].into(), ..Chunk::default() };
    let last = stream::once(async move {
        sent.send(()).expect("the test waits");
        Chunk::default()
    });
    stream::repeat(chunk).take(CHUNKS).chain(last).boxed()
}

#[swarm_base::boxed]
impl Tunnels for Deaf {
    type OpenStream = BoxStream<'static, Result<Chunk, Status>>;
    type ListenStream = stream::Empty<Result<Offer, Status>>;
    type AcceptStream = Self::OpenStream;

    async fn open(
        &self,
        request: Request<Streaming<Chunk>>,
    ) -> Result<Response<Self::OpenStream>, Status> {
        self.unread.send(request.into_inner()).expect("the test waits");
        Ok(Response::new(chunks(self.sent.clone()).map(Ok).chain(stream::pending()).boxed()))
    }

    async fn listen(
        &self,
        request: Request<ListenRequest>,
    ) -> Result<Response<Self::ListenStream>, Status> {
        let peer = request.extensions().get::<PeerIdentity>().expect("a peer");
        assert!(!peer.round_trip.is_zero());
        Ok(Response::new(stream::empty()))
    }

    async fn accept(
        &self,
        _: Request<Streaming<Chunk>>,
    ) -> Result<Response<Self::AcceptStream>, Status> {
        Err(Status::unimplemented("not needed"))
    }
}

async fn fill_windows(dial: fn(&str, Credentials) -> Channel) {
    let identity = Identity { node_id: "m".into(), role: Role::Manager, organization: "c".into() };
    let root = RootCa::create().expect("a root");
    let materials = TlsMaterials::issue(root, &identity).expect("a certificate");
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let addr = listener.local_addr().expect("an address").to_string();
    let (sent, mut finished) = mpsc::unbounded_channel();
    let (unread, _requests) = mpsc::unbounded_channel();
    let routes = Routes::new(TunnelsServer::new(Deaf { sent: sent.clone(), unread }));
    let lanes = Lanes { express: Some(tokio::runtime::Handle::current()), ..Lanes::default() };
    tokio::spawn(serve(listener, materials.clone(), routes, lanes, std::future::pending()));

    let mut client = TunnelsClient::new(dial(&addr, Credentials::Member(materials)));
    let mut responses = Vec::new();
    for _ in 0..STREAMS {
        responses.push(client.open(chunks(sent.clone())).await.expect("a stream"));
    }
    for _ in 0..2 * STREAMS {
        finished.recv().await;
    }
    client.listen(ListenRequest {}).await.expect("an answer");
}

#[tokio::test]
async fn unread_streams_take_megabytes_and_hold_up_no_other_call() {
    let both = async {
        fill_windows(|addr, credentials| connect(addr, credentials).expect("a channel")).await;
        fill_windows(|addr, credentials| connect_raft(addr, credentials).expect("a channel").0)
            .await;
    };
    tokio::time::timeout(Duration::from_secs(60), both).await.expect("nothing waits for a window");
}
