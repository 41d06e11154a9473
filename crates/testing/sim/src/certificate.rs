//! Simulates how a machine gets its certificate: it calls the real CA service, but a signature is just a name.

use std::time::Duration;

use futures::FutureExt as _;
use swarm_ca::{Identity, PeerIdentity, Role};
use swarm_manager::NodeCaService;
use swarm_proto::v1::node_ca_server::NodeCa as _;
use swarm_proto::v1::{IssueNodeCertificateRequest, Node, NodeCertificateStatusRequest};
use swarm_store::Store;
use tonic::Request;

use crate::authority::{CLUSTER, new_node};
use crate::membership::{Membership, PendingCertificate, node_id};

/// The same as a real node's: a certificate that does not arrive in this time is requested again.
const CERTIFICATE_MAX: Duration = Duration::from_secs(5);

/// The signing request with which a machine joins.
fn first_csr(machine: u64) -> Vec<u8> {
    format!("{machine}-0").into_bytes()
}

impl Membership {
    fn next_csr(&mut self, machine: u64) -> Vec<u8> {
        self.requests += 1;
        format!("{machine}-{}", self.requests).into_bytes()
    }

    /// Joins with a token, like the CA's `admit`, but the node's ID is already known here.
    pub(crate) fn admit(&mut self, machine: u64, store: &Store, now: Duration) {
        let Some(role) = self.token else { return };
        let csr = first_csr(machine);
        let node = new_node(&node_id(machine), role, csr.clone());
        if store.propose(|transaction| transaction.create::<Node>(node)).is_ok() {
            self.request = Some(PendingCertificate { csr, until: now + CERTIFICATE_MAX });
        }
    }

    /// Requests a certificate for the node's current role.
    pub(crate) fn renew(&mut self, machine: u64, store: &Store, now: Duration) {
        if self.certificate.is_none() {
            let csr = first_csr(machine);
            self.request = Some(PendingCertificate { csr, until: now + CERTIFICATE_MAX });
            return;
        }
        let csr = self.next_csr(machine);
        let asked = IssueNodeCertificateRequest { csr: csr.clone(), ..Default::default() };
        let request = self.signed(machine, asked);
        let service = NodeCaService::new(store.clone(), CLUSTER);
        // This only proposes the write. Fetching the certificate shows whether it was committed.
        let _ = service.issue_node_certificate(request).now_or_never();
        self.request = Some(PendingCertificate { csr, until: now + CERTIFICATE_MAX });
    }

    /// Takes the requested certificate, if it is available.
    pub(crate) fn fetch(&mut self, machine: u64, store: &Store) -> Option<Role> {
        let asked = NodeCertificateStatusRequest { node_id: node_id(machine) };
        let request = self.signed(machine, asked);
        let service = NodeCaService::new(store.clone(), CLUSTER);
        let answer = service.node_certificate_status(request).now_or_never()?.ok()?;
        let certificate = answer.into_inner().certificate?;
        // A certificate for another key is useless.
        let wanted = self.request.take_if(|wanted| wanted.csr == certificate.csr);
        wanted.filter(|_| !certificate.certificate.is_empty())?;
        self.certificate = Role::from_proto(certificate.role);
        self.is_expired = false;
        self.certificate
    }

    /// Adds this machine's certificate to a call.
    fn signed<T>(&self, machine: u64, message: T) -> Request<T> {
        let mut request = Request::new(message);
        let identity = self.certificate.map(|role| Identity {
            node_id: node_id(machine),
            role,
            organization: CLUSTER.to_owned(),
        });
        let (identity, expired) = if self.is_expired { (None, identity) } else { (identity, None) };
        request.extensions_mut().insert(PeerIdentity {
            identity,
            expired,
            ..PeerIdentity::default()
        });
        request
    }
}
