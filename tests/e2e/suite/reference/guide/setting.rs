//! The kinds of networks that the machines of a page can be in.

use std::net::IpAddr;

use swarm_testkit::{Host, Lab, Nat};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Setting {
    /// The addresses that the page shows.
    Private,
    Public,
    /// Each machine has a private address, behind a 1:1 NAT of its own.
    Nat,
    /// Each machine has a global address, and no IPv4.
    Ipv6,
}

/// A host, and how it is connected.
pub(super) struct Machine {
    pub(super) host: Host,
    /// Where the others reach it.
    pub(super) address: IpAddr,
    pub(super) nat: Option<Nat>,
}

impl Setting {
    pub(super) fn lab(self) -> Lab {
        if matches!(self, Self::Public | Self::Nat) { Lab::public() } else { Lab::new() }
    }

    /// Creates a machine to which the page gives the address `shown`.
    pub(super) fn machine(self, lab: &Lab, name: &str, shown: &str) -> Machine {
        if self == Self::Nat {
            // Machines at one provider may well have the same private address.
            let nat = Nat::new(lab, &format!("{name}-gateway"), [172, 31, 0]);
            let (host, public) = nat.mapped_host(name);
            // The scripts look for the machines in the lab's directory.
            let link = lab.directory().join(name);
            std::os::unix::fs::symlink(host.directory(), link).expect("link a machine");
            return Machine { host, address: public.into(), nat: Some(nat) };
        }
        let host = lab.host(name);
        let (address, settings) = match self {
            Self::Private => (shown.to_owned(), "/24"),
            Self::Ipv6 => (format!("2001:db8:99::{}", host.address().octets()[3]), "/64 nodad"),
            _ => (host.address().to_string(), "/24"),
        };
        let script =
            format!("ip -4 address flush dev eth0; ip address add {address}{settings} dev eth0");
        host.strict_shell(&script).ok();
        Machine { host, address: address.parse().expect("an address"), nat: None }
    }

    /// Makes a command use a machine's real address.
    pub(super) fn adapt(self, script: &str, shown: &str, real: IpAddr) -> String {
        if self != Self::Ipv6 {
            return script.replace(shown, &real.to_string());
        }
        // A machine with one address needs no flag.
        let script = script.replace(&format!(" --advertise-addr {shown}"), "");
        script
            .replace(&format!("{shown}:"), &format!("[{real}]:"))
            .replace(shown, &real.to_string())
    }
}
