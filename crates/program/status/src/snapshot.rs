//! Reads the state of a swarm from one of its managers.

use swarm_client::{CertificateExpiry, Client};

use crate::objects::{Info, Membership, Network, Node, Service, Task};

/// What a daemon has said about its swarm.
#[derive(Debug)]
pub struct Snapshot {
    pub(crate) info: Info,
    pub(crate) expiry: CertificateExpiry,
    /// `None` if the daemon has lost its swarm. Then `info` says why.
    pub(crate) lists: Option<Lists>,
}

#[derive(Debug)]
pub(crate) struct Lists {
    pub(crate) nodes: Vec<Node>,
    pub(crate) services: Vec<Service>,
    pub(crate) tasks: Vec<Task>,
    pub(crate) networks: Vec<Network>,
}

/// Why nothing is known about the swarm.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The daemon could not be asked.
    #[error(transparent)]
    Client(#[from] swarm_client::Error),
    /// The daemon is in no swarm.
    #[error(
        "this node is not in a swarm; use \"docker swarm init\" or \"docker swarm join\", or name a manager with -H"
    )]
    NoSwarm,
    /// The daemon is a worker of the managers with these addresses.
    #[error("this node is a worker; run the command on a manager: {}", .0.join(", "))]
    Worker(Vec<String>),
}

impl Snapshot {
    /// Asks a daemon. It changes nothing.
    pub async fn read(client: &mut Client) -> Result<Self, ReadError> {
        let info: Info = client.get("/info").await?;
        let swarm = &info.swarm;
        let lists = match swarm.local_node_state {
            Membership::Inactive => return Err(ReadError::NoSwarm),
            Membership::Active if swarm.error.is_empty() && swarm.control_available => {
                Some(Lists {
                    nodes: client.get("/nodes").await?,
                    services: client.get("/services").await?,
                    tasks: client.get("/tasks").await?,
                    networks: client.get("/networks").await?,
                })
            }
            Membership::Active if swarm.error.is_empty() => {
                let hosts = swarm.remote_managers.iter().filter_map(|it| it.addr.rsplit_once(':'));
                return Err(ReadError::Worker(
                    hosts.map(|(host, _port)| host.to_owned()).collect(),
                ));
            }
            _ => None,
        };
        Ok(Self { info, expiry: client.certificate_expiry(), lists })
    }
}
