//! The TUN device. It is persistent, so routes and links that depend on it survive the end of the process.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::net::{Ipv4Addr, UdpSocket};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;

use swarm_network::netlink::Netlink;
use swarm_network::netns;
use tokio::io::unix::AsyncFd;

use crate::{Config, sys};

/// The name of the device in [`Config::netns`].
pub const DEVICE: &str = "wireguard0";
const TUN_PATH: &str = "/dev/net/tun";

/// Why this process can't have a TUN device. Users see these texts.
#[derive(Debug, thiserror::Error)]
pub enum SupportError {
    /// The TUN driver's file can't be opened. The error names it.
    #[error(transparent)]
    Open(io::Error),
    /// The kernel refused to create the device.
    #[error("can't create a TUN device: {0}")]
    Create(io::Error),
}

/// Checks that this process can create a TUN device in the calling thread's namespace, which SELinux may forbid.
pub fn check_support() -> Result<(), SupportError> {
    let tun = open_tun().map_err(SupportError::Open)?;
    sys::attach(&tun, DEVICE).map_err(SupportError::Create)?;
    // Closing the file deletes the device, which takes tens of milliseconds.
    let _ = std::thread::Builder::new().spawn(|| drop(tun));
    Ok(())
}

/// The open device.
pub(crate) struct Device {
    pub(crate) file: AsyncFd<File>,
    /// The inode of its namespace. The open file keeps the namespace alive, so no other one gets this number.
    namespace: u64,
}

impl Device {
    /// Creates the device or takes it over.
    pub(crate) fn open(config: &Config) -> io::Result<Self> {
        let file = in_namespace(&config.netns, || {
            let file = open_tun()?;
            sys::attach(&file, DEVICE)?;
            // A device that version 0.2.0 has created may have offloads, which outlast its process.
            sys::disable_offloads(&file)?;
            sys::set_persistent(&file, true)?;
            Ok(file)
        })?;
        let file = sys::watch(file)?;
        Ok(Self { file, namespace: fs::metadata(&config.netns)?.ino() })
    }

    /// Whether the device is in the namespace that is mounted on this path at present.
    pub(crate) fn is_in(&self, netns: &Path) -> bool {
        is_mounted(self.namespace, netns)
    }

    /// Passes a packet to the kernel, which drops it while the device is down.
    pub(crate) fn write(&self, packet: &[u8]) {
        let _ = self.file.get_ref().write(packet);
    }

    /// Deletes the device.
    pub(crate) fn delete(self) {
        // This fails only if the device is gone.
        let _ = sys::set_persistent(self.file.get_ref(), false);
    }
}

/// Whether the namespace with this inode is the one that is mounted on a path at present.
pub(crate) fn is_mounted(namespace: u64, path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|metadata| metadata.ino() == namespace)
}

/// Sets the device's address and MTU, and brings it up.
pub(crate) fn configure(config: &Config) -> io::Result<()> {
    in_namespace(&config.netns, || {
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
        sys::configure(&socket, DEVICE, config.address, config.mtu)?;
        let index = nix::net::if_::if_nametoindex(DEVICE)?;
        Netlink::open().and_then(|mut netlink| netlink.link_up(index)).map_err(with_cause)
    })
}

/// Deletes the device that a dead process left in a namespace, if both exist.
pub(crate) fn delete_abandoned(netns: &Path) {
    let _ = netns::run_in(netns, || Netlink::open()?.delete_link(DEVICE));
}

fn open_tun() -> io::Result<File> {
    let file = File::options().read(true).write(true).custom_flags(libc::O_NONBLOCK).open(TUN_PATH);
    file.map_err(|error| io::Error::new(error.kind(), format!("can't open {TUN_PATH}: {error}")))
}

pub(crate) fn in_namespace<T: Send>(
    netns: &Path,
    work: impl FnOnce() -> io::Result<T> + Send,
) -> io::Result<T> {
    let done = netns::run_in(netns, work).map_err(with_cause)?;
    done.map_err(|error| io::Error::new(error.kind(), format!("can't set up {DEVICE}: {error}")))
}

/// Only the text of an error reaches the daemon, so it has to include the cause.
pub(crate) fn with_cause(error: swarm_network::Error) -> io::Error {
    match std::error::Error::source(&error) {
        Some(cause) => io::Error::other(format!("{error}: {cause}")),
        None => io::Error::other(error),
    }
}
