//! `docker swarm join`: joins an existing cluster. A worker whose managers are all gone can also use it to rejoin its
//! own cluster through another manager.
//!
//! Mirrors moby's `Cluster.Join`.

use std::net::SocketAddr;
use std::time::Duration;

use swarm_base::is_public;
use swarm_ca::{CaError, JoinToken, Lock, Role, RootCa};
use swarm_transport::{
    CertificateRequest, Credentials, IssuedCertificate, cluster_lock, download_root_ca,
    request_certificate, withdraw,
};

use crate::addresses::{MANAGER_PORT, split};
use crate::error::NodeError;
use crate::manager_supervisor::StartMode;
use crate::node::Node;
use crate::options::JoinOptions;
use crate::reattach::Reattachment;
use crate::state::SavedMembership;
use crate::{address_watch, join_addresses};

/// How long a join may take before the command returns and the join continues in the background; moby's
/// `swarmConnectTimeout`.
const JOIN_ANSWER_MAX: Duration = Duration::from_secs(20);

impl Node {
    /// Joins a cluster. Verifies the root CA against the token's digest before it sends the token's secret.
    ///
    /// # Errors
    /// Docker's errors. Nothing is kept in that case, but if a manager is slow, the join continues in the background.
    pub async fn join(&self, options: JoinOptions) -> Result<(), NodeError> {
        let changing = self.shared.changing.lock().await;
        if options.remote_addrs.iter().all(String::is_empty) {
            self.refuse_member()?;
            return Err(NodeError::invalid("at least 1 remote address is required to join"));
        }
        let token = JoinToken::parse(&options.join_token);
        if let Ok(token) = &token
            && let Some(reattachment) = self.reattachment(token)
        {
            return self.reattach(&reattachment, &options.remote_addrs).await;
        }
        self.refuse_member()?;
        if options.join_token.is_empty() {
            return Err(NodeError::invalid("A valid join token is necessary to join this cluster"));
        }
        let token = token.map_err(|_| NodeError::invalid("invalid join token"))?;
        if token.fips() {
            return Err(NodeError::no_fips());
        }
        let mut addresses = self.shared.config.resolve(&options.addresses(), false).await?;
        if options.advertise_addr.is_empty() && self.shared.config.default_advertise.is_empty() {
            addresses.detect_data_path(&options.remote_addrs);
        }
        let mut saved = address_watch::membership_at(&addresses);
        let remotes = options.remote_addrs.iter().filter(|address| !address.is_empty());
        saved.join_addrs = remotes.filter_map(|address| dial_address(address)).collect();
        drop(changing);
        let node = self.clone();
        // A started join continues even if its caller disconnects.
        let joining = tokio::spawn(async move { node.join_now(options, token, saved).await });
        match tokio::time::timeout(JOIN_ANSWER_MAX, joining).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => Err(NodeError::system("the join was interrupted")),
            Err(_) => Err(NodeError::join_timeout()),
        }
    }

    fn reattachment(&self, token: &JoinToken) -> Option<Reattachment> {
        Reattachment::of(self.current().membership.as_ref()?, token)
    }

    /// Gives a worker whose managers are gone a new manager. The caller holds `changing`.
    async fn reattach(
        &self,
        reattachment: &Reattachment,
        remotes: &[String],
    ) -> Result<(), NodeError> {
        let remotes: Vec<String> =
            remotes.iter().filter_map(|address| dial_address(address)).collect();
        let address = reattachment.find(&remotes).await?;
        match &self.current().membership {
            Some(membership) => {
                membership.reattach(&address).map_err(|error| NodeError::system(error.to_string()))
            }
            None => Err(NodeError::no_swarm()),
        }
    }

    async fn join_now(
        &self,
        options: JoinOptions,
        token: JoinToken,
        saved: SavedMembership,
    ) -> Result<(), NodeError> {
        let _changing = self.shared.changing.lock().await;
        self.refuse_member()?;
        self.clear_leftovers();
        self.current().pending = true;
        let joined = self.join_through_any(&options, &token, saved).await;
        self.current().pending = false;
        if joined.is_err() {
            self.clear();
        } else if self.current().membership.is_none() {
            return Err(NodeError::join_timeout());
        }
        joined
    }

    async fn join_through_any(
        &self,
        options: &JoinOptions,
        token: &JoinToken,
        saved: SavedMembership,
    ) -> Result<(), NodeError> {
        let mut last_error = NodeError::invalid("at least 1 remote address is required to join");
        for address in options.remote_addrs.iter().filter(|address| !address.is_empty()) {
            let Some(address) = dial_address(address) else {
                last_error = NodeError::invalid(format!("invalid remote address {address}"));
                continue;
            };
            match self.join_through(&address, options, token, saved.clone()).await {
                Ok(()) => return Ok(()),
                Err(error) => last_error = error,
            }
            // The next attempt gets another identity.
            self.clear();
        }
        Err(last_error)
    }

    async fn join_through(
        &self,
        address: &str,
        options: &JoinOptions,
        token: &JoinToken,
        saved: SavedMembership,
    ) -> Result<(), NodeError> {
        let root = download_root_ca(address, token.digest()).await;
        let root = root.map_err(|error| unreached(address, &error))?;
        let channel = swarm_transport::connect(address, Credentials::Joining(root.clone()))
            .map_err(refused)?;
        let request = CertificateRequest {
            token: options.join_token.clone(),
            availability: options.availability.into(),
        };
        let issued =
            request_certificate(channel.clone(), &root, &request).await.map_err(refused)?;
        let started = self.start_as(&issued, &root, address, saved).await;
        if started.is_err() {
            withdraw(channel, issued.certificate.identity().node_id.clone(), &options.join_token)
                .await;
        }
        started
    }

    /// Starts the membership with a new certificate.
    async fn start_as(
        &self,
        issued: &IssuedCertificate,
        root: &RootCa,
        address: &str,
        mut saved: SavedMembership,
    ) -> Result<(), NodeError> {
        let lock = match issued.certificate.identity().role {
            Role::Worker => Lock::default(),
            Role::Manager => {
                let credentials = Credentials::Member(issued.materials(root).map_err(refused)?);
                let channel = swarm_transport::connect(address, credentials).map_err(refused)?;
                cluster_lock(channel).await.map_err(refused)?
            }
        };
        let files = self.files();
        let system = |error: CaError| NodeError::system(error.to_string());
        files.save_root(root).map_err(system)?;
        issued.save(&files, lock).map_err(system)?;
        let mut found = join_addresses::resolve(address).await;
        if found.is_empty() {
            found.push(address.to_owned());
        }
        saved.managers = found.into_iter().map(|address| (String::new(), address)).collect();
        match self.start(saved.clone(), files.clone(), StartMode::Join).await {
            // The managers may have admitted this node already and need its vote to elect a leader.
            Err(error) if error.may_be_admitted() => self.retry_in_background(saved, files, &error),
            started => started?,
        }
        self.registered().await;
        Ok(())
    }
}

