//! Tests of joining and renewal with the real services and signer, in one process.

use swarm_ca::{CaError, Identity, JoinToken, PeerIdentity, Role, RootCa, TlsMaterials};
use swarm_proto::Channel;
use swarm_proto::v1::ca_client::CaClient;
use swarm_proto::v1::ca_server::CaServer;
use swarm_proto::v1::node_ca_client::NodeCaClient;
use swarm_proto::v1::node_ca_server::NodeCaServer;
use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::*;
use swarm_store::{Error, ImmediateProposer, Store};
use swarm_transport::{CertificateRequest, request_certificate};
use tonic::service::Routes;
use tonic::{Code, Request};
use tower::ServiceExt as _;

use super::{NodeCaService, Rotator, Signer};

const CLUSTER: &str = "cluster1";

struct World {
    store: Store,
    root: RootCa,
    service: NodeCaService,
}

impl World {
    async fn new() -> Self {
        let store = ImmediateProposer::store();
        let root = RootCa::create().expect("created");
        let token = || JoinToken::generate(root.digest()).to_string();
        let annotations = Annotations { name: "default".into(), ..Default::default() };
        let cluster = Cluster {
            id: CLUSTER.into(),
            spec: Some(ClusterSpec { annotations: Some(annotations), ..Default::default() }),
            root_ca: Some(swarm_proto::v1::RootCa {
                ca_cert: root.certificates_pem().to_vec(),
                ca_key: root.key_pem().expect("a key").to_vec(),
                join_tokens: Some(JoinTokens { worker: token(), manager: token() }),
                ..Default::default()
            }),
            ..Default::default()
        };
        store.update(|tx| tx.create(cluster)).await.expect("created");
        let service = NodeCaService::new(store.clone(), CLUSTER);
        let identity = Identity {
            node_id: "leader".into(),
            role: Role::Manager,
            organization: CLUSTER.into(),
        };
        let materials = TlsMaterials::issue(root.clone(), &identity).expect("issued");
        tokio::spawn(Rotator::new(store.clone()).run());
        tokio::spawn(Signer::new(store.clone(), CLUSTER, materials).run());
        Self { store, root, service }
    }

    fn tokens(&self) -> JoinTokens {
        let tables = self.store.view();
        let cluster = tables.cluster().expect("a cluster");
        cluster.root_ca.clone().and_then(|root| root.join_tokens).expect("tokens")
    }

    /// The services as seen by a peer with this identity.
    fn channel(&self, identity: Option<Identity>) -> Channel {
        let routes = Routes::default()
            .add_service(NodeCaServer::new(self.service.clone()))
            .add_service(CaServer::new(self.service.clone()))
            .prepare();
        let peer = PeerIdentity { identity, ..PeerIdentity::default() };
        swarm_proto::channel::local(routes.map_request(move |mut request: http::Request<_>| {
            request.extensions_mut().insert(peer.clone());
            request
        }))
    }

    async fn join(&self, token: String, availability: Availability) -> Result<Identity, CaError> {
        let request = CertificateRequest { token, availability: availability.into() };
        let issued = request_certificate(self.channel(None), &self.root, &request).await?;
        Ok(issued.certificate.identity().clone())
    }

    async fn change(&self, node_id: &str, change: impl Fn(&mut Node)) {
        let node_id = node_id.to_owned();
        self.store
            .update(|tx| {
                let mut node = Node::clone(tx.get::<Node>(&node_id).expect("the node"));
                change(&mut node);
                tx.update(node)
            })
            .await
            .expect("updated");
    }
}

#[tokio::test]
async fn a_manager_below_the_level_in_use_does_not_join() {
    let world = World::new().await;
    let mut cluster = Cluster::clone(world.store.view().cluster().expect("a cluster"));
    cluster.set_link_encryption(LinkEncryption::All);
    world.store.update(|tx| tx.update(cluster)).await.expect("updated");
    let tokens = world.tokens();
    // Docker Engine states no level.
    let csr = swarm_ca::SigningRequest::generate().expect("a key").csr_pem().to_vec();
    let stock =
        |token| IssueNodeCertificateRequest { token, csr: csr.clone(), ..Default::default() };
    let mut client = NodeCaClient::new(world.channel(None));
    let status =
        client.issue_node_certificate(stock(tokens.manager.clone())).await.expect_err("refused");
    assert_eq!(status.code(), Code::InvalidArgument);
    assert!(status.message().contains("while the swarm encrypts links"), "{status}");
    assert!(world.store.view().is_empty::<Node>());
    client.issue_node_certificate(stock(tokens.worker)).await.expect("it can be a worker");
    world.join(tokens.manager, Availability::Active).await.expect("ours can be a manager");
}

