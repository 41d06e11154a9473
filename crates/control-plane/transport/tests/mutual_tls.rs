//! Tests joining, authorization and renewal over real mutual TLS on loopback, with a CA that signs at once.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use swarm_ca::rpc_error_text;
use swarm_ca::{
    CaError, CertificateFiles, Identity, JoinToken, NodeCertificate, PeerIdentity, Role, RootCa,
    SigningRequest, TlsMaterials, Validity,
};
use swarm_proto::v1::ca_client::CaClient;
use swarm_proto::v1::ca_server::{Ca, CaServer};
use swarm_proto::v1::issuance_status::State;
use swarm_proto::v1::node_ca_server::{NodeCa, NodeCaServer};
use swarm_proto::v1::*;
use swarm_transport::{
    CertificateRequest, Credentials, Lanes, OTHER_ROOT, Renewer, claimed_at, connect, connect_raft,
    download_root_ca, manager_at, request_certificate, require, serve,
};
use tokio::net::TcpListener;
use tonic::service::Routes;
use tonic::{Request, Response, Status};

const CLUSTER: &str = "cluster1";

fn identity(node_id: &str, role: Role, organization: &str) -> Identity {
    Identity { node_id: node_id.into(), role, organization: organization.into() }
}

/// Signs any request with the right token. Renews members' certificates as managers.
#[derive(Clone)]
struct Authority {
    root: RootCa,
    token: JoinToken,
    issued: Arc<Mutex<Vec<(String, Certificate)>>>,
    tokens_seen: Arc<Mutex<Vec<String>>>,
}

#[swarm_base::boxed]
impl NodeCa for Authority {
    async fn issue_node_certificate(
        &self,
        request: Request<IssueNodeCertificateRequest>,
    ) -> Result<Response<IssueNodeCertificateResponse>, Status> {
        let member =
            request.extensions().get::<PeerIdentity>().and_then(|peer| peer.identity.clone());
        let request = request.into_inner();
        self.tokens_seen.lock().push(request.token.clone());
        let identity = match member {
            Some(member) => identity(&member.node_id, Role::Manager, CLUSTER),
            None if self.token.matches(&request.token) => identity("joined", Role::Worker, CLUSTER),
            None => {
                return Err(Status::invalid_argument(
                    "A valid join token is necessary to join this cluster",
                ));
            }
        };
        let chain = self.root.sign(&request.csr, &identity, Duration::from_secs(7200)).unwrap();
        let certificate =
            Certificate { csr: request.csr, certificate: chain, ..Default::default() };
        self.issued.lock().push((identity.node_id.clone(), certificate));
        Ok(Response::new(IssueNodeCertificateResponse {
            node_id: identity.node_id,
            ..Default::default()
        }))
    }

    async fn node_certificate_status(
        &self,
        request: Request<NodeCertificateStatusRequest>,
    ) -> Result<Response<NodeCertificateStatusResponse>, Status> {
        let id = request.into_inner().node_id;
        let certificate =
            self.issued.lock().iter().rev().find(|(n, _)| *n == id).map(|(_, c)| c.clone());
        let status = Some(IssuanceStatus { state: State::Issued as i32, ..Default::default() });
        Ok(Response::new(NodeCertificateStatusResponse { status, certificate }))
    }

    async fn withdraw_node(
        &self,
        _request: Request<swarm_proto::v1::WithdrawNodeRequest>,
    ) -> Result<Response<swarm_proto::v1::WithdrawNodeResponse>, Status> {
        Err(Status::unimplemented("as a stock manager"))
    }
}

#[swarm_base::boxed]
impl Ca for Authority {
    async fn get_root_ca_certificate(
        &self,
        _request: Request<GetRootCaCertificateRequest>,
    ) -> Result<Response<GetRootCaCertificateResponse>, Status> {
        let certificate = self.root.certificates_pem().to_vec();
        Ok(Response::new(GetRootCaCertificateResponse { certificate }))
    }

    async fn get_unlock_key(
        &self,
        request: Request<GetUnlockKeyRequest>,
    ) -> Result<Response<GetUnlockKeyResponse>, Status> {
        require(&request, &[Role::Manager], CLUSTER)?;
        Ok(Response::new(GetUnlockKeyResponse::default()))
    }
}

