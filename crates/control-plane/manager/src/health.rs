//! The Health service, which tells whether a part of this manager is serving. Stock managers check it before they admit
//! a new member.
//!
//! Mirrors SwarmKit's `manager/health`.

use swarm_ca::Role;
use swarm_dispatcher::standing;
use swarm_proto::v1::health_check_response::ServingStatus;
use swarm_proto::v1::health_server;
use swarm_proto::v1::{HealthCheckRequest, HealthCheckResponse};
use swarm_store::Store;
use swarm_transport::{Admission, Authorizer};
use tonic::{Request, Response, Status};

/// The known service names. The empty one stands for the whole manager.
const SERVICES: [&str; 3] = ["", "ControlAPI", "Raft"];

/// Answers for the services of a running manager.
#[derive(Clone)]
pub(crate) struct Health {
    authorizer: Authorizer,
}

impl Health {
    /// Answers managers of this cluster, unless they were removed. Ignores recent promotions and demotions, since a
    /// manager that is behind does not know them but must answer to be admitted.
    pub(crate) fn new(store: Store, organization: &str) -> Self {
        let authorizer = Authorizer::new(organization).judging_by(move |node_id| {
            match standing(&store.view(), node_id) {
                Admission::Removed => Admission::Removed,
                Admission::AsCertified | Admission::NoManager => Admission::AsCertified,
            }
        });
        Self { authorizer }
    }
}

#[swarm_base::boxed]
impl health_server::Health for Health {
    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        self.authorizer.require(&request, &[Role::Manager])?;
        let service = &request.get_ref().service;
        if !SERVICES.contains(&service.as_str()) {
            return Err(Status::not_found(format!("unknown service {service}")));
        }
        Ok(Response::new(HealthCheckResponse { status: ServingStatus::Serving.into() }))
    }
}
