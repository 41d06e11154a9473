//! Where the names of a release's service lead, besides its healthy tasks.
//!
//! Under Compose, a service's name leads to its containers from their start, and never to an earlier version. Health
//! checks and other services rely on that. Services that no release has deployed behave as in Docker's swarm mode.

use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{ContainerSpec, Service};
use swarm_store::Object as _;
use swarm_task_rules::labels::features::readiness;
use swarm_task_rules::labels::primary;

/// Whether tasks that are still starting get connections while none serves. A readiness check asks for the opposite.
pub(super) fn admits_starting(service: &Service) -> bool {
    let has = |name: &&str| service.annotations().is_some_and(|it| it.labels.contains_key(*name));
    is_like_compose(service) && !readiness::LABELS.iter().any(has)
}

/// Whether each task reaches itself under the service's names, so that its health check can't pass for another task.
///
/// Replicas may use those names to find each other, so they keep the balancing unless their check has such a name.
pub(super) fn leads_back(service: &Service, aliases: &[String]) -> bool {
    let is_single = matches!(service.mode(), Some(Mode::Replicated(mode)) if mode.replicas == 1);
    let names = || aliases.iter().map(String::as_str).chain([service.name()]);
    let checks_by_name = || match service.task_spec().and_then(|task| task.runtime.as_ref()) {
        Some(Runtime::Container(container)) => names().any(|name| check_has(container, name)),
        _ => false,
    };
    is_like_compose(service) && (is_single || checks_by_name())
}

/// The names of a service with a primary lead to no other task.
fn is_like_compose(service: &Service) -> bool {
    service.is_of_release && !primary::is_selected_in(service.annotations())
}

/// Whether a host name is among the arguments of the health check, or in a variable that they mention.
fn check_has(container: &ContainerSpec, name: &str) -> bool {
    let test = container.healthcheck.iter().flat_map(|check| &check.test);
    // The kind of the check and its program come first. A program often has the name of its service.
    let arguments = test.flat_map(|part| part.split_whitespace()).skip(2);
    let mentioned: Vec<&str> = arguments.flat_map(words).collect();
    let variables = container.env.iter().filter_map(|entry| entry.split_once('='));
    let values = variables.filter(|(key, _)| mentioned.contains(key)).map(|(_, value)| value);
    // The name of a network may follow.
    let is_name = |word: &str| {
        word.split_at_checked(name.len()).is_some_and(|(first, rest)| {
            first.eq_ignore_ascii_case(name) && (rest.is_empty() || rest.starts_with('.'))
        })
    };
    mentioned.iter().copied().chain(values.flat_map(words)).any(is_name)
}

/// The parts of a text that may be host names or variables. The parts of a path are neither.
fn words(text: &str) -> impl Iterator<Item = &str> {
    let is_separator = |it: char| !it.is_ascii_alphanumeric() && !"-_./".contains(it);
    text.split(is_separator).filter_map(|it| it.trim_prefix("//").split('/').next())
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::{Annotations, HealthConfig, ReplicatedService, ServiceSpec, TaskSpec};

    use super::*;

    fn service(replicas: u64, check: &str, label: &str) -> Service {
        let test = vec!["CMD-SHELL".to_owned(), check.to_owned()];
        let container = ContainerSpec {
            healthcheck: Some(HealthConfig { test, ..HealthConfig::default() }),
            env: vec!["URL=http://api:80/".to_owned()],
            ..ContainerSpec::default()
        };
        let task = TaskSpec { runtime: Some(Runtime::Container(container)), ..TaskSpec::default() };
        let labels = [(label.to_owned(), "80".to_owned())].into();
        let annotations = Annotations { name: "shop_api".into(), labels, ..Annotations::default() };
        let spec = ServiceSpec {
            annotations: Some(annotations),
            task: Some(task.into()),
            mode: Some(Mode::Replicated(ReplicatedService { replicas })),
            ..ServiceSpec::default()
        };
        Service { spec: Some(spec), is_of_release: true, ..Service::default() }
    }

    #[test]
    fn replicas_reach_themselves_only_if_their_check_names_the_service() {
        let aliases = ["api".to_owned()];
        for (replicas, check, expected) in [
            (1, "/check.sh", true),
            (2, "/check.sh", false),
            (2, "curl -f http://api:8000/health", true),
            (2, "curl -f 'http://API.shop_default/health'", true),
            (2, "ping --host=shop_api", true),
            (2, "curl ${URL}", true),
            (2, "curl localhost:80/api http://localhost/api", false),
            (2, "curl http://api-2", false),
            (2, "api members", false),
        ] {
            let service = service(replicas, check, "other");
            assert_eq!(leads_back(&service, &aliases), expected, "{check}");
            assert!(!leads_back(&Service { is_of_release: false, ..service }, &aliases));
        }
    }

    #[test]
    fn a_readiness_check_keeps_connections_from_starting_tasks() {
        assert!(admits_starting(&service(1, "true", "other")));
        assert!(!admits_starting(&service(1, "true", readiness::HTTP)));
        assert!(!admits_starting(&service(1, "true", "swarm.primary.http")));
        assert!(!leads_back(&service(1, "true", "swarm.primary.http"), &[]));
        assert!(!admits_starting(&Service::default()));
    }
}