/// Starts a manager. Returns its CA, materials and address.
async fn manager() -> (Authority, TlsMaterials, SocketAddr) {
    let root = RootCa::create().unwrap();
    let materials =
        TlsMaterials::issue(root.clone(), &identity("manager", Role::Manager, CLUSTER)).unwrap();
    let token = JoinToken::generate(root.digest());
    let authority = Authority { root, token, issued: Arc::default(), tokens_seen: Arc::default() };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap();
    let mut routes = Routes::default();
    routes = routes
        .add_service(NodeCaServer::new(authority.clone()))
        .add_service(CaServer::new(authority.clone()));
    tokio::spawn(serve(
        listener,
        materials.clone(),
        routes,
        Lanes::default(),
        std::future::pending(),
    ));
    (authority, materials, addr)
}

async fn join(addr: SocketAddr, token: &JoinToken) -> Result<(RootCa, NodeCertificate), CaError> {
    let root = download_root_ca(&addr.to_string(), token.digest()).await?;
    let channel = connect(&addr.to_string(), Credentials::Joining(root.clone()))?;
    let request = CertificateRequest { token: token.to_string(), availability: 0 };
    let issued = request_certificate(channel, &root, &request).await?;
    Ok((root, issued.certificate))
}

async fn unlock_key(addr: SocketAddr, credentials: Credentials) -> Result<(), Status> {
    let channel = connect(&addr.to_string(), credentials).unwrap();
    CaClient::new(channel).get_unlock_key(GetUnlockKeyRequest {}).await.map(|_| ())
}

#[tokio::test]
async fn a_worker_joins_and_may_not_make_manager_calls() {
    let (authority, _, addr) = manager().await;
    let (root, node) = join(addr, &authority.token).await.unwrap();
    assert_eq!(*node.identity(), identity("joined", Role::Worker, CLUSTER));
    let refused = unlock_key(addr, Credentials::Member(TlsMaterials::new(root, node).unwrap()))
        .await
        .unwrap_err();
    assert_eq!(
        rpc_error_text(&refused),
        "rpc error: code = PermissionDenied desc = \
         Permission denied: remote certificate not part of OUs: [swarm-manager]"
    );
    let anonymous = unlock_key(addr, Credentials::Joining(authority.root)).await.unwrap_err();
    assert_eq!(anonymous.message(), "no client certificates in request");
}

#[tokio::test]
async fn a_wrong_token_is_refused() {
    let (authority, _, addr) = manager().await;
    let wrong = JoinToken::generate(authority.root.digest());
    let error = join(addr, &wrong).await.map(|_| ()).unwrap_err();
    assert_eq!(
        error.to_string(),
        "rpc error: code = InvalidArgument desc = A valid join token is necessary to join this cluster"
    );
}

#[tokio::test]
async fn no_token_is_sent_to_a_server_with_a_wrong_root() {
    let (authority, _, addr) = manager().await;
    let foreign = JoinToken::generate(RootCa::create().unwrap().digest());
    let error = join(addr, &foreign).await.map(|_| ()).unwrap_err();
    std::assert_matches!(&error, CaError::FingerprintMismatch { expected } if *expected == foreign.digest().to_hex());
    // Nor over a connection to a server whose certificate the expected root didn't issue.
    let channel =
        connect(&addr.to_string(), Credentials::Joining(RootCa::create().unwrap())).unwrap();
    let request = CertificateRequest { token: foreign.to_string(), availability: 0 };
    request_certificate(channel, &authority.root, &request).await.map(|_| ()).unwrap_err();
    assert!(authority.tokens_seen.lock().is_empty());
}

