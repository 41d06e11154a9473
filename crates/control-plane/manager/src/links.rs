//! The gRPC service `Links`, which stores the swarm's choice of encrypted links. The nodes learn it with their peers.

use swarm_ca::Role;
use swarm_dispatcher::{authorizer, peer};
use swarm_proto::endpoints::{EncryptRequest, EncryptResponse, links_server};
use swarm_proto::v1::{Cluster, LinkEncryption, Node};
use swarm_store::{Store, Tables, Transaction};
use swarm_task_rules::level::ManagerFeature;
use tonic::{Request, Response, Status};

use crate::failure::Failure;
use crate::level;

/// Answers the calls of the gRPC service `Links`.
#[derive(Clone)]
pub(crate) struct Links {
    pub(crate) store: Store,
}

#[swarm_base::boxed]
impl links_server::Links for Links {
    async fn encrypt(
        &self,
        request: Request<EncryptRequest>,
    ) -> Result<Response<EncryptResponse>, Status> {
        authorizer(&self.store.view())?.require_caller(&request, &[Role::Manager])?;
        let links = request.get_ref().links();
        self.store.update_for_client(|transaction| choose(transaction, links)).await?;
        Ok(Response::new(EncryptResponse {}))
    }
}

fn choose(transaction: &mut Transaction<'_>, links: LinkEncryption) -> Result<(), Failure> {
    if links == LinkEncryption::Unset {
        return Err(Status::invalid_argument("choose all, public or none").into());
    }
    level::check_feature(
        transaction,
        ManagerFeature::EncryptedLinks,
        "choose the encrypted links",
    )?;
    let stored = transaction.cluster().filter(|cluster| cluster.link_encryption() != links);
    if let Some(mut cluster) = stored.map(|cluster| Cluster::clone(cluster)) {
        cluster.set_link_encryption(links);
        transaction.update(cluster)?;
    }
    Ok(())
}

/// Whether a leader that forgot the setting would expose traffic. Every new swarm has the setting `public`, which counts
/// only once it encrypts a link.
pub(crate) fn are_encrypted(tables: &Tables) -> bool {
    match tables.cluster().map(|cluster| cluster.link_encryption()) {
        Some(LinkEncryption::All) => true,
        Some(LinkEncryption::Public) => {
            let ours = tables.iter::<Node>().filter(|node| node.data_path().is_some());
            let mut peers = ours.map(|node| peer(node));
            // If the first node has a private link to all others, they are all in one private network.
            peers.next().is_some_and(|first| peers.any(|other| !first.has_private_link_to(&other)))
        }
        Some(LinkEncryption::Unset | LinkEncryption::None) | None => false,
    }
}
