//! Decides which image a service gets if its name stands for one that no registry has.
//!
//! With every request, the client's manager says which image has the name there. A service keeps the image that it has
//! unless the client asks for the new one, or its tasks are replaced anyway. So scaling never rolls out a new build.

use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{ContainerSpec, LocalImage, ServiceSpec, TaskSpec};

/// Replaces the manager's offer in `spec` with the decision. `current` is the specification that `spec` replaces.
pub(super) fn settle(spec: &mut ServiceSpec, current: Option<&ServiceSpec>) {
    let Some(task) = spec.task.as_deref_mut() else { return };
    let Some(Runtime::Container(new)) = &mut task.runtime else { return };
    let offer = new.local_image.take();
    let current = current.and_then(|spec| spec.task.as_deref());
    let old = current.and_then(container).filter(|old| old.image == new.image);
    let is_requested = offer.as_ref().is_some_and(|offer| offer.is_requested);
    let is_same = current.is_some_and(|current| runs_the_same(task, current));
    let chosen = match old {
        Some(old) if offer.is_none() || (is_same && !is_requested) => old.local_image.clone(),
        _ => offer.filter(|offer| !offer.id.is_empty()),
    };
    if let Some(Runtime::Container(new)) = &mut task.runtime {
        new.local_image = chosen.map(|chosen| LocalImage { is_requested: false, ..chosen });
    }
}

fn container(task: &TaskSpec) -> Option<&ContainerSpec> {
    match task.runtime.as_ref()? {
        Runtime::Container(container) => Some(container),
        _ => None,
    }
}

/// Whether two specifications differ at most in what replaces no running task.
fn runs_the_same(one: &TaskSpec, other: &TaskSpec) -> bool {
    let essence = |task: &TaskSpec| {
        let mut task = TaskSpec { placement: None, ..task.clone() };
        if let Some(Runtime::Container(container)) = &mut task.runtime {
            container.pull_options = None;
            container.local_image = None;
        }
        task
    };
    essence(one) == essence(other)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `image` is a name and, after `=`, an ID. A final `!` asks for that ID.
    fn spec(image: &str, force_update: u64) -> ServiceSpec {
        let (name, id) = image.split_once('=').map_or((image, None), |(name, id)| (name, Some(id)));
        let local_image = id.map(|id| LocalImage {
            id: id.trim_end_matches('!').to_owned(),
            is_requested: id.ends_with('!'),
            platform: None,
        });
        let container = ContainerSpec { image: name.to_owned(), local_image, ..Default::default() };
        let runtime = Some(Runtime::Container(container));
        let task = TaskSpec { runtime, force_update, ..TaskSpec::default() };
        ServiceSpec { task: Some(task.into()), ..ServiceSpec::default() }
    }

    #[test]
    fn a_new_build_is_taken_when_asked_for_or_when_tasks_are_replaced_anyway() {
        for (case, current, sent, force, expect) in [
            ("created", None, "shop=1!", 0, "shop=1"),
            ("created from a registry's image", None, "shop=", 0, "shop"),
            ("scaled", Some("shop=1"), "shop=2", 0, "shop=1"),
            ("scaled after an upgrade", Some("shop"), "shop=2", 0, "shop"),
            ("deployed", Some("shop=1"), "shop=2!", 0, "shop=2"),
            ("forced", Some("shop=1"), "shop=2", 1, "shop=2"),
            ("forced on a manager without it", Some("shop=1"), "shop", 1, "shop=1"),
            ("forced after a push", Some("shop=1"), "shop=", 1, "shop"),
            ("scaled after a push", Some("shop=1"), "shop=", 0, "shop=1"),
            ("another name", Some("shop=1"), "nginx", 0, "nginx"),
        ] {
            let mut settled = spec(sent, force);
            settle(&mut settled, current.map(|image| spec(image, 0)).as_ref());
            assert_eq!(settled, spec(expect, force), "{case}");
        }
    }
}
