//! Creates the initial objects of a new cluster: the cluster, its first manager, the predefined networks and the
//! ingress network.
//!
//! Mirrors SwarmKit's `manager.becomeLeader` and `defaultClusterObject`.

use std::ops::RangeInclusive;

use ipnet::Ipv4Net;
use swarm_allocator::network::DEFAULT_SUBNET_SIZE;
use swarm_ca::{CaError, JoinToken, RootCa, UnlockKey};
use swarm_heartbeat::SECRET_BYTES;
use swarm_proto::id::new_id;
use swarm_proto::v1::issuance_status::State as Issuance;
use swarm_proto::v1::node_spec::{Availability, Membership};
use swarm_proto::v1::{
    Annotations, Certificate, Cluster, ClusterSpec, Driver, IssuanceStatus, JoinTokens,
    LinkEncryption, Network, NetworkSpec, Node, NodeRole, NodeSpec, RootCa as RootCaObject,
};
use swarm_store::{DEFAULT_CLUSTER_NAME, Error, Transaction};
use tonic::Status;

use crate::control::{check_new_roots, check_spec, manager_key};
use crate::{ingress, network_keys};

/// The label that marks the networks that every node has.
pub(crate) const PREDEFINED_LABEL: &str = "com.docker.swarm.predefined";
/// The networks that every node has, with their drivers.
const PREDEFINED_NETWORKS: [(&str, &str); 3] =
    [("bridge", "bridge"), ("host", "host"), ("none", "null")];

/// The data path ports that Docker allows: above the privileged and below the ephemeral ones.
const DATA_PATH_PORTS: RangeInclusive<u32> = 1024..=49151;
/// The longest prefix, which leaves eight addresses.
const SUBNET_SIZE_MAX: u32 = 29;

/// The parameters of a new cluster.
#[derive(Debug, Clone)]
pub struct Bootstrap {
    /// The ID of the new cluster, which its certificates contain.
    pub cluster_id: String,
    /// The root CA with its key.
    pub root_ca: RootCa,
    /// The key that locks the managers, if autolock is on.
    pub unlock_key: Option<UnlockKey>,
    /// The cluster's settings from `docker swarm init`.
    pub spec: ClusterSpec,
    /// The first manager's availability.
    pub availability: Availability,
    /// Address pools for overlay networks; empty for the default.
    pub default_address_pool: Vec<String>,
    /// The prefix length of the subnets taken from the pools.
    pub subnet_size: u32,
    /// The UDP port of the overlay data path.
    pub data_path_port: u32,
    /// The subnets that the first manager routes to.
    pub routes: Vec<Ipv4Net>,
}

/// Why no cluster can be created with some parameters.
#[derive(Debug, thiserror::Error)]
pub enum BootstrapError {
    /// The settings are invalid. An update of a cluster would get the same answer.
    #[error("{}", .0.message())]
    InvalidSpec(Status),
    /// Some nodes could not use a root certificate in the settings.
    #[error(transparent)]
    UnusableRoot(CaError),
    /// Subnets with this prefix length have too few addresses.
    #[error("subnet size is out of range: {0}")]
    SubnetSizeOutOfRange(u32),
    /// This address pool is not an IPv4 network.
    #[error("invalid CIDR address: {0}")]
    InvalidPool(String),
    /// An address pool is smaller than one subnet.
    #[error("invalid CIDR: {pool:?}. Subnet size is too small for pool: {size}")]
    PoolTooSmall {
        /// The pool as it was given.
        pool: String,
        /// The prefix length of the subnets.
        size: u32,
    },
    /// This port is privileged or ephemeral.
    #[error(
        "invalid data path port {0}: it must lie between {first} and {last}",
        first = DATA_PATH_PORTS.start(),
        last = DATA_PATH_PORTS.end()
    )]
    InvalidDataPathPort(u32),
}

impl Bootstrap {
    /// Checks the parameters before anything is created.
    ///
    /// # Errors
    /// The first invalid parameter.
    pub fn check(&self) -> Result<(), BootstrapError> {
        check_spec(cluster(self).spec.as_ref().unwrap_or(&self.spec))
            .map_err(BootstrapError::InvalidSpec)?;
        if let Some(config) = &self.spec.ca_config {
            check_new_roots(config, None).map_err(BootstrapError::UnusableRoot)?;
        }
        let size =
            if self.subnet_size == 0 { DEFAULT_SUBNET_SIZE.into() } else { self.subnet_size };
        if !self.default_address_pool.is_empty() && size > SUBNET_SIZE_MAX {
            return Err(BootstrapError::SubnetSizeOutOfRange(size));
        }
        for pool in &self.default_address_pool {
            let net: Ipv4Net =
                pool.parse().map_err(|_| BootstrapError::InvalidPool(pool.clone()))?;
            if size < u32::from(net.prefix_len()) {
                return Err(BootstrapError::PoolTooSmall { pool: pool.clone(), size });
            }
        }
        match self.data_path_port {
            // Zero means the default port.
            0 => Ok(()),
            port if DATA_PATH_PORTS.contains(&port) => Ok(()),
            port => Err(BootstrapError::InvalidDataPathPort(port)),
        }
    }
}

/// Creates the initial objects if the store has no cluster yet.
pub(crate) fn create_initial_objects(
    transaction: &mut Transaction<'_>,
    bootstrap: &Bootstrap,
    node_id: &str,
) -> Result<(), Error> {
    if transaction.cluster().is_some() {
        return Ok(());
    }
    transaction.create(cluster(bootstrap))?;
    transaction.create(manager(node_id, bootstrap.availability, bootstrap.data_path_port))?;
    for (name, driver) in PREDEFINED_NETWORKS {
        transaction.create(predefined_network(name, driver))?;
    }
    ingress::create_once(transaction, &bootstrap.routes)
}

