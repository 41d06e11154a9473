//! What a task's container has used, for services that scale by load.

use swarm_base::error::Result;
use swarm_network::netns;
use swarm_network::nft::connections;

use crate::engine::Engine;

/// The use of a running container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Usage {
    /// Processor time since its start.
    pub cpu_nanos: u64,
    /// Its memory without the cache that the kernel can drop, as `docker stats` shows it.
    pub memory_bytes: u64,
    /// TCP connections through ingress ports, since they were first asked for.
    pub connections: u64,
}

impl Engine {
    /// `None` if the container doesn't run. Connections are counted only with `counts_connections`. Blocks.
    pub fn usage(&self, reference: &str, counts_connections: bool) -> Result<Option<Usage>> {
        let stats = self.stats(reference)?;
        let cpu = stats.cpu_stats.and_then(|cpu| cpu.cpu_usage?.total_usage);
        let (Some(cpu_nanos), Some(memory), Some(id)) = (cpu, stats.memory_stats, stats.id) else {
            return Ok(None);
        };
        let details = memory.stats.unwrap_or_default();
        let cache = details.get("total_inactive_file").or(details.get("inactive_file"));
        let memory_bytes = memory.usage.unwrap_or(0).saturating_sub(cache.copied().unwrap_or(0));
        let connections = if counts_connections { self.ingress_connections(&id)? } else { 0 };
        Ok(Some(Usage { cpu_nanos, memory_bytes, connections }))
    }

    fn ingress_connections(&self, id: &str) -> Result<u64> {
        let is_ingress =
            |id: &str| self.networks().overlays().network(id).is_some_and(|it| it.is_ingress());
        let mut endpoints = self.networks().overlays().endpoints(id).into_iter();
        let Some((_, ingress)) = endpoints.find(|(network, _)| is_ingress(network)) else {
            return Ok(0);
        };
        let path = self.inner.machine.config.netns_path(id);
        Ok(netns::run_in(path, || connections::count(&ingress.interface))??)
    }
}