#[tokio::test]
async fn the_token_determines_the_role() {
    let world = World::new().await;
    let tokens = world.tokens();
    for (token, availability, role) in [
        (tokens.worker.clone(), Availability::Drain, Role::Worker),
        (tokens.worker, Availability::Active, Role::Worker),
        (tokens.manager, Availability::Active, Role::Manager),
    ] {
        let identity = world.join(token, availability).await.expect("joined");
        assert_eq!((identity.role, identity.organization.as_str()), (role, CLUSTER));
        let tables = world.store.view();
        let node = tables.get::<Node>(&identity.node_id).expect("recorded");
        let spec = node.spec.as_ref().expect("a spec");
        assert_eq!((spec.availability(), node.role()), (availability, role.to_proto()));
        assert_eq!(spec.desired_role(), role.to_proto());
    }
}

#[tokio::test]
async fn a_wrong_token_creates_no_node() {
    let world = World::new().await;
    for token in [String::new(), JoinToken::generate(world.root.digest()).to_string()] {
        let error = world.join(token, Availability::Active).await.expect_err("refused");
        assert_eq!(
            error.to_string(),
            "rpc error: code = InvalidArgument desc = \
             A valid join token is necessary to join this cluster"
        );
    }
    assert_eq!(world.store.view().len::<Node>(), 0);
}

#[tokio::test]
async fn only_its_token_withdraws_a_node_and_only_before_its_first_session() {
    let world = World::new().await;
    let JoinTokens { worker, manager } = world.tokens();
    for (token, has_registered, is_removed) in [
        ("", false, false),
        (&worker, false, false),
        (&manager, true, false),
        (&manager, false, true),
    ] {
        let id = world.join(manager.clone(), Availability::Active).await.expect("joined").node_id;
        world.change(&id, |node| node.description = has_registered.then(Default::default)).await;
        swarm_transport::withdraw(world.channel(None), id.clone(), token).await;
        let tables = world.store.view();
        assert_eq!(tables.get::<Node>(&id).is_none(), is_removed, "{has_registered}");
        let refused = &tables.cluster().expect("a cluster").blacklisted_certificates;
        assert_eq!(refused.contains_key(&id), is_removed);
    }
}

#[tokio::test]
async fn a_renewal_follows_the_role() {
    let world = World::new().await;
    let joined = world.join(world.tokens().worker, Availability::Active).await.expect("joined");
    world.change(&joined.node_id, |node| node.set_role(NodeRole::Manager)).await;
    let channel = world.channel(Some(joined.clone()));
    let renewed = request_certificate(channel, &world.root, &CertificateRequest::default()).await;
    let promoted = Identity { role: Role::Manager, ..joined.clone() };
    assert_eq!(*renewed.expect("renewed").certificate.identity(), promoted);
    // A member of another cluster counts as an anonymous peer without a token.
    let foreign = Identity { organization: "other".into(), ..joined.clone() };
    let channel = world.channel(Some(foreign));
    let refused = request_certificate(channel, &world.root, &CertificateRequest::default()).await;
    std::assert_matches!(refused.map(|_| ()), Err(CaError::Remote(status)) if status.code() == Code::InvalidArgument);
    // A removed node gets nothing.
    world.store.update(|tx| tx.delete::<Node>(&joined.node_id)).await.expect("deleted");
    let channel = world.channel(Some(joined.clone()));
    let refused = request_certificate(channel, &world.root, &CertificateRequest::default()).await;
    let text = format!("node {} not found when attempting to renew certificate", joined.node_id);
    std::assert_matches!(refused.map(|_| ()), Err(CaError::Remote(status)) if status.message() == text);
}

