//! Binds the daemon's sockets: `unix://`, `tcp://` with or without TLS, and those that systemd passes (`fd://`).
//!
//! The flags are validated first ([`Sockets::from_flags`]), so that a daemon that can't start leaves nothing behind.

use std::fs::{self, File};
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::{
    FileTypeExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _,
};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, bail};
use listenfd::ListenFd;
use nix::fcntl::OFlag;
use nix::sys::socket::{setsockopt, sockopt::IpFreebind};
use nix::sys::stat::{Mode, umask};
use nix::unistd::{Gid, Group, chown};
use rustls::ServerConfig;
use swarm_access::Role;
use swarm_api::{Listener, server_config};
use swarm_engine::{ApiSocket, KeptSocket};
use swarm_task_rules::dashboard::Rights;
use tokio::net::{TcpListener, TcpSocket, UnixListener, UnixStream};
use tracing::{info, warn};

use super::access::{self, Access, VERIFY_VARIABLE};
use super::address::{Address, LOCALHOST, addresses};
use super::flags::Flags;

/// Root and the members of the socket's group may connect, nobody else.
const SOCKET_MODE: u32 = 0o660;
/// How many connections may wait to be accepted, as for other listeners.
const BACKLOG: u32 = 4096;

/// The sockets to bind.
pub(crate) struct Sockets {
    addresses: Vec<Address>,
    access: Access,
    /// For TCP sockets, if TLS is enabled.
    tls: Option<Arc<ServerConfig>>,
    group: Option<Gid>,
    exec_root: PathBuf,
}

/// The sockets that are bound.
#[derive(Default)]
pub(crate) struct Bound {
    pub(crate) listeners: Vec<Listener>,
    /// For `docker info`.
    pub(crate) warnings: Vec<String>,
    /// Removed on drop.
    pub(crate) files: Vec<SocketFile>,
    /// The unix sockets among the listeners, for the containers that mount them.
    pub(crate) mountable: Vec<ApiSocket>,
}

impl Bound {
    /// Adds a listener that is bound to `path`.
    pub(crate) fn add_unix(&mut self, path: &Path, listener: UnixListener) -> io::Result<()> {
        self.mountable.push(ApiSocket::new(path, &listener)?);
        self.listeners.push(Listener::Unix(listener));
        Ok(())
    }

    /// Binds the socket for tasks with the label `swarm.api=read`.
    pub(crate) async fn add_read_only(&mut self, exec_root: &Path) -> anyhow::Result<()> {
        let path = swarm_agent::read_only_socket(exec_root);
        // A task may run as any user. The directory keeps the users of this machine out.
        let directory = path.parent().context("the socket has no directory")?;
        fs::create_dir_all(directory)?;
        fs::set_permissions(directory, fs::Permissions::from_mode(0o700))?;
        let (listener, file) = unix(&path, None, exec_root).await?;
        fs::set_permissions(&path, fs::Permissions::from_mode(0o666))?;
        self.files.push(file);
        self.mountable.push(ApiSocket::new(&path, &listener)?);
        self.listeners.push(Listener::ReadOnly(listener));
        Ok(())
    }

    /// Binds the sockets for the published dashboard. Each is alone in its directory, which the tasks mount.
    /// [`add_read_only`](Self::add_read_only) must have closed the directory above those to the users of this machine.
    pub(crate) async fn add_dashboard(&mut self, exec_root: &Path) -> anyhow::Result<()> {
        for (rights, role) in [(Rights::Viewer, Role::Viewer), (Rights::Admin, Role::Admin)] {
            let path = swarm_agent::dashboard_socket(exec_root, rights);
            let directory = path.parent().context("the socket has no directory")?;
            fs::create_dir_all(directory)?;
            fs::set_permissions(directory, fs::Permissions::from_mode(0o755))?;
            let (listener, file) = unix(&path, None, exec_root).await?;
            fs::set_permissions(&path, fs::Permissions::from_mode(0o666))?;
            self.files.push(file);
            self.listeners.push(Listener::Dashboard(listener, role));
        }
        Ok(())
    }
}

impl Sockets {
    /// Validates the flags that concern sockets.
    ///
    /// # Errors
    /// If an address is invalid, the group is unknown, or the TLS files can't be used.
    pub(crate) fn from_flags(flags: &Flags) -> anyhow::Result<Self> {
        let access = Access::of(flags, |name| std::env::var_os(name));
        let certificates = access.certificates();
        let addresses = addresses(&flags.host, certificates.is_some())?;
        // A unix socket needs no certificates.
        let is_remote = addresses.iter().any(|address| !matches!(address, Address::Unix(_)));
        let tls = match certificates.filter(|_| is_remote) {
            None => None,
            Some(certificates) => {
                let files = access::files(flags, |name| std::env::var_os(name), Path::exists);
                let config = server_config(&files, certificates).context(match access {
                    Access::Verified => {
                        "TLS needs --tlscacert, --tlscert and --tlskey; to accept clients without a certificate, set --tlsverify=false"
                    }
                    _ => "TLS needs --tlscert and --tlskey",
                });
                Some(config?)
            }
        };
        let group = flags.group.as_deref().map(group).transpose()?;
        if is_remote {
            log_access(flags, access);
        }
        Ok(Self { addresses, access, tls, group, exec_root: flags.exec_root.clone() })
    }

