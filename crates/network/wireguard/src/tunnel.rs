//! Chooses between the kernel's WireGuard and the one in user space. Both speak the same protocol.

use std::io;

use crate::Config;
use crate::kernel::KernelTunnel;
use crate::user_space::UserSpaceTunnel;

/// Which WireGuard a new device uses. An existing device keeps its kind, so an upgrade interrupts no traffic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Preference {
    /// The kernel's, if it has one and lets this process use it.
    Kernel,
    /// The one in this process.
    UserSpace,
}

pub(crate) enum Tunnel {
    Kernel(KernelTunnel),
    UserSpace(Box<UserSpaceTunnel>),
}

impl Tunnel {
    pub(crate) fn open(config: &Config, preference: Preference) -> io::Result<Self> {
        if let Some(tunnel) = KernelTunnel::adopt(config)? {
            return Ok(Self::Kernel(tunnel));
        }
        // A fault of the configuration, such as a port in use, is reported by the attempt in user space.
        if preference == Preference::Kernel
            && let Ok(tunnel) = KernelTunnel::create(config)
        {
            return Ok(Self::Kernel(tunnel));
        }
        Ok(Self::UserSpace(Box::new(UserSpaceTunnel::open(config)?)))
    }

    /// Applies what differs. If the port or the namespace is not available, nothing changes.
    pub(crate) fn configure(&mut self, config: &Config) -> io::Result<()> {
        match self {
            Self::Kernel(tunnel) => tunnel.configure(config),
            Self::UserSpace(tunnel) => tunnel.configure(config),
        }
    }

    /// Runs until the device fails, as it does when it is deleted. Cancelling this loses no packet.
    pub(crate) async fn run(&mut self) -> io::Error {
        match self {
            Self::Kernel(tunnel) => tunnel.watch().await,
            Self::UserSpace(tunnel) => tunnel.run().await,
        }
    }

    /// Frees the port and deletes the device.
    pub(crate) fn close(self) {
        match self {
            Self::Kernel(mut tunnel) => tunnel.delete(),
            Self::UserSpace(tunnel) => tunnel.close(),
        }
    }
}
