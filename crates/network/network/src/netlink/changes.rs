//! Tells when the links, addresses, routes or routing rules of a network namespace have changed.

use std::{fmt, io};

use rtnetlink::sys::protocols::NETLINK_ROUTE;
use rtnetlink::sys::{AsyncSocket as _, AsyncSocketExt as _, TokioSocket};

use super::failed;
use crate::Result;

const GROUPS: [u32; 4] = [
    libc::RTNLGRP_IPV4_IFADDR,
    libc::RTNLGRP_IPV4_ROUTE,
    libc::RTNLGRP_IPV4_RULE,
    libc::RTNLGRP_IPV6_ROUTE,
];

/// The notifications of one namespace. It keeps the namespace alive.
pub struct RoutingChanges(TokioSocket);

impl RoutingChanges {
    /// Subscribes to the addresses, routes and rules of IPv4, and the routes of IPv6, in the calling thread's namespace.
    /// Must be called within the runtime.
    pub fn open() -> Result<Self> {
        Self::subscribe(GROUPS)
    }

    /// Like [`RoutingChanges::open`], for links and their addresses of both families.
    pub(crate) fn of_interfaces() -> Result<Self> {
        Self::subscribe([libc::RTNLGRP_LINK, libc::RTNLGRP_IPV4_IFADDR, libc::RTNLGRP_IPV6_IFADDR])
    }

    fn subscribe<const N: usize>(groups: [u32; N]) -> Result<Self> {
        let open = || {
            let mut socket = TokioSocket::new(NETLINK_ROUTE)?;
            socket.socket_mut().bind_auto()?;
            groups.into_iter().try_for_each(|group| socket.socket_mut().add_membership(group))?;
            Ok(Self(socket))
        };
        open().map_err(failed("follow the changes of routes"))
    }

    /// Waits for a change. An overflow of the socket is one too.
    pub async fn next(&self) {
        let _ = self.0.recv(&mut Vec::with_capacity(1)).await;
    }

    /// Forgets the changes so far. Returns whether there may have been any.
    pub fn skip(&self) -> bool {
        let mut has_changed = false;
        loop {
            match self.0.socket_ref().recv(&mut Vec::with_capacity(1), 0) {
                Ok(_) => has_changed = true,
                Err(error) => return has_changed || error.kind() != io::ErrorKind::WouldBlock,
            }
        }
    }
}

impl fmt::Debug for RoutingChanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RoutingChanges")
    }
}