#[tokio::test]
async fn a_renewal_that_waits_for_its_authority_says_why() {
    let world = World::new().await;
    let joined = world.join(world.tokens().worker, Availability::Active).await.expect("joined");
    let set_key = async |key: &[u8]| {
        let mut cluster = Cluster::clone(world.store.view().cluster().expect("a cluster"));
        cluster.root_ca.as_mut().expect("a root").ca_key = key.to_vec();
        world.store.update(|tx| tx.update(cluster)).await.expect("updated");
    };
    let status = || {
        let node = Node::clone(world.store.view().get::<Node>(&joined.node_id)?);
        node.certificate?.status
    };
    set_key(b"").await;
    let mut commits = world.store.watch(&[swarm_store::Kind::Node]);
    let repair = async {
        while status().is_none_or(|status| status.err.is_empty()) {
            commits.next().await;
        }
        let waiting = status().expect("a status");
        assert_eq!(
            (waiting.state(), &*waiting.err),
            (issuance_status::State::Renew, "no valid signer found")
        );
        set_key(world.root.key_pem().expect("a key")).await;
    };
    let request = CertificateRequest::default();
    let renewal = request_certificate(world.channel(Some(joined.clone())), &world.root, &request);
    let (renewed, ()) = tokio::join!(renewal, repair);
    renewed.expect("renewed");
    assert_eq!(status().expect("a status").err, "");
}

#[tokio::test]
async fn removed_nodes_count_as_anonymous() {
    let world = World::new().await;
    let joined = world.join(world.tokens().worker, Availability::Active).await.expect("joined");
    let removed = joined.node_id.clone();
    world
        .store
        .update(|tx| {
            let mut cluster = Cluster::clone(tx.cluster().expect("a cluster"));
            cluster.blacklisted_certificates.insert(removed, BlacklistedCertificate::default());
            tx.update(cluster)
        })
        .await
        .expect("updated");
    let channel = world.channel(Some(joined));
    let refused = request_certificate(channel, &world.root, &CertificateRequest::default()).await;
    std::assert_matches!(refused.map(|_| ()), Err(CaError::Remote(status)) if status.code() == Code::InvalidArgument);
}

#[tokio::test]
async fn reports_malformed_requests_as_failed() {
    let world = World::new().await;
    let mut client = NodeCaClient::new(world.channel(None));
    let request = IssueNodeCertificateRequest {
        csr: b"rubbish".to_vec(),
        token: world.tokens().worker,
        ..Default::default()
    };
    let node_id =
        client.issue_node_certificate(request).await.expect("recorded").into_inner().node_id;
    let answer = client.node_certificate_status(NodeCertificateStatusRequest { node_id }).await;
    let status = answer.expect("answered").into_inner().status.expect("a status");
    assert_eq!(status.state(), issuance_status::State::Failed);
    assert_eq!(status.err, "failed to sign node certificate: not a PEM request");
    for (csr, expect) in [(vec![], Code::InvalidArgument)] {
        let request = IssueNodeCertificateRequest { csr, ..Default::default() };
        assert_eq!(
            client.issue_node_certificate(request).await.expect_err("refused").code(),
            expect
        );
    }
    for (node_id, expect) in [("", Code::InvalidArgument), ("nobody", Code::NotFound)] {
        let request = NodeCertificateStatusRequest { node_id: node_id.into() };
        assert_eq!(
            client.node_certificate_status(request).await.expect_err("refused").code(),
            expect
        );
    }
}

#[tokio::test]
async fn only_managers_get_the_unlock_key() {
    let world = World::new().await;
    for (id, role) in [("m", NodeRole::Manager), ("demoted", NodeRole::Worker)] {
        let node = Node { id: id.into(), role: role.into(), ..Node::default() };
        world.store.update(|tx| tx.create(node)).await.expect("created");
    }
    let identity = |node_id: &str, role| Identity {
        node_id: node_id.into(),
        role,
        organization: CLUSTER.into(),
    };
    for (peer, expect) in [
        (None, Some(Code::PermissionDenied)),
        (Some(identity("m", Role::Worker)), Some(Code::PermissionDenied)),
        (Some(identity("m", Role::Manager)), None),
        (Some(identity("demoted", Role::Manager)), Some(Code::PermissionDenied)),
        (Some(identity("unknown", Role::Manager)), Some(Code::PermissionDenied)),
    ] {
        let mut client = CaClient::new(world.channel(peer));
        let answer = client.get_unlock_key(Request::new(GetUnlockKeyRequest {})).await;
        assert_eq!(answer.err().map(|status| status.code()), expect);
        let root = client.get_root_ca_certificate(GetRootCaCertificateRequest {}).await;
        assert_eq!(
            root.expect("anyone may").into_inner().certificate,
            world.root.certificates_pem()
        );
    }
}

#[tokio::test]
async fn the_signer_ends_when_leadership_is_lost() {
    let world = World::new().await;
    world.store.lost_leadership();
    let refused =
        world.join(world.tokens().worker, Availability::Active).await.expect_err("refused");
    std::assert_matches!(refused, CaError::Remote(status) if status.message() == Error::NotLeader.to_string());
}
