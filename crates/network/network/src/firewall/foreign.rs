//! The other firewalls that may drop forwarded packets, behind one interface.

use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use super::forward::{Forward, Repair};
use super::tables::Kept;
use super::{Family, Inbound, firewalld, iptables, legacy};
use crate::Result;

#[derive(Debug, Clone, Copy)]
pub(super) enum Firewall {
    /// iptables on nftables, for IPv4 or IPv6. ufw and dockerd use it.
    Iptables(Family),
    /// iptables on the kernel's older interface, for IPv4 or IPv6.
    Legacy(Family),
    Firewalld,
}

/// Why a firewall is looked at.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Occasion {
    /// The daemon starts, or a network is created. This is when dockerd creates `DOCKER-USER`.
    NewInterface,
    /// Another program may have changed the rules.
    Change,
}

impl Firewall {
    /// firewalld is last, since its command is slow.
    pub(super) const ALL: [Self; 5] = [
        Self::Iptables(Family::Ip),
        Self::Iptables(Family::Ip6),
        Self::Legacy(Family::Ip),
        Self::Legacy(Family::Ip6),
        Self::Firewalld,
    ];

    /// Whether [`Firewall::admit`] has nothing to repair.
    pub(super) fn is_right(self, kept: &[Arc<Kept>]) -> Result<bool> {
        Ok(self.repair(kept, Occasion::Change)?.is_none())
    }

    /// Makes this firewall forward the packets of these interfaces, unless the user's own rules drop them.
    pub(super) fn admit(self, kept: &[Arc<Kept>], occasion: Occasion) -> Result<()> {
        let _changing = lock_changes();
        let Some(repair) = self.repair(kept, occasion)? else { return Ok(()) };
        match self {
            Self::Iptables(family) => iptables::apply(family, &repair),
            Self::Legacy(family) => legacy::apply(family, &repair),
            Self::Firewalld => {
                let mut blocked = self.interfaces(kept);
                blocked.retain(|(name, _)| repair.accept.contains(name));
                firewalld::admit(&blocked)
            }
        }
    }

    /// The interfaces whose packets this firewall sees.
    fn interfaces(self, kept: &[Arc<Kept>]) -> Vec<(&str, Inbound)> {
        let is_concerned = |kept: &&Arc<Kept>| match self {
            Self::Iptables(family) | Self::Legacy(family) => kept.carries(family),
            Self::Firewalld => true,
        };
        let concerned = kept.iter().filter(is_concerned).filter(|kept| kept.is_active());
        concerned.filter_map(|kept| Some((kept.interface.as_str(), kept.inbound?))).collect()
    }

    fn repair(self, kept: &[Arc<Kept>], occasion: Occasion) -> Result<Option<Repair<'_>>> {
        let concerned = self.interfaces(kept);
        let interfaces: Vec<&str> = concerned.iter().map(|(name, _)| *name).collect();
        let (forward, kind) = match self {
            _ if interfaces.is_empty() => return Ok(None),
            Self::Iptables(family) => (iptables::read(family, interfaces)?, "nft"),
            Self::Legacy(family) => (legacy::read(family, interfaces)?, "legacy"),
            Self::Firewalld => {
                let unaccepted = firewalld::blocked(&concerned)?;
                return Ok(Forward { drops: true, unaccepted, ..Forward::default() }.repair(false));
            }
        };
        let offers_chain =
            occasion == Occasion::NewInterface && (forward.is_used() || is_default(kind));
        Ok(forward.repair(offers_chain))
    }

    /// Reverts [`Firewall::admit`]. The user's chain stays.
    pub(super) fn remove(self, interface: &str) -> Result<()> {
        let _changing = lock_changes();
        match self {
            Self::Iptables(family) => iptables::remove(family, interface),
            Self::Legacy(family) => legacy::remove(family, interface),
            Self::Firewalld => firewalld::remove(interface),
        }
    }
}

/// Whether the command `iptables` is of this kind. It is a link to `xtables-nft-multi` or `xtables-legacy-multi`.
pub(super) fn is_default(kind: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let program = std::env::split_paths(&path)
        .find_map(|directory| directory.join("iptables").canonicalize().ok());
    program.is_some_and(|program| program.ends_with(format!("xtables-{kind}-multi")))
}

/// Held from reading a firewall to changing it, so that no rule is added twice or after its removal.
pub(super) fn lock_changes() -> MutexGuard<'static, ()> {
    static CHANGES: Mutex<()> = Mutex::new(());
    CHANGES.lock()
}
