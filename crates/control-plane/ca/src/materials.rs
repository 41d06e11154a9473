//! A node's root, certificate and TLS configurations, as one value that can be replaced while connections are open.
//!
//! New connections use the latest value. Open connections keep the one that they were made with. Subscribers are
//! notified of each replacement.

use std::sync::Arc;
use std::time::SystemTime;

use rustls::{ClientConfig, ServerConfig};
use swarm_proto::v1::NodeTlsInfo;
use tokio::sync::watch;

use crate::{CaError, CertificateFiles, Identity, NodeCertificate, RootCa, tls};

struct Current {
    root: RootCa,
    node: Arc<NodeCertificate>,
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
}

impl Current {
    fn new(root: RootCa, node: Arc<NodeCertificate>) -> Result<Self, CaError> {
        let server = Arc::new(tls::server(&root, &node)?);
        let client = Arc::new(tls::client(&root, &node)?);
        Ok(Self { root, node, server, client })
    }
}

/// A cheap handle to the node's current TLS materials. All clones see a replacement at once.
#[derive(Clone)]
pub struct TlsMaterials {
    current: Arc<watch::Sender<Arc<Current>>>,
}

impl TlsMaterials {
    /// Starts with this root and certificate.
    pub fn new(root: RootCa, node: NodeCertificate) -> Result<Self, CaError> {
        let (sender, _) = watch::channel(Arc::new(Current::new(root, Arc::new(node))?));
        Ok(Self { current: Arc::new(sender) })
    }

    /// Creates a key and a certificate for an identity, signed by `root`, as the first manager does.
    pub fn issue(root: RootCa, identity: &Identity) -> Result<Self, CaError> {
        let (key, chain) = root.issue(identity)?;
        let node = NodeCertificate::from_pem(&chain, &key, &root)?;
        Self::new(root, node)
    }

    /// Switches to a renewed certificate.
    pub fn replace_certificate(&self, node: NodeCertificate) -> Result<(), CaError> {
        let next = Current::new(self.root(), Arc::new(node))?;
        self.current.send_replace(Arc::new(next));
        Ok(())
    }

    /// Switches to a new root, unless it does not trust our own certificate.
    pub fn replace_root(&self, root: RootCa) -> Result<(), CaError> {
        let next = self.with_root(root)?;
        self.current.send_replace(next);
        Ok(())
    }

    /// As [`Self::replace_root`], but saves the root to disk first. Later certificates may be trusted by the new root
    /// alone, so the next start must not find the old one.
    pub fn adopt_root(&self, root: RootCa, files: &CertificateFiles) -> Result<(), CaError> {
        let next = self.with_root(root)?;
        files.save_root(&next.root)?;
        self.current.send_replace(next);
        Ok(())
    }

    fn with_root(&self, root: RootCa) -> Result<Arc<Current>, CaError> {
        let node = self.certificate();
        let now = node.validity().nearest_to(SystemTime::now());
        node.check_against(&root, now).map_err(|e| CaError::RootDoesNotMatch(e.to_string()))?;
        Current::new(root, node).map(Arc::new)
    }

    /// The root.
    pub fn root(&self) -> RootCa {
        self.current.borrow().root.clone()
    }

    /// The node's certificate.
    pub fn certificate(&self) -> Arc<NodeCertificate> {
        self.current.borrow().node.clone()
    }

    /// This node's identity.
    pub fn identity(&self) -> Identity {
        self.current.borrow().node.identity().clone()
    }

    /// What this node reports to the managers about its certificate.
    pub fn info(&self) -> NodeTlsInfo {
        let current = self.current.borrow();
        NodeTlsInfo {
            trust_root: current.root.certificates_pem().to_vec(),
            cert_issuer_subject: current.node.issuer_subject().to_vec(),
            cert_issuer_public_key: current.node.issuer_public_key().to_vec(),
        }
    }

    /// Waits until `condition` holds for the current identity, which may already be the case.
    pub async fn wait_for(&self, condition: impl Fn(&Identity) -> bool) -> Identity {
        let mut receiver = self.current.subscribe();
        // The sender lives in `self`, so the channel cannot be closed while we wait.
        match receiver.wait_for(|current| condition(current.node.identity())).await {
            Ok(current) => current.node.identity().clone(),
            Err(_) => self.identity(),
        }
    }

    /// Notifies of replacements: `changed()` resolves at each.
    pub fn changes(&self) -> Changes {
        Changes { receiver: self.current.subscribe(), _materials: self.clone() }
    }

    /// The TLS configuration of this node as a server.
    pub fn server_config(&self) -> Arc<ServerConfig> {
        self.current.borrow().server.clone()
    }

    /// The TLS configuration of this node as a client.
    pub fn client_config(&self) -> Arc<ClientConfig> {
        self.current.borrow().client.clone()
    }
}

/// See [`TlsMaterials::changes`].
pub struct Changes {
    receiver: watch::Receiver<Arc<Current>>,
    // Keeps the sender alive, so that only a change ends the wait.
    _materials: TlsMaterials,
}

impl Changes {
    /// Waits for the next replacement of root or certificate.
    pub async fn changed(&mut self) {
        if self.receiver.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}
