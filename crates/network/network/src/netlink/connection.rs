//! Requests and their responses on a netlink socket, for messages of any protocol.

use std::io;

use rtnetlink::packet_core::{
    NLM_F_ACK, NLM_F_DUMP, NLM_F_REQUEST, NetlinkDeserializable, NetlinkHeader, NetlinkMessage,
    NetlinkPayload, NetlinkSerializable,
};
use rtnetlink::sys::protocols::NETLINK_GENERIC;
use rtnetlink::sys::{Socket, SocketAddr};

/// The size of the kernel's largest response to one read of a dump.
const RECEIVE_BYTES_MAX: usize = 64 * 1024;

/// An open connection to the kernel's generic netlink.
#[derive(Debug)]
pub struct GenericNetlink(Connection);

impl GenericNetlink {
    /// Opens a connection for the calling thread's network namespace.
    pub fn open() -> io::Result<Self> {
        Connection::open(NETLINK_GENERIC).map(Self)
    }

    /// Makes a request, and returns the responses before its acknowledgement.
    pub fn request<M: NetlinkSerializable + NetlinkDeserializable>(
        &mut self,
        message: M,
    ) -> io::Result<Vec<M>> {
        self.0.exchange(message, NLM_F_ACK)
    }

    /// Asks for a list, and returns all its parts.
    pub fn dump<M: NetlinkSerializable + NetlinkDeserializable>(
        &mut self,
        message: M,
    ) -> io::Result<Vec<M>> {
        self.0.exchange(message, NLM_F_DUMP)
    }
}

#[derive(Debug)]
pub(super) struct Connection {
    socket: Socket,
    sequence: u32,
}

impl Connection {
    pub(super) fn open(protocol: isize) -> io::Result<Self> {
        let mut socket = Socket::new(protocol)?;
        socket.bind_auto()?;
        socket.connect(&SocketAddr::new(0, 0))?;
        Ok(Self { socket, sequence: 0 })
    }

    /// Sends one request and collects the responses up to the acknowledgement.
    pub(super) fn exchange<M: NetlinkSerializable + NetlinkDeserializable>(
        &mut self,
        message: M,
        flags: u16,
    ) -> io::Result<Vec<M>> {
        self.sequence = self.sequence.wrapping_add(1);
        let mut request =
            NetlinkMessage::new(NetlinkHeader::default(), NetlinkPayload::InnerMessage(message));
        request.header.flags = NLM_F_REQUEST | flags;
        request.header.sequence_number = self.sequence;
        request.finalize();
        let mut bytes = vec![0; request.buffer_len()];
        request.serialize(&mut bytes);
        self.socket.send(&bytes, 0)?;
        self.collect()
    }

    fn collect<M: NetlinkDeserializable>(&self) -> io::Result<Vec<M>> {
        let mut answers = Vec::new();
        let mut buffer = Vec::with_capacity(RECEIVE_BYTES_MAX);
        loop {
            buffer.clear();
            self.socket.recv(&mut buffer, 0)?;
            let mut rest = buffer.as_slice();
            while !rest.is_empty() {
                let answer = NetlinkMessage::<M>::deserialize(rest).map_err(|error| {
                    io::Error::new(io::ErrorKind::InvalidData, error.to_string())
                })?;
                let length = (answer.header.length as usize).next_multiple_of(4).min(rest.len());
                if length == 0 {
                    return Err(io::ErrorKind::InvalidData.into());
                }
                rest = &rest[length..];
                // Skip what is left of an earlier request that failed midway.
                if answer.header.sequence_number != self.sequence {
                    continue;
                }
                match answer.payload {
                    NetlinkPayload::Done(_) => return Ok(answers),
                    NetlinkPayload::Error(error) if error.code.is_none() => return Ok(answers),
                    NetlinkPayload::Error(error) => return Err(error.to_io()),
                    NetlinkPayload::InnerMessage(message) => answers.push(message),
                    _ => {}
                }
            }
        }
    }
}
