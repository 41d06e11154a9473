//! The engine's settings, which the daemon sets from its flags.

use std::collections::HashMap;
use std::net::IpAddr;
use std::path::PathBuf;

use crate::api_socket::ApiSocket;
use crate::defaults::ContainerDefaults;

/// Name of the built-in runtime.
pub(crate) const BUILT_IN_RUNTIME: &str = "swarm";
/// The name of Docker's default runtime.
pub(crate) const DOCKERS_RUNTIME: &str = "runc";

/// The engine's settings.
#[derive(Debug, Clone)]
pub struct EngineConfig {
    /// The engine's ID, from which the IDs of the predefined networks are derived.
    pub id: String,
    /// Durable state: images, containers, volumes.
    pub data_root: PathBuf,
    /// State that lasts until the next boot: bundles, sockets.
    pub exec_root: PathBuf,
    /// The executable whose `shim` applet runs containers, normally the daemon's own.
    pub shim_exe: PathBuf,
    /// The arguments that select the applet.
    pub shim_args: Vec<String>,
    /// The cgroup under which every container gets its own, such as `/swarm`.
    pub cgroup_parent: PathBuf,
    /// The time for real-time scheduling that the containers share.
    pub realtime: swarm_oci::cgroup::Realtime,
    /// Name of the default runtime; `None` is the built-in one.
    pub default_runtime: Option<String>,
    /// External OCI runtimes by name.
    pub runtimes: HashMap<String, PathBuf>,
    /// Log driver and options of containers that specify none.
    pub log_defaults: LogDefaults,
    /// Name servers for containers, instead of the host's.
    pub dns: Vec<String>,
    /// Search domains for containers, instead of the host's.
    pub dns_search: Vec<String>,
    /// Options of the resolver for containers, instead of the host's.
    pub dns_options: Vec<String>,
    /// The unix sockets of the API, which containers may mount.
    pub api_sockets: Vec<ApiSocket>,
    /// The host's `resolv.conf`.
    pub resolv_conf: PathBuf,
    /// What `host-gateway` in `--add-host` stands for, instead of the default bridge's addresses.
    pub host_gateways: Vec<IpAddr>,
    /// Whether bridges have packet rules.
    pub has_packet_rules: bool,
    /// Whether other hosts may reach published ports at the containers' own addresses.
    pub allows_direct_routing: bool,
    /// The address of the default bridge's published ports that name none.
    pub host_binding: Option<IpAddr>,
    /// The ranges for the subnets of new networks, each with the length of their prefixes. Empty for Docker's.
    pub address_pools: Vec<(ipnet::IpNet, u8)>,
    /// The default options of new networks, by driver.
    pub network_options: HashMap<String, HashMap<String, String>>,
    /// Defaults of the options of containers.
    pub defaults: ContainerDefaults,
    /// The directories with specifications of CDI devices. Later ones take precedence.
    pub cdi_spec_dirs: Vec<PathBuf>,
    /// Whether containers get SELinux labels. The kernel must have SELinux.
    pub selinux: bool,
    /// A lessor is set right after the engine opens. Containers that start with the daemon wait for it.
    pub expects_lessor: bool,
    /// The directory with the sockets of plugins.
    pub plugin_dir: PathBuf,
}

/// The default log driver of containers and its options.
#[derive(Debug, Clone, Default)]
pub struct LogDefaults {
    /// Driver name; empty means `json-file`.
    pub driver: String,
    /// The driver's options.
    pub options: HashMap<String, String>,
}

impl LogDefaults {
    /// The driver's name.
    pub(crate) fn driver(&self) -> &str {
        if self.driver.is_empty() { "json-file" } else { &self.driver }
    }
}

impl EngineConfig {
    /// The defaults for these roots and this executable.
    pub fn new(data_root: PathBuf, exec_root: PathBuf, shim_exe: PathBuf) -> Self {
        let plugin_dir = exec_root.join("plugins");
        Self {
            id: String::new(),
            data_root,
            exec_root,
            shim_exe,
            shim_args: vec!["shim".to_owned()],
            cgroup_parent: PathBuf::from("/swarm"),
            realtime: swarm_oci::cgroup::Realtime::default(),
            default_runtime: None,
            runtimes: HashMap::new(),
            log_defaults: LogDefaults::default(),
            dns: Vec::new(),
            dns_search: Vec::new(),
            dns_options: Vec::new(),
            api_sockets: Vec::new(),
            resolv_conf: PathBuf::from("/etc/resolv.conf"),
            host_gateways: Vec::new(),
            has_packet_rules: true,
            allows_direct_routing: false,
            host_binding: None,
            address_pools: Vec::new(),
            network_options: HashMap::new(),
            defaults: ContainerDefaults::default(),
            cdi_spec_dirs: vec!["/etc/cdi".into(), "/var/run/cdi".into()],
            selinux: false,
            expects_lessor: false,
            plugin_dir,
        }
    }

    /// Whether a runtime's name means the built-in one. Docker's default does, unless it is registered.
    pub(crate) fn is_built_in(&self, runtime: &str) -> bool {
        runtime == BUILT_IN_RUNTIME
            || (runtime == DOCKERS_RUNTIME && !self.runtimes.contains_key(runtime))
    }

    /// The builder's directory in the data root. It may not exist yet.
    pub fn builder_directory(&self) -> PathBuf {
        self.data_root.join("builder")
    }

    /// Directory of the layer below every image.
    pub(crate) fn base_layer(&self) -> PathBuf {
        self.data_root.join("base-layer")
    }

    /// Directory of one container's durable state.
    pub fn container_dir(&self, id: &str) -> PathBuf {
        self.data_root.join("containers").join(id)
    }

    /// Directory of one container's overlay.
    pub fn overlay_dir(&self, id: &str) -> PathBuf {
        self.data_root.join("overlay").join(id)
    }

    /// Directory of one container's bundle.
    pub(crate) fn bundle_dir(&self, id: &str) -> PathBuf {
        self.exec_root.join("containers").join(id)
    }

    /// Path of one container's network namespace.
    pub(crate) fn netns_path(&self, id: &str) -> PathBuf {
        self.exec_root.join("netns").join(id)
    }

    /// Directory of the DNS server's socket.
    pub(crate) fn dns_dir(&self) -> PathBuf {
        self.exec_root.join("dns")
    }

    /// The state of overlay networks.
    pub(crate) fn routers_dir(&self) -> PathBuf {
        self.exec_root.join("routers")
    }

    /// cgroup of one container.
    pub(crate) fn cgroup(&self, id: &str) -> PathBuf {
        self.cgroup_parent.join(id)
    }
}