fn refused(error: CaError) -> NodeError {
    NodeError::unavailable(error.to_string())
}

/// The error of the first call to a manager. One behind a NAT prints a join command with its private address, and this
/// machine's own network may well have the same subnet.
fn unreached(address: &str, error: &CaError) -> NodeError {
    let text = error.to_string();
    // Only the errors of a connection name its address.
    let silent = address.parse::<SocketAddr>().ok().filter(|_| text.contains(address));
    let private = silent.map(|addr| addr.ip()).filter(|ip| !is_public(*ip) && !ip.is_loopback());
    NodeError::unavailable(match private {
        Some(ip) => format!(
            "{text}. {ip} is a private address. If the manager is in another network, use its public address in the command"
        ),
        None => text,
    })
}

/// The address to dial for a remote address as the user wrote it.
fn dial_address(address: &str) -> Option<String> {
    let (host, port) = split(address, MANAGER_PORT)?;
    if host.contains(':') {
        Some(format!("[{host}]:{port}"))
    } else {
        Some(format!("{host}:{port}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_private_address_that_does_not_answer_gets_a_hint() {
        for (address, message, has_hint) in [
            ("10.0.0.2:2377", "10.0.0.2:2377 does not answer", true),
            ("10.0.0.2:2377", "there is no leader", false),
            ("127.0.0.1:2377", "127.0.0.1:2377 does not answer", false),
            ("192.0.2.1:2377", "192.0.2.1:2377 does not answer", false),
        ] {
            let text = unreached(address, &tonic::Status::unavailable(message).into()).to_string();
            assert_eq!(text.contains("use its public address"), has_hint, "{text}");
        }
    }
}
