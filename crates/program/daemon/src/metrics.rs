//! `--metrics-addr`: metrics for Prometheus at `/metrics`, in its text format, with dockerd's names where dockerd has
//! them.
//!
//! Gauges are set on each scrape. Each crate defines and records its own histograms.

use std::path::PathBuf;
use std::sync::Arc;

use crate::monitor::Examined;
use anyhow::Context as _;
use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use prometheus::{Encoder as _, Gauge, GaugeVec, Opts, Registry, TextEncoder};
use swarm_api::EngineBackend;
use swarm_files::space::Space;
use swarm_manager::ManagerMetrics;
use swarm_node::Node;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tracing::{error, info, warn};

/// The labels of dockerd's metric about the engine.
const ENGINE_LABELS: [&str; 7] =
    ["version", "architecture", "graphdriver", "kernel", "os", "os_type", "daemon_id"];

/// Binds the endpoint's socket.
///
/// # Errors
/// If the address is invalid or can't be bound.
pub(crate) async fn bind(address: &str) -> anyhow::Result<TcpListener> {
    let bound = async {
        let found = tokio::net::lookup_host(address).await?.next();
        let found = found.ok_or(std::io::ErrorKind::AddrNotAvailable)?;
        crate::listen::tcp_at(found)
    };
    let listener = bound.await;
    listener.with_context(|| format!("listening for metrics on {address} (--metrics-addr)"))
}

/// All exported metrics.
pub(crate) struct Exporter {
    node: Node,
    engine: Arc<dyn EngineBackend>,
    registry: Registry,
    manager: ManagerMetrics,
    node_info: GaugeVec,
    is_manager: Gauge,
    engine_info: GaugeVec,
    cpus: Gauge,
    memory: Gauge,
    containers: GaugeVec,
    data_root: PathBuf,
    disk_bytes: GaugeVec,
    disk_inodes: GaugeVec,
    found: watch::Receiver<Examined>,
    findings: GaugeVec,
}

impl Exporter {
    /// Registers all metrics.
    ///
    /// # Errors
    /// If two metrics have the same name.
    pub(crate) fn new(
        node: Node,
        engine: Arc<dyn EngineBackend>,
        data_root: PathBuf,
        found: watch::Receiver<Examined>,
    ) -> anyhow::Result<Self> {
        let exporter = Self {
            node,
            engine,
            data_root,
            found,
            findings: labelled(
                "swarm_findings",
                "The findings of swarm status",
                &["kind", "severity"],
            )?,
            disk_bytes: labelled(
                "swarm_node_disk_bytes",
                "The bytes of the data root's file system",
                &["state"],
            )?,
            disk_inodes: labelled(
                "swarm_node_disk_inodes",
                "The inodes of the data root's file system",
                &["state"],
            )?,
            registry: Registry::new(),
            manager: ManagerMetrics::new()?,
            node_info: labelled(
                "swarm_node_info",
                "Information related to the swarm",
                &["swarm_id", "node_id"],
            )?,
            is_manager: gauge("swarm_node_manager", "Whether this node is a manager or not")?,
            engine_info: labelled(
                "engine_daemon_engine_info",
                "The information related to the engine and the OS it is running on",
                &ENGINE_LABELS,
            )?,
            cpus: gauge(
                "engine_daemon_engine_cpus_cpus",
                "The number of cpus that the host system of the engine has",
            )?,
            memory: gauge(
                "engine_daemon_engine_memory_bytes",
                "The number of bytes of memory that the host system of the engine has",
            )?,
            containers: labelled(
                "engine_daemon_container_states_containers",
                "The count of containers in various states",
                &["state"],
            )?,
        };
        for collector in exporter.manager.collectors() {
            exporter.registry.register(collector)?;
        }
        for gauge in [&exporter.is_manager, &exporter.cpus, &exporter.memory] {
            exporter.registry.register(Box::new(gauge.clone()))?;
        }
        for gauges in [
            &exporter.node_info,
            &exporter.engine_info,
            &exporter.containers,
            &exporter.disk_bytes,
            &exporter.disk_inodes,
            &exporter.findings,
        ] {
            exporter.registry.register(Box::new(gauges.clone()))?;
        }
        let process = prometheus::process_collector::ProcessCollector::for_self();
        exporter.registry.register(Box::new(process))?;
        Ok(exporter)
    }

