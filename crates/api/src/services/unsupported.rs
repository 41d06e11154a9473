//! Options of services that Docker supports and this daemon does not support yet. They are refused rather than ignored.

use swarm_proto::v1::port_config::PublishMode;
use swarm_proto::v1::{EndpointSpec, ServiceSpec};

use crate::error::{ApiError, Class};

/// Refuses options that this daemon's nodes can't apply.
pub(super) fn check(spec: &ServiceSpec) -> Result<(), ApiError> {
    spec.endpoint.as_ref().map_or(Ok(()), check_endpoint)
}

fn check_endpoint(spec: &EndpointSpec) -> Result<(), ApiError> {
    let ingress = spec.ports.iter().find(|port| port.publish_mode() == PublishMode::Ingress);
    match ingress {
        Some(port) => refuse(format!(
            "ports published in ingress mode are not supported yet by this daemon: \
             publish port {} with mode=host",
            port.target_port
        )),
        None => Ok(()),
    }
}

fn refuse(message: String) -> Result<(), ApiError> {
    Err(ApiError::new(Class::NotImplemented, message))
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::PortConfig;

    use super::*;

    #[test]
    fn refuses_options_that_would_be_ignored() {
        let published = |mode: PublishMode| ServiceSpec {
            endpoint: Some(EndpointSpec {
                ports: vec![PortConfig {
                    target_port: 80,
                    publish_mode: mode.into(),
                    ..PortConfig::default()
                }],
                ..EndpointSpec::default()
            }),
            ..ServiceSpec::default()
        };
        for (spec, expect) in [
            (ServiceSpec::default(), None),
            (published(PublishMode::Host), None),
            (
                published(PublishMode::Ingress),
                Some(
                    "ports published in ingress mode are not supported yet by this daemon: \
                     publish port 80 with mode=host",
                ),
            ),
        ] {
            assert_eq!(check(&spec).err().map(|error| error.message).as_deref(), expect);
        }
    }
}
