//! The gRPC service `Links`, which stores the swarm's choice of encrypted links. The nodes learn it with their peers.

use swarm_ca::Role;
use swarm_dispatcher::authorizer;
use swarm_proto::endpoints::{EncryptRequest, EncryptResponse, links_server};
use swarm_proto::link;
use swarm_proto::v1::{Cluster, LinkEncryption, Node};
use swarm_store::{Store, Transaction};
use tonic::{Request, Response, Status};

use crate::failure::Failure;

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
    if let Some(older) = transaction.iter::<Node>().find(|node| would_forget(node)) {
        let name = older.hostname();
        return Err(Status::failed_precondition(format!(
            "manager {name} runs Docker Engine or an older version, and would forget the setting if it led; \
             upgrade or demote it first"
        ))
        .into());
    }
    let stored = transaction.cluster().filter(|cluster| cluster.link_encryption() != links);
    if let Some(mut cluster) = stored.map(|cluster| Cluster::clone(cluster)) {
        cluster.set_link_encryption(links);
        transaction.update(cluster)?;
    }
    Ok(())
}

fn would_forget(node: &Node) -> bool {
    let version = node.data_path().map_or(0, |path| path.link_version);
    node.may_lead() && node.description.is_some() && version < link::VERSION
}
