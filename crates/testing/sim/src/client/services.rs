//! The numbers of a client's services with a special purpose.

/// The service that never runs twice on a node, and the one whose tasks all run on one node.
pub(super) const ANTI_AFFINITY: usize = 0;
pub(super) const AFFINITY: usize = 1;
/// The service with a host port, the global service, the jobs, and the service that is often updated to a failing
/// version.
pub(super) const WITH_PORT: usize = 2;
/// The services that request rebalancing, and draining without a gap.
pub(super) const REBALANCED: [usize; 3] = [SCALED, WITH_PORT, FLAKY];
pub(super) const GLOBAL: usize = 3;
pub(super) const JOB: usize = 4;
pub(super) const GLOBAL_JOB: usize = 5;
pub(super) const FLAKY: usize = 6;
/// The service that scales by load, if a run uses labels.
pub(super) const SCALED: usize = 7;
