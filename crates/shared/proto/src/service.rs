//! Reads the current specification of a service.

use crate::v1::service_spec::Mode;
use crate::v1::{Annotations, EndpointSpec, Placement, Service, TaskSpec};

impl Service {
    /// The service's name and labels.
    pub fn annotations(&self) -> Option<&Annotations> {
        self.spec.as_ref()?.annotations.as_ref()
    }

    /// Whether the service is replicated or global, or a job.
    pub fn mode(&self) -> Option<&Mode> {
        self.spec.as_ref()?.mode.as_ref()
    }

    /// The specification that new tasks get.
    pub fn task_spec(&self) -> Option<&TaskSpec> {
        self.spec.as_ref()?.task.as_deref()
    }

    /// The rules for the nodes of new tasks.
    pub fn placement(&self) -> Option<&Placement> {
        self.task_spec()?.placement.as_ref()
    }

    /// The ports that the service asks for. The field `endpoint` has those that it got.
    pub fn endpoint_spec(&self) -> Option<&EndpointSpec> {
        self.spec.as_ref()?.endpoint.as_ref()
    }
}