    /// Serves until the caller drops it.
    pub(crate) async fn serve(self, listener: TcpListener) {
        if let Ok(address) = listener.local_addr() {
            info!(%address, "metrics are served at /metrics");
            if !address.ip().is_loopback() {
                warn!(
                    "anyone who can reach {address} can read this daemon's metrics: there is no authentication"
                );
            }
        }
        let routes = Router::new().route("/metrics", get(scrape)).with_state(Arc::new(self));
        if let Err(error) = axum::serve(listener, routes).await {
            error!(%error, "metrics are no longer served");
        }
    }

    async fn text(&self) -> anyhow::Result<Vec<u8>> {
        self.set_cluster().await;
        self.set_disk();
        self.set_engine().await?;
        self.set_findings();
        let mut text = Vec::new();
        TextEncoder::new().encode(&self.registry.gather(), &mut text)?;
        crate::route_metrics::write(&mut text, &self.found.borrow().routes)?;
        Ok(text)
    }

    fn set_findings(&self) {
        self.findings.reset();
        // A report is sorted by severity and kind.
        for alike in self.found.borrow().findings.chunk_by(PartialEq::eq) {
            let (kind, severity) = alike[0];
            self.findings
                .with_label_values(&[kind.to_string(), severity.to_string()])
                .set(alike.len() as f64);
        }
    }

    fn set_disk(&self) {
        let space = swarm_blocking::aside(|| Space::at(&self.data_root)).unwrap_or_default();
        for (state, bytes, inodes) in [
            ("used", space.used_bytes, space.used_inodes),
            ("free", space.free_bytes, space.free_inodes),
        ] {
            self.disk_bytes.with_label_values(&[state]).set(bytes as f64);
            self.disk_inodes.with_label_values(&[state]).set(inodes as f64);
        }
    }

    async fn set_cluster(&self) {
        let (cluster_id, view) = self.node.figures().await;
        self.manager.set(view.as_ref());
        self.is_manager.set(f64::from(u8::from(view.is_some())));
        self.node_info.reset();
        if !cluster_id.is_empty() {
            let labels = [cluster_id, self.node.status().node_id.into()];
            self.node_info.with_label_values(&labels).set(1.0);
        }
    }

    #[expect(clippy::cast_precision_loss, reason = "counts and sizes are far below 2^52")]
    async fn set_engine(&self) -> anyhow::Result<()> {
        let info = self.engine.info().await.map_err(|error| anyhow::anyhow!("{error}"))?;
        let text = |value: Option<String>| value.unwrap_or_default();
        let labels = [
            info.server_version.unwrap_or_else(|| env!("CARGO_PKG_VERSION").to_owned()),
            text(info.architecture),
            text(info.driver),
            text(info.kernel_version),
            text(info.operating_system),
            text(info.os_type),
            text(info.id),
        ];
        self.engine_info.reset();
        self.engine_info.with_label_values(&labels).set(1.0);
        self.cpus.set(info.ncpu.unwrap_or_default() as f64);
        self.memory.set(info.mem_total.unwrap_or_default() as f64);
        for (state, count) in [
            ("running", info.containers_running),
            ("paused", info.containers_paused),
            ("stopped", info.containers_stopped),
        ] {
            self.containers.with_label_values(&[state]).set(count.unwrap_or_default() as f64);
        }
        Ok(())
    }
}

async fn scrape(State(exporter): State<Arc<Exporter>>) -> Response {
    match exporter.text().await {
        Ok(text) => ([(header::CONTENT_TYPE, prometheus::TEXT_FORMAT)], text).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error:#}\n")).into_response(),
    }
}

fn gauge(name: &str, help: &str) -> Result<Gauge, prometheus::Error> {
    Gauge::with_opts(Opts::new(name, help))
}

fn labelled(name: &str, help: &str, labels: &[&str]) -> Result<GaugeVec, prometheus::Error> {
    GaugeVec::new(Opts::new(name, help), labels)
}