#[tokio::test]
async fn foreign_and_expired_certificates_are_refused() {
    let (authority, _, addr) = manager().await;
    let root = authority.root.clone();
    let member = |role, organization| {
        Credentials::Member(
            TlsMaterials::issue(root.clone(), &identity("x", role, organization)).unwrap(),
        )
    };
    unlock_key(addr, member(Role::Manager, CLUSTER)).await.unwrap();
    // Another organization under the same root: the client refuses the server first.
    let refused = unlock_key(addr, member(Role::Manager, "other")).await.unwrap_err();
    assert!(format!("{refused:?}").contains("not that of a manager of this swarm"), "{refused:?}");
    // A certificate of the right name from another root.
    let impostor = RootCa::create().unwrap();
    let (key, chain) = impostor.issue(&identity("x", Role::Manager, CLUSTER)).unwrap();
    assert!(NodeCertificate::from_pem(&chain, &key, &root).is_err());
    // The same happens after a restore from before a root rotation. The error tells the node that it cannot rejoin.
    let other = TlsMaterials::issue(impostor, &identity("x", Role::Manager, CLUSTER)).unwrap();
    let refused = unlock_key(addr, Credentials::Member(other.clone())).await.unwrap_err();
    let expect = format!("{addr} has a {OTHER_ROOT}");
    assert!(refused.message().starts_with(&expect), "{refused:?}");
    assert!(refused.message().contains("docker swarm leave"), "{refused:?}");
    // The manager's claimed identity is still readable.
    let addr_text = addr.to_string();
    assert!(manager_at(&addr_text, &other).await.is_err());
    let claimed = claimed_at(&addr_text).await.unwrap();
    assert_eq!(claimed, identity("manager", Role::Manager, CLUSTER));
    // An expired certificate of ours.
    let request = SigningRequest::generate().unwrap();
    let hour = Duration::from_secs(3600);
    let past =
        Validity { not_before: SystemTime::now() - 3 * hour, not_after: SystemTime::now() - hour };
    let chain =
        root.sign_for(request.csr_pem(), &identity("x", Role::Manager, CLUSTER), past).unwrap();
    let untrusted = NodeCertificate::from_pem(&chain, request.key_pem(), &root).unwrap_err();
    assert!(matches!(&untrusted, CaError::Untrusted(why) if why.contains("clock")), "{untrusted}");
    let expired =
        NodeCertificate::from_pem_even_if_expired(&chain, request.key_pem(), &root).unwrap();
    let recently_expired = TlsMaterials::new(root.clone(), expired).unwrap();
    unlock_key(addr, Credentials::Member(recently_expired.clone())).await.unwrap_err();
    // A certificate that expired too long ago is refused after the handshake. The node still gets the reason.
    let past = Validity {
        not_before: SystemTime::UNIX_EPOCH + 24 * hour,
        not_after: SystemTime::UNIX_EPOCH + 48 * hour,
    };
    let chain =
        root.sign_for(request.csr_pem(), &identity("x", Role::Worker, CLUSTER), past).unwrap();
    let expired =
        NodeCertificate::from_pem_even_if_expired(&chain, request.key_pem(), &root).unwrap();
    let credentials = Credentials::Member(TlsMaterials::new(root.clone(), expired).unwrap());
    let refused = unlock_key(addr, credentials.clone()).await.unwrap_err();
    let expect =
        format!("this node's certificate expired on 1970-01-03, and {addr} no longer accepts it");
    assert!(refused.message().starts_with(&expect), "{refused:?}");
    // If no server listens, the certificate is not the reason.
    let port = swarm_testkit::reserve_port();
    let refused = unlock_key(port, credentials).await.unwrap_err();
    assert!(refused.message().contains("refused"), "{refused:?}");
    // An expired certificate is not accepted from a server either, and the error says that a clock may be wrong.
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap();
    tokio::spawn(serve(
        listener,
        recently_expired,
        Routes::default(),
        Lanes::default(),
        std::future::pending(),
    ));
    let refused = unlock_key(addr, Credentials::Joining(root)).await.unwrap_err();
    assert!(format!("{refused:?}").contains("compare this node's clock"), "{refused:?}");
}

#[tokio::test]
async fn a_renewed_certificate_is_used_at_once_and_saved() {
    let (authority, _, addr) = manager().await;
    let (root, node) = join(addr, &authority.token).await.unwrap();
    let directory = tempfile::tempdir().unwrap();
    let files = CertificateFiles::in_state(directory.path());
    files.save_root(&root).unwrap();
    let materials = TlsMaterials::new(root, node).unwrap();
    let renewer = Renewer::new(materials.clone(), files.clone());
    let mut changes = materials.changes();
    let driver = tokio::spawn({
        let renewer = renewer.clone();
        async move {
            let managers = |materials: &TlsMaterials| {
                connect(&addr.to_string(), Credentials::Member(materials.clone())).ok()
            };
            renewer.run(managers).await
        }
    });
    renewer.renew_now();
    changes.changed().await;
    assert_eq!(materials.wait_for(|i| i.role == Role::Manager).await.node_id, "joined");
    assert_eq!(files.load().unwrap().identity().role, Role::Manager);
    unlock_key(addr, Credentials::Member(materials)).await.unwrap();
    driver.abort();
}