    /// Binds all of them.
    ///
    /// # Errors
    /// If one can't be bound; those bound before it are closed and removed.
    pub(crate) async fn bind(self) -> anyhow::Result<Bound> {
        let mut bound = Bound::default();
        for address in &self.addresses {
            match address {
                Address::Unix(path) => {
                    let (listener, file) = unix(path, self.group, &self.exec_root).await?;
                    bound.add_unix(path, listener)?;
                    bound.files.push(file);
                }
                Address::Tcp { host, port, is_chosen } => {
                    let listener = tcp(host, *port)
                        .await
                        .with_context(|| format!("listening on {address}"))?;
                    if !is_chosen {
                        info!(
                            "{address} accepts connections from this machine only; use tcp://0.0.0.0:{port} to accept them from the network"
                        );
                    }
                    self.add_tcp(&mut bound, listener, &address.to_string());
                }
                Address::Passed(index) => self.take_passed(&mut bound, *index)?,
            }
            info!(host = %address, "API is listening");
        }
        Ok(bound)
    }

    fn add_tcp(&self, bound: &mut Bound, listener: TcpListener, address: &str) {
        let host = address.trim_prefix("tcp://");
        if let Some(warning) = self.access.warning(host) {
            bound.warnings.push(warning);
            // dockerd's wording, which tools look for.
            warn!(
                host = address,
                "Binding to IP address without --tlsverify is insecure and gives root access on this machine to everyone who has access to your network."
            );
        }
        bound.listeners.push(match &self.tls {
            Some(config) => Listener::Tls(listener, config.clone()),
            None => Listener::Tcp(listener),
        });
    }

    /// Takes all sockets that systemd passed, or one of them and closes the others.
    fn take_passed(&self, bound: &mut Bound, wanted: Option<usize>) -> anyhow::Result<()> {
        let mut passed = ListenFd::from_env();
        if passed.len() == 0 {
            bail!(
                "no sockets found via socket activation: make sure the service was started by systemd"
            );
        }
        if let Some(index) = wanted.filter(|index| *index >= passed.len()) {
            bail!(
                "systemd passed {} sockets, too few for {}",
                passed.len(),
                Address::Passed(Some(index))
            );
        }
        for index in 0..passed.len() {
            let is_wanted = wanted.is_none_or(|wanted| wanted == index);
            let address = Address::Passed(Some(index));
            if let Ok(Some(listener)) = passed.take_tcp_listener(index) {
                if is_wanted {
                    listener.set_nonblocking(true)?;
                    let host = format!("tcp://{}", listener.local_addr()?);
                    self.add_tcp(bound, TcpListener::from_std(listener)?, &host);
                }
                continue;
            }
            let listener = passed.take_unix_listener(index);
            let listener = listener.with_context(|| format!("taking {address} from systemd"))?;
            if let Some(listener) = listener.filter(|_| is_wanted) {
                listener.set_nonblocking(true)?;
                bound.listeners.push(Listener::Unix(UnixListener::from_std(listener)?));
            }
        }
        Ok(())
    }
}

/// Logs which clients may connect if the flags alone do not make it obvious.
fn log_access(flags: &Flags, access: Access) {
    let is_by_flag = flags.tlsverify.is_some();
    match access {
        Access::Verified if !is_by_flag && flags.tls != Some(true) => info!(
            "{VERIFY_VARIABLE} is set: clients need a certificate from the CA to connect over TCP"
        ),
        Access::Verified if !is_by_flag => info!(
            "with --tls, clients need a certificate from the CA; set --tlsverify=false to accept all clients"
        ),
        Access::Encrypted => info!(
            "--tlsverify=false enables TLS and accepts all clients; for plain HTTP, use --tls=false without it"
        ),
        Access::Plain | Access::Verified => {}
    }
}

/// Finds a group by its name or number.
pub(crate) fn group(name: &str) -> anyhow::Result<Gid> {
    let found = Group::from_name(name)?.map(|group| group.gid);
    let number = || name.parse().ok().map(Gid::from_raw);
    found.or_else(number).with_context(|| format!("group {name} not found"))
}