fn cluster(bootstrap: &Bootstrap) -> Cluster {
    let mut spec = bootstrap.spec.clone();
    spec.annotations.get_or_insert_default().name = DEFAULT_CLUSTER_NAME.to_owned();
    let digest = bootstrap.root_ca.digest();
    let root_ca = RootCaObject {
        ca_key: bootstrap.root_ca.key_pem().map_or_default(<[u8]>::to_vec),
        ca_cert: bootstrap.root_ca.certificates_pem().to_vec(),
        ca_cert_hash: format!("sha256:{}", digest.to_hex()),
        join_tokens: Some(JoinTokens {
            worker: JoinToken::generate(digest).to_string(),
            manager: JoinToken::generate(digest).to_string(),
        }),
        ..RootCaObject::default()
    };
    let mut cluster = Cluster {
        id: bootstrap.cluster_id.clone(),
        spec: Some(spec),
        root_ca: Some(root_ca),
        unlock_keys: bootstrap.unlock_key.as_ref().map(manager_key).into_iter().collect(),
        default_address_pool: bootstrap.default_address_pool.clone(),
        subnet_size: bootstrap.subnet_size,
        vxlanudp_port: bootstrap.data_path_port,
        link_encryption: LinkEncryption::Public.into(),
        pulse_secret: rand::random::<[u8; SECRET_BYTES]>().to_vec(),
        ..Cluster::default()
    };
    network_keys::create(&mut cluster);
    cluster
}

/// The node object of a manager that nobody admitted: the first manager, or one that continues alone.
pub(crate) fn manager(node_id: &str, availability: Availability, data_path_port: u32) -> Node {
    Node {
        id: node_id.to_owned(),
        spec: Some(NodeSpec {
            desired_role: NodeRole::Manager.into(),
            membership: Membership::Accepted.into(),
            availability: availability.into(),
            ..NodeSpec::default()
        }),
        certificate: Some(Certificate {
            role: NodeRole::Manager.into(),
            cn: node_id.to_owned(),
            status: Some(IssuanceStatus { state: Issuance::Issued.into(), ..Default::default() }),
            ..Certificate::default()
        }),
        role: NodeRole::Manager.into(),
        vxlanudp_port: data_path_port,
        ..Node::default()
    }
}

fn predefined_network(name: &str, driver: &str) -> Network {
    let labels = [(PREDEFINED_LABEL.to_owned(), "true".to_owned())];
    Network {
        id: new_id(),
        spec: Some(NetworkSpec {
            annotations: Some(Annotations {
                name: name.to_owned(),
                labels: labels.into_iter().collect(),
                ..Annotations::default()
            }),
            driver_config: Some(Driver { name: driver.to_owned(), ..Driver::default() }),
            ..NetworkSpec::default()
        }),
        driver_state: Some(Driver { name: driver.to_owned(), ..Driver::default() }),
        ..Network::default()
    }
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::{CaConfig, DispatcherConfig, ExternalCa};

    use super::*;

    fn bootstrap() -> Bootstrap {
        Bootstrap {
            cluster_id: new_id(),
            root_ca: RootCa::create().expect("a root"),
            unlock_key: None,
            spec: ClusterSpec::default(),
            availability: Availability::Active,
            default_address_pool: Vec::new(),
            subnet_size: 0,
            data_path_port: 0,
            routes: Vec::new(),
        }
    }

    #[test]
    fn refuses_invalid_settings() {
        type Change = fn(&mut Bootstrap);
        let cases: [(Change, Option<&str>); 9] = [
            (|_| (), None),
            (|f| f.data_path_port = 7777, None),
            (|f| f.data_path_port = 22, Some("invalid data path port 22: it must lie between")),
            (|f| f.default_address_pool = vec!["10.20.0.0/16".into()], None),
            (
                |f| f.default_address_pool = vec!["10.0.0.0/33".into()],
                Some("invalid CIDR address: 10.0.0.0/33"),
            ),
            (
                |f| {
                    f.default_address_pool = vec!["10.0.0.0/16".into()];
                    f.subnet_size = 8;
                },
                Some("invalid CIDR: \"10.0.0.0/16\". Subnet size is too small for pool: 8"),
            ),
            (
                |f| {
                    let expiry = prost_types::Duration { seconds: 1, nanos: 0 };
                    let ca = CaConfig { node_cert_expiry: Some(expiry), ..CaConfig::default() };
                    f.spec.ca_config = Some(ca);
                },
                Some("minimum certificate expiry time is: 1h0m0s"),
            ),
            (
                |f| {
                    let ca_cert = include_bytes!("../../ca/testdata/root-ed25519.crt").to_vec();
                    let url = "https://ca.test/".to_owned();
                    let external = ExternalCa { url, ca_cert, ..ExternalCa::default() };
                    let ca = CaConfig { external_cas: vec![external], ..CaConfig::default() };
                    f.spec.ca_config = Some(ca);
                },
                Some("error while validating Root CA Certificate: it is made with Ed25519,"),
            ),
            (
                |f| {
                    let period = Some(prost_types::Duration { seconds: -5, nanos: 0 });
                    f.spec.dispatcher = Some(DispatcherConfig { heartbeat_period: period });
                },
                Some("heartbeat time period cannot be a negative duration"),
            ),
        ];
        for (change, expect) in cases {
            let mut bootstrap = bootstrap();
            change(&mut bootstrap);
            match (bootstrap.check().map_err(|error| error.to_string()), expect) {
                (Ok(()), None) => {}
                (Err(said), Some(expect)) => assert!(said.starts_with(expect), "{said}"),
                other => panic!("{other:?}"),
            }
        }
    }
}
