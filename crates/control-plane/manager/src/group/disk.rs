//! The state of a member's disk, which the member reports in its receipts.

use std::time::Duration;

use swarm_proto::v1::CarryRaftMessagesResponse;
use swarm_raft::Status;

/// How a member's disk is doing. The default stands for a member that does not say.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct DiskState {
    pub(super) flush_time: Duration,
    pub(super) is_stuck: bool,
}

impl DiskState {
    /// The state of this member's own disk.
    pub(super) fn of(status: &Status) -> Self {
        Self { flush_time: status.flush_time, is_stuck: status.is_stuck }
    }

    /// The state that another member has reported.
    pub(super) fn in_receipt(receipt: CarryRaftMessagesResponse) -> Self {
        let flush_time = Duration::from_micros(receipt.flush_micros.into());
        Self { flush_time, is_stuck: receipt.is_disk_stuck }
    }

    /// A receipt that reports this state.
    pub(super) fn receipt(self) -> CarryRaftMessagesResponse {
        CarryRaftMessagesResponse {
            can_omit_receipts: true,
            flush_micros: self.flush_time.as_micros().try_into().unwrap_or(u32::MAX),
            is_disk_stuck: self.is_stuck,
        }
    }
}