async fn tcp(host: &str, port: u16) -> io::Result<TcpListener> {
    // Resolvers are not asked: this name must never mean another machine.
    let host = if host.eq_ignore_ascii_case(LOCALHOST) { "127.0.0.1" } else { host };
    let found: Vec<SocketAddr> = tokio::net::lookup_host((host, port)).await?.collect();
    // Prefer a name's IPv4 address, as dockerd does.
    let address = found.iter().find(|address| address.is_ipv4()).or(found.first());
    let address = address.ok_or(io::ErrorKind::AddrNotAvailable)?;
    tcp_at(*address)
}

/// Listens at an address, even if the machine gets it only later, as it does that of a VPN. The containers must not wait
/// for that, and systemd would soon give up on a daemon that fails.
pub(crate) fn tcp_at(address: SocketAddr) -> io::Result<TcpListener> {
    match swarm_base::listen_tcp(address) {
        Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => {}
        bound => return TcpListener::from_std(bound?),
    }
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    // Linux applies this option to IPv6 too.
    setsockopt(&socket, IpFreebind, &true)?;
    socket.bind(address)?;
    warn!(%address, "this machine does not have the address; clients can connect once it does");
    socket.listen(BACKLOG)
}

/// Takes back the unix socket that containers have mounted, or else binds a new one, unless another daemon serves it.
pub(crate) async fn unix(
    path: &Path,
    group: Option<Gid>,
    exec_root: &Path,
) -> anyhow::Result<(UnixListener, SocketFile)> {
    let listener = match ApiSocket::take_back(exec_root, path) {
        Some(kept) => restore(path, kept).await?,
        None => bind_new(path).await?,
    };
    let file = SocketFile::of(path)?;
    chown(path, None, group).with_context(|| format!("setting the group of {}", path.display()))?;
    fs::set_permissions(path, fs::Permissions::from_mode(SOCKET_MODE))?;
    Ok((listener, file))
}

/// Gives a socket that a shim has kept its name again.
async fn restore(path: &Path, kept: KeptSocket) -> anyhow::Result<UnixListener> {
    if kept.path != path {
        remove_stale_socket(path).await?;
        fs::hard_link(&kept.path, path).with_context(|| format!("restoring {}", path.display()))?;
    }
    // The group of the earlier daemon has no access unless this one has it too.
    chown(path, None, Some(Gid::effective()))?;
    Ok(UnixListener::from_std(kept.listener)?)
}

async fn bind_new(path: &Path) -> anyhow::Result<UnixListener> {
    remove_stale_socket(path).await?;
    // If the link is still in use, it belongs to the containers of another daemon.
    let _ = remove_stale_socket(&ApiSocket::hidden_link(path)).await;
    if let Some(directory) = path.parent() {
        fs::create_dir_all(directory)
            .with_context(|| format!("creating {}", directory.display()))?;
    }
    // No client may connect before the group and the mode are set.
    let mask = umask(Mode::S_IRWXG | Mode::S_IRWXO);
    let bound = UnixListener::bind(path);
    umask(mask);
    bound.with_context(|| format!("listening on {}", path.display()))
}

/// Removes a socket that a killed daemon left behind, and nothing else.
async fn remove_stale_socket(path: &Path) -> anyhow::Result<()> {
    match fs::symlink_metadata(path) {
        Ok(file) if !file.file_type().is_socket() => {
            bail!("{} exists and is not a socket", path.display())
        }
        Ok(_) => {}
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error).with_context(|| format!("reading {}", path.display())),
    }
    match UnixStream::connect(path).await {
        Ok(_) => bail!("{} is served by another daemon", path.display()),
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
            fs::remove_file(path).with_context(|| format!("removing {}", path.display()))
        }
        // The socket is in use: it is for datagrams, or its queue of connections is full.
        Err(error) => Err(error).with_context(|| format!("{} is in use", path.display())),
    }
}

/// The file of a unix socket. Removed on drop, unless another daemon has replaced it.
#[derive(Debug)]
pub(crate) struct SocketFile {
    path: PathBuf,
    /// Kept open so that no other file gets its inode number.
    file: File,
}

impl SocketFile {
    fn of(path: &Path) -> io::Result<Self> {
        let flags = (OFlag::O_PATH | OFlag::O_NOFOLLOW).bits();
        let file = File::options().read(true).custom_flags(flags).open(path)?;
        Ok(Self { path: path.to_owned(), file })
    }

    /// Whether `path` names this socket.
    pub(crate) fn is_at(&self, path: &Path) -> io::Result<bool> {
        let own = self.file.metadata()?;
        let found = fs::symlink_metadata(path)?;
        Ok((own.dev(), own.ino()) == (found.dev(), found.ino()))
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        // An error means that the file is already gone.
        if self.is_at(&self.path).unwrap_or_default() {
            let _ = fs::remove_file(&self.path);
        }
    }
}

#[cfg(test)]
mod tests;
