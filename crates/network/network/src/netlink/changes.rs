//! Tells when the IPv4 addresses, routes or routing rules of a network namespace have changed.

use std::fmt;

use rtnetlink::sys::protocols::NETLINK_ROUTE;
use rtnetlink::sys::{AsyncSocket as _, AsyncSocketExt as _, TokioSocket};

use super::failed;
use crate::Result;

const GROUPS: [u32; 3] =
    [libc::RTNLGRP_IPV4_IFADDR, libc::RTNLGRP_IPV4_ROUTE, libc::RTNLGRP_IPV4_RULE];

/// The notifications of one namespace. It keeps the namespace alive.
pub struct RoutingChanges(TokioSocket);

impl RoutingChanges {
    /// Subscribes in the calling thread's namespace. Must be called within the runtime.
    pub fn open() -> Result<Self> {
        let open = || {
            let mut socket = TokioSocket::new(NETLINK_ROUTE)?;
            socket.socket_mut().bind_auto()?;
            GROUPS.into_iter().try_for_each(|group| socket.socket_mut().add_membership(group))?;
            Ok(Self(socket))
        };
        open().map_err(failed("follow the changes of routes"))
    }

    /// Waits for a change. An overflow of the socket is one too.
    pub async fn next(&self) {
        let _ = self.0.recv(&mut Vec::with_capacity(1)).await;
    }

    /// Forgets the changes so far.
    pub fn skip(&self) {
        while self.0.socket_ref().recv(&mut Vec::with_capacity(1), 0).is_ok() {}
    }
}

impl fmt::Debug for RoutingChanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RoutingChanges")
    }
}
