//! Does the work that the kernel has left to the device: checksums, and the segmentation of TCP.

use super::Offload;
use super::fields::{
    CWR, FIN, Layout, PSH, TCP_CHECKSUM, TCP_FLAGS, TCP_SEQUENCE, add, get, put, sum,
};

#[derive(Default)]
pub(crate) struct Splitter {
    buffer: Vec<u8>,
}

impl Splitter {
    /// Passes the finished packets to `out`. A container with raw sockets can choose the offsets, so a packet that they
    /// don't fit is dropped.
    pub(crate) fn split(&mut self, offload: Offload, packet: &[u8], mut out: impl FnMut(&[u8])) {
        match offload {
            Offload::Nothing => out(packet),
            Offload::Checksum { start, offset } if start + offset + 2 <= packet.len() => {
                packet.clone_into(&mut self.buffer);
                finish_checksum(&mut self.buffer[start..], offset);
                out(&self.buffer);
            }
            Offload::Segments { layout, payload_bytes: size @ 1.. } => {
                self.segment(layout, size, packet, out)
            }
            Offload::Checksum { .. } | Offload::Segments { .. } => {}
        }
    }

    fn segment(&mut self, layout: Layout, size: usize, packet: &[u8], mut out: impl FnMut(&[u8])) {
        let Some(start) = layout.payload(packet) else { return };
        let (headers, payload) = packet.split_at(start);
        // The pseudo-header includes the length, which is the only part of it that changes.
        let whole = &packet[layout.tcp..];
        let sum_without_length = add(&[get(whole, TCP_CHECKSUM), !(whole.len() as u16)]);
        for (index, part) in payload.chunks(size).enumerate() {
            headers.clone_into(&mut self.buffer);
            self.buffer.extend_from_slice(part);
            layout.resize(&mut self.buffer, index as u16);

            let tcp = &mut self.buffer[layout.tcp..];
            let sequence = layout.sequence(packet).wrapping_add((index * size) as u32);
            tcp[TCP_SEQUENCE..][..4].copy_from_slice(&sequence.to_be_bytes());
            if index > 0 {
                tcp[TCP_FLAGS] &= !CWR;
            }
            if (index + 1) * size < payload.len() {
                tcp[TCP_FLAGS] &= !(FIN | PSH);
            }
            put(tcp, TCP_CHECKSUM, add(&[sum_without_length, tcp.len() as u16]));
            finish_checksum(tcp, TCP_CHECKSUM);
            out(&self.buffer);
        }
    }
}

fn finish_checksum(bytes: &mut [u8], at: usize) {
    // UDP reads 0 as "no checksum". In one's complement, 0xffff has the same value.
    let checksum = !sum(bytes);
    put(bytes, at, if checksum == 0 { 0xffff } else { checksum });
}