#[tokio::test]
async fn a_channel_reconnects_by_itself() {
    let root = RootCa::create().unwrap();
    let materials =
        TlsMaterials::issue(root.clone(), &identity("manager", Role::Manager, CLUSTER)).unwrap();
    let token = JoinToken::generate(root.digest());
    let authority = Authority { root, token, issued: Arc::default(), tokens_seen: Arc::default() };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap();
    let channel = connect(&addr.to_string(), Credentials::Member(materials.clone())).unwrap();
    let mut client = CaClient::new(channel);
    let mut listener = Some(listener);
    for _ in 0..2 {
        let socket = match listener.take() {
            Some(listener) => listener,
            None => TcpListener::bind(addr).await.unwrap(),
        };
        let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
        let routes = Routes::new(CaServer::new(authority.clone()));
        let server =
            tokio::spawn(serve(socket, materials.clone(), routes, Lanes::default(), async {
                drop(stopped.await)
            }));
        // After a restart, the first call may still fail because the old connection ended.
        while client.get_unlock_key(GetUnlockKeyRequest {}).await.is_err() {
            tokio::task::yield_now().await;
        }
        stop.send(()).unwrap();
        server.await.unwrap().unwrap();
        client.get_unlock_key(GetUnlockKeyRequest {}).await.unwrap_err();
    }
}

#[test]
fn addresses_are_checked() {
    for bad in ["", "host", "host:port", "10.0.0.1:2377/x", "a b:1"] {
        assert!(
            matches!(connect(bad, Credentials::Unverified), Err(CaError::InvalidAddress(_))),
            "{bad}"
        );
    }
}

/// Answers with the name of the thread that serves the request.
struct ThreadName;

#[swarm_base::boxed]
impl Ca for ThreadName {
    async fn get_root_ca_certificate(
        &self,
        _request: Request<GetRootCaCertificateRequest>,
    ) -> Result<Response<GetRootCaCertificateResponse>, Status> {
        let certificate = std::thread::current().name().unwrap_or_default().into();
        Ok(Response::new(GetRootCaCertificateResponse { certificate }))
    }

    async fn get_unlock_key(
        &self,
        _request: Request<GetUnlockKeyRequest>,
    ) -> Result<Response<GetUnlockKeyResponse>, Status> {
        Err(Status::unimplemented(""))
    }
}

#[tokio::test]
async fn express_connections_of_managers_are_served_on_their_own_runtime() {
    let express = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .thread_name("express")
        .enable_all()
        .build()
        .unwrap();
    let root = RootCa::create().unwrap();
    let member = |role| TlsMaterials::issue(root.clone(), &identity("m", role, CLUSTER)).unwrap();
    let listen = async |runtime| {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap().to_string();
        let routes = Routes::default().add_service(CaServer::new(ThreadName));
        let materials = member(Role::Manager);
        tokio::spawn(serve(
            listener,
            materials,
            routes,
            Lanes { express: runtime, ..Lanes::default() },
            std::future::pending(),
        ));
        addr
    };
    let with = listen(Some(express.handle().clone())).await;
    let without = listen(None).await;
    for (addr, role, is_express, expect) in [
        (&with, Role::Manager, true, true),
        (&with, Role::Manager, false, false),
        // Only managers get the express runtime.
        (&with, Role::Worker, true, false),
        (&without, Role::Manager, true, false),
    ] {
        let channel = if is_express {
            connect_raft(addr, Credentials::Member(member(role))).map(|(channel, _)| channel)
        } else {
            connect(addr, Credentials::Member(member(role)))
        };
        let mut client = CaClient::new(channel.unwrap());
        for _ in 0..3 {
            let answer = client.get_root_ca_certificate(GetRootCaCertificateRequest {}).await;
            let thread = answer.unwrap().into_inner().certificate;
            assert_eq!(thread == b"express", expect, "{role:?} {is_express}");
        }
    }
    express.shutdown_background();
}

#[test]
#[ignore = "long: the manager is busy for 17 s"]
fn a_call_waits_for_a_manager_that_is_too_busy_to_answer_pings() {
    let runtime =
        || tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
    let server = runtime().unwrap();
    let (_, materials, addr) = server.block_on(manager());
    runtime().unwrap().block_on(async {
        let channel = connect(&addr.to_string(), Credentials::Member(materials)).unwrap();
        let mut client = CaClient::new(channel);
        client.get_unlock_key(GetUnlockKeyRequest {}).await.unwrap();

        let (started, is_busy) = tokio::sync::oneshot::channel();
        server.spawn(async {
            started.send(()).unwrap();
            std::thread::sleep(Duration::from_secs(17));
        });
        is_busy.await.unwrap();
        client.get_unlock_key(GetUnlockKeyRequest {}).await.unwrap();
    });
}
