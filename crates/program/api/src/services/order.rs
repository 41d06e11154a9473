//! Keeps the order of a service's lists when an update only shuffles them.
//!
//! Our leaders do that as well, but stock and older ones replace tasks whenever their specification differs.

use swarm_proto::order::{self, keep_list};
use swarm_proto::v1::ServiceSpec;
use swarm_proto::v1::task_spec::Runtime;

/// Gives the lists of `spec` whose order has no meaning the order that they have in `stored`.
///
/// The order of name servers and search domains has a meaning. But `docker service update` has no way to choose it, and
/// sorts both lists with any of its `--dns` flags. `is_service_update` says that the request comes from that command.
pub(super) fn keep(spec: &mut ServiceSpec, stored: &ServiceSpec, is_service_update: bool) {
    order::keep(spec, stored);
    let runtime = spec.task.as_mut().and_then(|task| task.runtime.as_mut());
    let stored = stored.task.as_ref().and_then(|task| task.runtime.as_ref());
    if is_service_update
        && let (Some(Runtime::Container(container)), Some(Runtime::Container(stored))) =
            (runtime, stored)
        && let Some((dns, stored)) = container.dns_config.as_mut().zip(stored.dns_config.as_ref())
    {
        keep_list(&mut dns.nameservers, &stored.nameservers, String::clone);
        keep_list(&mut dns.search, &stored.search, String::clone);
    }
}
