//! The daemon as BuildKit's one worker: `docker buildx ls`, `inspect`, `du` and `prune`.

use std::collections::HashMap;
use std::time::Duration;

use bollard_buildkit_proto::moby::buildkit::v1::types::{BuildkitVersion, GcPolicy, WorkerRecord};
use bollard_buildkit_proto::moby::buildkit::v1::{
    DiskUsageRequest, DiskUsageResponse, InfoResponse, ListWorkersResponse, PruneRequest,
    UsageRecord,
};
use bollard_buildkit_proto::pb;
use swarm_builder::{Prune, Usage};
use swarm_image::Platform;
use tonic::Status;

use super::error::refusal;
use super::{Answers, listed};
use crate::Shared;
use crate::status::timestamp;

const LABEL: &str = "org.mobyproject.buildkit.worker";
/// The version of BuildKit in the Docker release whose API we serve. Clients compare it, as they do Docker's.
const BUILDKIT_VERSION: &str = "v0.25.2";

pub(super) fn list(shared: &Shared) -> ListWorkersResponse {
    // Without this label, the plugin refuses `--output type=docker,dest=`. With it, the plugin leaves pushes to us.
    let mut labels = HashMap::from([(format!("{LABEL}.snapshotter"), "overlayfs".to_owned())]);
    if let Some(address) = shared.engine.networking().host_gateways().first() {
        labels.insert(format!("{LABEL}.moby.host-gateway-ip"), address.to_string());
    }
    let Platform { os, architecture, variant, .. } = Platform::host();
    let variant = variant.unwrap_or_default();
    let worker = WorkerRecord {
        id: shared.engine.config().id.clone(),
        labels,
        platforms: vec![pb::Platform { os, architecture, variant, ..pb::Platform::default() }],
        gc_policy: shared.builder.gc_rules().into_iter().map(policy).collect(),
        buildkit_version: info().buildkit_version,
        cdi_devices: Vec::new(),
    };
    ListWorkersResponse { record: vec![worker] }
}

pub(super) fn info() -> InfoResponse {
    let version = BuildkitVersion {
        package: "swarm".to_owned(),
        version: BUILDKIT_VERSION.to_owned(),
        revision: env!("CARGO_PKG_VERSION").to_owned(),
        ..BuildkitVersion::default()
    };
    InfoResponse { buildkit_version: Some(version) }
}

pub(super) async fn usage(
    shared: &Shared,
    request: DiskUsageRequest,
) -> Result<DiskUsageResponse, Status> {
    let filters = given(request.filter);
    let age = duration(request.age_limit);
    let mut records = Vec::new();
    for usage in shared.builder.usage().await.map_err(refusal)? {
        let is_old = age.is_none_or(|age| usage.last_used.elapsed().is_ok_and(|it| it >= age));
        if is_old && (filters.is_empty() || usage.matches(&filters).map_err(refusal)?) {
            records.push(record(usage));
        }
    }
    Ok(DiskUsageResponse { record: records })
}

pub(super) async fn prune(
    shared: &Shared,
    request: PruneRequest,
) -> Result<Answers<UsageRecord>, Status> {
    let bytes = |bytes: i64| u64::try_from(bytes).unwrap_or_default();
    let rule = Prune {
        all: request.all,
        filters: given(request.filter),
        unused_for: duration(request.keep_duration),
        reserved_bytes: bytes(request.reserved_space),
        used_bytes_max: bytes(request.max_used_space),
        free_bytes_min: bytes(request.min_free_space),
    };
    Ok(listed(shared.builder.prune(rule).await.map_err(refusal)?.into_iter().map(record)))
}

/// The plugin sends one empty filter for none.
fn given(mut filters: Vec<String>) -> Vec<String> {
    filters.retain(|filter| !filter.is_empty());
    filters
}

fn duration(nanos: i64) -> Option<Duration> {
    (nanos > 0).then(|| Duration::from_nanos(nanos.unsigned_abs()))
}

fn policy(rule: Prune) -> GcPolicy {
    GcPolicy {
        all: rule.all,
        keep_duration: rule.unused_for.unwrap_or_default().as_nanos() as i64,
        filters: rule.filters,
        reserved_space: rule.reserved_bytes as i64,
        max_used_space: rule.used_bytes_max as i64,
        min_free_space: rule.free_bytes_min as i64,
    }
}

fn record(usage: Usage) -> UsageRecord {
    UsageRecord {
        id: usage.id,
        mutable: usage.is_mutable,
        in_use: usage.is_in_use,
        size: usage.size_bytes as i64,
        created_at: Some(timestamp(usage.created)),
        last_used_at: Some(timestamp(usage.last_used)),
        usage_count: usage.use_count as i64,
        description: usage.description,
        record_type: usage.kind.to_owned(),
        shared: usage.is_shared,
        parents: usage.parent.into_iter().collect(),
        ..UsageRecord::default()
    }
}
