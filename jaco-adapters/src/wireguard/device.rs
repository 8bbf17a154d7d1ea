//! The TUN device of the user-space mesh.
//!
//! With `IFF_VNET_HDR`, consecutive segments of one flow are read and written as a single packet,
//! so one system call carries up to 64 KiB instead of one MTU.

use std::io;

use bytes::BytesMut;
use gotatun::packet::Packet;
use nix::errno::Errno;
use tun_rs::{AsyncDevice, DeviceBuilder, GROTable, VIRTIO_NET_HDR_LEN};

/// Maximum number of segments per read and packets per write. Enough for 64 KiB in segments of 536
/// bytes.
const BATCH: usize = 128;
/// Size of the largest packet from the kernel, including its header.
const MAX_READ_BYTES: usize = VIRTIO_NET_HDR_LEN + u16::MAX as usize;
/// Buffer size for one segment, which never exceeds the device's MTU.
const SEGMENT: usize = 2048;
/// Packets are padded to a multiple of this size before they are encrypted.
const PADDING: usize = 16;

/// A TUN device that connects this process to the host's network stack.
pub(super) struct Tun {
    device: AsyncDevice,
    raw: Box<[u8]>,
    segments: Box<[[u8; SEGMENT]]>,
    sizes: [usize; BATCH],
    /// Buffers in which consecutive packets are coalesced. The library treats each buffer's
    /// capacity as its size limit.
    runs: Vec<Vec<u8>>,
    flows: GROTable,
}

impl Tun {
    /// Creates the device `name`, which is deleted when this value is dropped.
    pub(super) fn open(name: &str) -> io::Result<Self> {
        let device = DeviceBuilder::new().name(name).offload(true);
        Ok(Self {
            device: device.enable(false).build_async()?,
            raw: vec![0; MAX_READ_BYTES].into_boxed_slice(),
            segments: vec![[0; SEGMENT]; BATCH].into_boxed_slice(),
            sizes: [0; BATCH],
            runs: Vec::new(),
            flows: GROTable::default(),
        })
    }

    /// Waits for packets from this host and appends them to `packets`. Cancel-safe.
    ///
    /// # Errors
    ///
    /// Fails if the device was deleted.
    pub(super) async fn read(&mut self, packets: &mut Vec<Packet>) -> io::Result<()> {
        let count = loop {
            let (segments, sizes) = (&mut self.segments, &mut self.sizes);
            let read = self.device.recv_multiple(&mut self.raw, segments, sizes, 0);
            match read.await {
                Ok(count) => break count,
                Err(error) if is_deleted(&error) => return Err(error),
                // A container can send a packet that cannot be segmented, which is not fatal.
                Err(error) => tracing::debug!(subsystem = "mesh", %error, "failed to read packet"),
            }
        };
        let segments = self.segments[..count].iter().zip(self.sizes);
        packets.extend(segments.map(|(segment, size)| {
            let mut packet = BytesMut::with_capacity(size.next_multiple_of(PADDING));
            packet.extend_from_slice(&segment[..size]);
            Packet::from_bytes(packet)
        }));
        Ok(())
    }

    /// Writes packets to this host, coalescing consecutive segments.
    ///
    /// # Errors
    ///
    /// Fails if the device was deleted.
    pub(super) async fn write(&mut self, packets: &mut Vec<Packet>) -> io::Result<()> {
        while !packets.is_empty() {
            let count = packets.len().min(BATCH);
            make_room(&mut self.runs, count);
            for (run, packet) in self.runs.iter_mut().zip(packets.drain(..count)) {
                begin(run, &packet);
            }
            let (runs, flows) = (&mut self.runs[..count], &mut self.flows);
            let written = self.device.send_multiple(flows, runs, VIRTIO_NET_HDR_LEN);
            match written.await {
                Err(error) if is_deleted(&error) => return Err(error),
                // Errors such as a full queue or a bad checksum are not fatal, since the flow
                // retransmits.
                Err(error) => tracing::debug!(subsystem = "mesh", %error, "failed to write packet"),
                Ok(_) => {}
            }
        }
        Ok(())
    }
}

/// Allocates buffers on first use, since a quiet mesh needs few.
fn make_room(runs: &mut Vec<Vec<u8>>, count: usize) {
    runs.resize_with(count.max(runs.len()), || Vec::with_capacity(MAX_READ_BYTES));
}

/// Resets a buffer to an empty virtio header followed by `packet`.
fn begin(run: &mut Vec<u8>, packet: &[u8]) {
    run.clear();
    run.extend_from_slice(&[0; VIRTIO_NET_HDR_LEN]);
    run.extend_from_slice(packet);
}

/// Returns true if the error means that the device was deleted.
fn is_deleted(error: &io::Error) -> bool {
    let code = error.raw_os_error().map(Errno::from_raw);
    matches!(code, Some(Errno::EBADF | Errno::EBADFD | Errno::ENODEV))
}

#[cfg(test)]
mod tests {
    use tun_rs::{VIRTIO_NET_HDR_GSO_TCPV4, VirtioNetHdr, gso_split, handle_gro};

    use super::*;

    #[test]
    fn consecutive_tcp_segments_are_coalesced() {
        let (headers, size, count) = (40, 1380, 45);
        let length = headers + size * count;
        let mut whole = vec![7; length];
        whole[..headers].fill(0);
        (whole[0], whole[8], whole[9]) = (0x45, 64, 6);
        whole[2..4].copy_from_slice(&u16::try_from(length).unwrap().to_be_bytes());
        whole[12..20].copy_from_slice(&[10, 245, 0, 1, 10, 245, 0, 2]);
        // Set a header length of five words and the ACK flag.
        (whole[32], whole[33]) = (5 << 4, 0x10);
        let header = VirtioNetHdr {
            flags: 1,
            gso_type: VIRTIO_NET_HDR_GSO_TCPV4,
            hdr_len: 40,
            gso_size: 1380,
            csum_start: 20,
            csum_offset: 16,
        };
        let (mut segments, mut sizes) = (vec![[0; SEGMENT]; BATCH], [0; BATCH]);
        let cut = gso_split(&mut whole, header, &mut segments, &mut sizes, 0, false);
        assert_eq!(cut.unwrap(), count);
        let mut runs = Vec::new();
        make_room(&mut runs, count);
        for (run, (segment, size)) in runs.iter_mut().zip(segments.iter().zip(sizes)) {
            begin(run, &segment[..size]);
        }
        let (mut written, runs) = (Vec::new(), &mut runs[..count]);
        let (tcp, udp) = (&mut Default::default(), &mut Default::default());
        handle_gro(runs, VIRTIO_NET_HDR_LEN, tcp, udp, true, &mut written).unwrap();
        assert_eq!(written, [0]);
        assert_eq!(runs[0].len(), VIRTIO_NET_HDR_LEN + length);
    }
}
