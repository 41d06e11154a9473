//! The kernel's IPsec, as far as ESP in transport mode with AES-GCM needs it.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::net::IpAddr;

use netlink_packet_xfrm::state::GetDumpMessage;
use netlink_packet_xfrm::{
    Address, AlgAead, Id, Selector, UserPolicyId, UserPolicyInfo, UserSaId, UserSaInfo,
    UserTemplate, XFRM_MODE_TRANSPORT, XFRM_POLICY_OUT, XfrmAttrs, XfrmMessage, policy, state,
};
use rtnetlink::packet_core::{NLM_F_ACK, NLM_F_DUMP};
use rtnetlink::sys::protocols::NETLINK_XFRM;

use super::connection::Connection;
use super::failed;
use crate::Result;

const UDP: u8 = libc::IPPROTO_UDP as u8;
const ESP: u8 = libc::IPPROTO_ESP as u8;

const ALGORITHM: &str = "rfc4106(gcm(aes))";
/// The length of the integrity check value.
const ICV_BITS: u32 = 64;

/// A connection that sees and changes only the security associations of one owner.
#[derive(Debug)]
pub struct Ipsec {
    connection: Connection,
    /// The kernel's request ID, which ties the owner's policies to its associations.
    owner: u32,
}

/// Identifies a security association, which protects one direction between two hosts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct AssociationId {
    /// The sender.
    pub source: IpAddr,
    /// The receiver.
    pub destination: IpAddr,
    /// The security parameter index, which each packet carries.
    pub spi: u32,
}

/// A security association.
pub struct Association {
    /// Its hosts and its index.
    pub id: AssociationId,
    /// The key for AES, followed by four bytes of salt.
    pub key: Vec<u8>,
}

/// Outgoing UDP packets that must be encrypted. The kernel drops those for whose destination it has no association.
#[derive(Debug, Clone, Copy)]
pub struct UdpPolicy {
    /// Their address family.
    pub is_ipv6: bool,
    /// Their source port.
    pub source_port: u16,
    /// Their destination port.
    pub port: u16,
}

impl Ipsec {
    /// Opens a connection for the calling thread's network namespace.
    pub fn open(owner: u32) -> Result<Self> {
        let connection = Connection::open(NETLINK_XFRM).map_err(failed("connect to IPsec"))?;
        Ok(Self { connection, owner })
    }

    /// The owner's associations.
    pub fn associations(&mut self) -> Result<BTreeSet<AssociationId>> {
        let request = XfrmMessage::GetDumpSa(GetDumpMessage::default());
        let all = self.connection.exchange(request, NLM_F_DUMP);
        let all = all.map_err(failed("list the security associations"))?;
        let all = all.into_iter().filter_map(|message| match message {
            XfrmMessage::AddSa(message) => Some(message.user_sa_info),
            _ => None,
        });
        // The kernel makes a placeholder without an index when a packet lacks its association.
        let own = all.filter(|info| info.reqid == self.owner && info.id.spi != 0);
        let id = |info: UserSaInfo| AssociationId {
            source: ip(info.saddr, info.family),
            destination: ip(info.id.daddr, info.family),
            spi: info.id.spi,
        };
        Ok(own.map(id).collect())
    }

    /// Adds an association. Of those for the same hosts, the kernel sends with the newest.
    pub fn add_association(&mut self, Association { id, key }: Association) -> Result<()> {
        let mut alg_name = [0; _];
        alg_name[..ALGORITHM.len()].copy_from_slice(ALGORITHM.as_bytes());
        let alg_key_len = u32::try_from(key.len() * 8).unwrap_or(u32::MAX);
        let algorithm = AlgAead { alg_name, alg_key_len, alg_icv_len: ICV_BITS, alg_key: key };
        let user_sa_info = UserSaInfo {
            id: Id { daddr: Address::from_ip(&id.destination), spi: id.spi, proto: ESP },
            saddr: Address::from_ip(&id.source),
            reqid: self.owner,
            family: family(id.destination.is_ipv6()),
            mode: XFRM_MODE_TRANSPORT,
            ..UserSaInfo::default()
        };
        let nlas = vec![XfrmAttrs::EncryptionAlgAead(algorithm)];
        self.request(XfrmMessage::AddSa(state::ModifyMessage { user_sa_info, nlas }))
            .map_err(failed(format!("set up ESP from {} to {}", id.source, id.destination)))
    }

    /// Removes an association that exists.
    pub fn delete_association(&mut self, id: AssociationId) -> Result<()> {
        let user_sa_id = UserSaId {
            daddr: Address::from_ip(&id.destination),
            spi: id.spi,
            family: family(id.destination.is_ipv6()),
            proto: ESP,
        };
        self.request(XfrmMessage::DeleteSa(state::DelGetMessage { user_sa_id, nlas: Vec::new() }))
            .map_err(failed(format!("remove ESP from {} to {}", id.source, id.destination)))
    }

    /// Adds or replaces a policy.
    pub fn set_policy(&mut self, packets: UdpPolicy) -> Result<()> {
        let user_policy_info = UserPolicyInfo {
            selector: packets.selector(),
            direction: XFRM_POLICY_OUT,
            ..UserPolicyInfo::default()
        };
        let template = UserTemplate {
            id: Id { proto: ESP, ..Id::default() },
            family: family(packets.is_ipv6),
            reqid: self.owner,
            mode: XFRM_MODE_TRANSPORT,
            ..UserTemplate::default()
        };
        let nlas = vec![XfrmAttrs::Template(vec![template])];
        self.request(XfrmMessage::UpdatePolicy(policy::ModifyMessage { user_policy_info, nlas }))
            .map_err(failed("set the policy of IPsec"))
    }

    /// Whether the kernel has a policy for these packets.
    pub fn has_policy(&mut self, packets: UdpPolicy) -> Result<bool> {
        found(self.request(XfrmMessage::GetPolicy(packets.reference())))
            .map_err(failed("read the policy of IPsec"))
    }

    /// Removes a policy, if it exists.
    pub fn delete_policy(&mut self, packets: UdpPolicy) -> Result<()> {
        let deleted = found(self.request(XfrmMessage::DeletePolicy(packets.reference())));
        deleted.map(drop).map_err(failed("remove the policy of IPsec"))
    }

    fn request(&mut self, message: XfrmMessage) -> io::Result<()> {
        self.connection.exchange(message, NLM_F_ACK).map(drop)
    }
}

impl UdpPolicy {
    fn selector(self) -> Selector {
        Selector {
            family: family(self.is_ipv6),
            proto: UDP,
            sport: self.source_port,
            sport_mask: u16::MAX,
            dport: self.port,
            dport_mask: u16::MAX,
            ..Selector::default()
        }
    }

    fn reference(self) -> policy::DelGetMessage {
        let user_policy_id =
            UserPolicyId { selector: self.selector(), index: 0, direction: XFRM_POLICY_OUT };
        policy::DelGetMessage { user_policy_id, nlas: Vec::new() }
    }
}

fn found(answer: io::Result<()>) -> io::Result<bool> {
    match answer {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        other => other.map(|()| true),
    }
}

fn family(is_ipv6: bool) -> u16 {
    (if is_ipv6 { libc::AF_INET6 } else { libc::AF_INET }) as u16
}

fn ip(address: Address, of_family: u16) -> IpAddr {
    if of_family == family(true) { address.to_ipv6().into() } else { address.to_ipv4().into() }
}
