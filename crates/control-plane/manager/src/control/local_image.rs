//! Decides which image a service gets if its name stands for one that no registry has.
//!
//! With every request, the client's manager offers the image that has the name now. The service takes it if the client
//! asks for that. If its tasks are replaced anyway, it also takes an image that is newer than any it has had. So scaling
//! never rolls out a build, and no other change undoes a rollback.

use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{ContainerSpec, LocalImage, ServiceSpec, TaskSpec};

/// Replaces the manager's offer in `spec` with the decision. `current` is the specification that `spec` replaces, and
/// `newest_nanos` the service's `image_tagged_at_nanos`.
pub(super) fn settle(
    spec: &mut ServiceSpec,
    current: Option<&ServiceSpec>,
    newest_nanos: &mut u64,
) {
    let Some(task) = spec.task.as_deref_mut() else { return };
    let Some(Runtime::Container(new)) = &mut task.runtime else { return };
    let offer = new.local_image.take();
    let current = current.and_then(|spec| spec.task.as_deref());
    let old = current.and_then(container).filter(|old| old.image == new.image);
    let is_replaced = current.is_none_or(|current| !runs_the_same(task, current));
    let is_taken = |offer: &LocalImage| {
        let is_newer = offer.id.is_empty() || offer.tagged_at_nanos > *newest_nanos;
        offer.is_requested || (is_replaced && is_newer)
    };
    let chosen = match old {
        Some(old) if !offer.as_ref().is_some_and(is_taken) => old.local_image.clone(),
        _ => {
            let earlier = if old.is_some() { *newest_nanos } else { 0 };
            *newest_nanos = offer.as_ref().map_or(0, |offer| offer.tagged_at_nanos).max(earlier);
            offer.filter(|offer| !offer.id.is_empty())
        }
    };
    if let Some(Runtime::Container(new)) = &mut task.runtime {
        new.local_image =
            chosen.map(|chosen| LocalImage { is_requested: false, tagged_at_nanos: 0, ..chosen });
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
            ..LocalImage::default()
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
            ("forced on a manager with an older one", Some("shop=1"), "shop=0", 1, "shop=1"),
            ("forced after a rollback", Some("shop=1"), "shop=2", 1, "shop=1"),
            ("built again after a rollback", Some("shop=1"), "shop=3", 1, "shop=3"),
            ("deployed after a rollback", Some("shop=1"), "shop=2!", 0, "shop=2"),
            ("another name", Some("shop=1"), "nginx", 0, "nginx"),
        ] {
            let mut settled = spec(sent, force);
            let Some(Runtime::Container(sent)) =
                &mut settled.task.as_mut().expect("a task").runtime
            else {
                unreachable!()
            };
            if let Some(offer) = &mut sent.local_image {
                // A higher ID was built later.
                offer.tagged_at_nanos = offer.id.parse().unwrap_or(0);
            }
            let mut newest = if case.ends_with("rollback") { 2 } else { 1 };
            settle(&mut settled, current.map(|image| spec(image, 0)).as_ref(), &mut newest);
            assert_eq!(settled, spec(expect, force), "{case}");
        }
    }
}
