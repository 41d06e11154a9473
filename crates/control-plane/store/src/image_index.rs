//! Services by the names of their images, so that a new service need not look at all others.

use std::sync::Arc;

use imbl::OrdSet;
use swarm_proto::v1::Service;
use swarm_proto::v1::task_spec::Runtime;

use crate::change::Delta;

#[derive(Debug, Clone, Default)]
pub(crate) struct ImageIndex {
    /// The name, the time at which a digest or a build got that name, and the service.
    named: OrdSet<(Arc<str>, u64, Arc<str>)>,
    /// Services to which an older leader gave a digest or a build. Only their specification has the name.
    unlisted: OrdSet<Arc<str>>,
}

impl ImageIndex {
    pub(crate) fn follow(&mut self, id: &Arc<str>, Delta { old, new }: &Delta<Service>) {
        let (old, new) = (old.as_deref(), new.as_deref());
        if names(old).ne(names(new)) {
            let key = |(name, nanos): (&str, u64)| (Arc::<str>::from(name), nanos, id.clone());
            for name in names(old) {
                self.named.remove(&key(name));
            }
            self.named.extend(names(new).map(key));
        }
        if new.is_some_and(is_unlisted) {
            self.unlisted.insert(id.clone());
        } else {
            self.unlisted.remove(id);
        }
    }

    /// The services that may have had the newest image of this name.
    pub(crate) fn candidates(&self, name: &str) -> impl Iterator<Item = &Arc<str>> {
        let next_name = (Arc::from(format!("{name}\0")), 0, Arc::from(""));
        let newest = self.named.get_prev(&next_name).filter(|(found, ..)| **found == *name);
        self.unlisted.iter().chain(newest.map(|(.., id)| id))
    }
}

fn names(service: Option<&Service>) -> impl Iterator<Item = (&str, u64)> {
    let all = service.into_iter().flat_map(|service| &service.named_images);
    all.filter(|named| named.build.is_some() || !named.digest.is_empty())
        .map(|named| (named.name.as_str(), named.named_at_nanos))
}

fn is_unlisted(service: &Service) -> bool {
    let runtime = service.spec.as_ref().and_then(|spec| spec.task.as_ref()?.runtime.as_ref());
    let Some(Runtime::Container(container)) = runtime else { return false };
    service.named_images.is_empty()
        && (container.local_image.is_some() || container.image.contains('@'))
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::{ContainerSpec, NamedImage, ServiceSpec, TaskSpec};

    use super::*;
    use crate::Tables;

    fn service(id: &str, name: &str, digest: &str, named_at_nanos: u64) -> Service {
        let named =
            NamedImage { name: name.into(), digest: digest.into(), build: None, named_at_nanos };
        Service { id: id.into(), named_images: vec![named], ..Service::default() }
    }

    fn candidates(tables: &Tables, name: &str) -> Vec<String> {
        tables.services_with_newest_image(name).map(|service| service.id.clone()).collect()
    }

    #[test]
    fn only_the_service_with_the_newest_image_is_a_candidate() {
        let mut tables = Tables::default();
        for service in [
            service("newer", "app:1", "sha256:2", 2),
            service("older", "app:1", "sha256:1", 1),
            service("tag", "app:1", "", 3),
            service("other", "app:10", "sha256:4", 4),
        ] {
            tables.create(service).expect("a new service");
        }
        assert_eq!(candidates(&tables, "app:1"), ["newer"]);
        tables.update(service("newer", "app:0", "sha256:5", 5)).expect("an update");
        assert_eq!(candidates(&tables, "app:1"), ["older"]);
        tables.delete::<Service>("older").expect("a removal");
        assert!(candidates(&tables, "app:1").is_empty());
    }

    #[test]
    fn a_service_of_an_older_leader_is_a_candidate_until_it_lists_its_names() {
        let container = ContainerSpec { image: "app:1@sha256:1".into(), ..Default::default() };
        let task = TaskSpec { runtime: Some(Runtime::Container(container)), ..Default::default() };
        let spec = Some(ServiceSpec { task: Some(task.into()), ..Default::default() });
        let mut tables = Tables::default();
        let old = Service { id: "old".into(), spec: spec.clone(), ..Service::default() };
        tables.create(old).expect("a new service");
        assert_eq!(candidates(&tables, "any"), ["old"]);
        tables
            .update(Service { spec, ..service("old", "app:1", "sha256:1", 1) })
            .expect("an update");
        assert!(candidates(&tables, "any").is_empty());
    }
}
