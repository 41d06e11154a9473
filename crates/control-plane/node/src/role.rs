//! Decides when to renew the certificate because the cluster wants this node to have another role.
//!
//! Certificates and role changes arrive through different channels. If a role changes twice, the second change may
//! arrive before the first change's certificate. So the two are compared whenever either changes. This module does no
//! I/O; the time is an argument.

use std::time::{Duration, Instant};

use swarm_ca::Role;

/// After this time the node asks again for a certificate that did not arrive or has an outdated role.
const CERTIFICATE_MAX: Duration = Duration::from_secs(5);

/// The role that the managers last assigned, and the renewal requested for it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct WantedRole {
    assigned: Option<Role>,
    requested: Option<Request>,
}

/// A requested renewal.
#[derive(Clone, Copy, Debug)]
struct Request {
    from: Role,
    to: Role,
    at: Instant,
}

impl WantedRole {
    /// Records the role that a manager has assigned to this node.
    pub(crate) fn assign(&mut self, role: Role) {
        self.assigned = Some(role);
    }

    /// The role for which to renew the certificate now, if any. The renewal then counts as requested.
    pub(crate) fn renewal(&mut self, own: Role, now: Instant) -> Option<Role> {
        let Some(to) = self.assigned.filter(|role| *role != own) else {
            self.requested = None;
            return None;
        };
        let is_requested = self.requested.is_some_and(|requested| {
            (requested.from, requested.to) == (own, to) && now < requested.at + CERTIFICATE_MAX
        });
        if is_requested {
            return None;
        }
        self.requested = Some(Request { from: own, to, at: now });
        Some(to)
    }

    /// When to check again even if nothing has changed.
    pub(crate) fn next_check(&self) -> Option<Instant> {
        self.requested.map(|requested| requested.at + CERTIFICATE_MAX)
    }
}

#[cfg(test)]
mod tests {
    use Role::{Manager, Worker};

    use super::*;

    #[test]
    fn the_certificate_follows_the_newest_role() {
        /// The assigned role, the certificate's role, the seconds since the start, and the expected request.
        type Step = (Option<Role>, Role, u64, Option<Role>);
        let cases: [(&str, &[Step]); 5] = [
            ("no role is assigned", &[(None, Worker, 0, None)]),
            (
                "a promotion",
                &[
                    (Some(Worker), Worker, 0, None),
                    (Some(Manager), Worker, 1, Some(Manager)),
                    (Some(Manager), Worker, 2, None),
                    (None, Manager, 3, None),
                ],
            ),
            (
                "a demotion that is reverted before its certificate arrives",
                &[
                    (Some(Worker), Manager, 0, Some(Worker)),
                    (Some(Manager), Manager, 0, None),
                    (None, Worker, 0, Some(Manager)),
                    (None, Manager, 1, None),
                ],
            ),
            (
                "a certificate that does not arrive",
                &[
                    (Some(Manager), Worker, 0, Some(Manager)),
                    (None, Worker, 4, None),
                    (None, Worker, 5, Some(Manager)),
                    (None, Worker, 6, None),
                ],
            ),
            (
                "a certificate for the previous role",
                &[
                    (Some(Worker), Manager, 0, Some(Worker)),
                    (None, Manager, 1, None),
                    (Some(Worker), Manager, 6, Some(Worker)),
                ],
            ),
        ];
        let start = Instant::now();
        for (name, steps) in cases {
            let mut wanted = WantedRole::default();
            for (index, &(assigned, own, after, expect)) in steps.iter().enumerate() {
                if let Some(role) = assigned {
                    wanted.assign(role);
                }
                let now = start + Duration::from_secs(after);
                assert_eq!(wanted.renewal(own, now), expect, "{name}, step {index}");
            }
        }
    }
}
