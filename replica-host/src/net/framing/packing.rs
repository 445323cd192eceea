//! Frames in which known certificates are replaced by [numbers](crate::dictionary), if both ends support that.
//!
//! One end offers: it sends the control message [`UNPACKS_NOTICE`]. The other answers with the same message, and only
//! then, so an end that knows neither sees nothing new. Each packs what it sends once it has read the other's control
//! message. Each direction of a connection has its own dictionary.
//!
//! A packed frame has the kind [`PACKED`]. Its payload is the kind and payload of the original, packed. Users of the
//! reader and the writer see only originals, and a reader's bound holds for the original.
//!
//! Two bytes can stand for 4 KiB, so a token bucket bounds the work that a sender can cause. Every byte on the wire
//! earns 32 bytes of originals, and at most 4 MiB can be saved up. A writer sends a frame plain if the bucket does not
//! cover it; a reader refuses a packed frame then.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use super::packed_frames::{Announcement, Bucket, Packing, Unpacking};
pub use super::packed_frames::{PACKED, UNPACKS_NOTICE};
use super::{FrameReader, FrameWriter};
use crate::dictionary::{Packer, Unpacker};

/// Offers to replace repeated certificates by numbers on this connection. The other end must be one that accepts
/// control messages. The offer is sent before the next frame that is written.
pub fn offer<R, W>(reader: &mut FrameReader<R>, writer: &mut FrameWriter<W>) {
    begin(reader, writer, Announcement::Due);
}

/// Agrees to replace repeated certificates by numbers on this connection if the other end offers that. The answer to an
/// offer is sent before the next frame that is written.
pub fn accept<R, W>(reader: &mut FrameReader<R>, writer: &mut FrameWriter<W>) {
    begin(reader, writer, Announcement::AfterOffer);
}

fn begin<R, W>(reader: &mut FrameReader<R>, writer: &mut FrameWriter<W>, announcement: Announcement) {
    let peer_unpacks = Arc::new(AtomicBool::new(false));
    let (unpacker, bucket) = (Unpacker::default(), Bucket::FULL);
    let unpacking = Unpacking { peer_unpacks: Arc::clone(&peer_unpacks), unpacker, position: 0, bucket };
    reader.unpacking = Some(unpacking);
    writer.packing = Some(Packing { peer_unpacks, announcement, packer: Packer::default(), position: 0, bucket });
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::assert_matches;
    use std::io::Cursor;

    use super::*;
    use crate::dictionary::UnpackError;
    use crate::dictionary::tests::certificate;
    use crate::net::framing::{FRAME_BYTES_MAX, FrameError, encode_frame};

    struct End {
        reader: FrameReader<Cursor<Vec<u8>>>,
        writer: FrameWriter<Vec<u8>>,
    }

    type Role = fn(&mut FrameReader<Cursor<Vec<u8>>>, &mut FrameWriter<Vec<u8>>);

    const EARLIER_RELEASE: Role = |_, _| {};

    impl End {
        fn new(role: Role) -> Self {
            let (mut reader, mut writer) =
                (FrameReader::new(Cursor::default(), FRAME_BYTES_MAX), FrameWriter::new(vec![]));
            role(&mut reader, &mut writer);
            Self { reader, writer }
        }

        /// Writes a frame to the other end, and returns its size on the wire.
        async fn write(&mut self, to: &mut Self, payload: &[u8]) -> usize {
            self.writer.write_frame(encode_frame(2, &[payload])).await.unwrap();
            self.writer.flush().await.unwrap();
            let bytes = self.writer.io.len();
            to.reader.io.get_mut().append(&mut self.writer.io);
            bytes
        }

        /// Writes a frame, checks that the other end reads its payload, and returns its size on the wire.
        async fn send(&mut self, to: &mut Self, payload: &[u8]) -> usize {
            let bytes = self.write(to, payload).await;
            let mut frame = to.reader.read_frame().await.unwrap().unwrap();
            if frame.kind == UNPACKS_NOTICE {
                frame = to.reader.read_frame().await.unwrap().unwrap();
            }
            assert_eq!((frame.kind, &frame.payload[..]), (2, payload));
            bytes
        }
    }

    async fn agreed() -> (End, End) {
        let (mut dialer, mut acceptor) = (End::new(offer), End::new(accept));
        dialer.send(&mut acceptor, b"ping").await;
        acceptor.send(&mut dialer, b"pong").await;
        (dialer, acceptor)
    }

    #[tokio::test(start_paused = true)]
    async fn each_direction_sends_a_certificate_once() {
        let (mut dialer, mut acceptor) = agreed().await;
        let one = certificate(1, 800);
        for (payload, is_short) in [(one.clone(), false), (one.repeat(3), true), (vec![0; 900], false), (one, true)] {
            assert_eq!(dialer.send(&mut acceptor, &payload).await < 20, is_short);
            assert_eq!(acceptor.send(&mut dialer, &payload).await < 20, is_short);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_end_that_does_not_pack_gets_plain_frames_and_at_most_the_offer() {
        let one = certificate(1, 800);
        for (role, control_bytes) in [(offer as Role, 5), (accept, 0)] {
            let (mut new, mut old) = (End::new(role), End::new(EARLIER_RELEASE));
            for control_bytes in [control_bytes, 0, 0] {
                assert_eq!(old.send(&mut new, &one).await, 805);
                assert_eq!(new.send(&mut old, &one).await, control_bytes + 805);
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_bound_holds_for_the_original_which_can_be_read_once_it_is_allowed() {
        let (mut dialer, mut acceptor) = agreed().await;
        let payload = certificate(1, 800).repeat(100);
        acceptor.reader.allow(80_000);
        assert!(dialer.write(&mut acceptor, &payload).await < 2000);
        assert_matches!(acceptor.reader.read_frame().await, Err(FrameError::TooLong { length: 80_001, .. }));
        acceptor.reader.allow(80_001);
        assert_eq!(acceptor.reader.read_frame().await.unwrap().unwrap().payload, payload);
        dialer.send(&mut acceptor, &payload).await;
    }

    #[test]
    fn the_bucket_is_the_one_that_other_releases_count_with() {
        assert_eq!([1, 1000, usize::MAX].map(|bytes| Bucket(0).after_earning(bytes).0), [32, 32_000, 4 << 20]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_writer_stays_within_the_bound_on_expansion_whatever_it_sends() {
        let (mut dialer, mut acceptor) = agreed().await;
        let mut is_packed = Vec::new();
        for seed in [1, 1, 1, 2, 2, 2] {
            let payload = certificate(seed, 4096).repeat(400);
            is_packed.push(dialer.send(&mut acceptor, &payload).await < payload.len());
        }
        assert_eq!(is_packed, [true, true, false, true, true, false]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_reader_refuses_frames_that_expand_too_much_whatever_came_before() {
        let (mut dialer, mut acceptor) = agreed().await;
        dialer.send(&mut acceptor, &vec![0; 1 << 20]).await;
        let payload = certificate(1, 4096).repeat(600);
        dialer.send(&mut acceptor, &payload).await;
        dialer.writer.packing.as_mut().unwrap().bucket = Bucket::FULL;
        dialer.write(&mut acceptor, &payload).await;
        let error = acceptor.reader.read_frame().await.unwrap_err();
        assert!(error.to_string().contains("expand too much"), "{error}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_packed_frame_without_a_kind_or_with_an_undefined_number_is_an_error() {
        let read = async |packed: &[u8]| {
            let mut end = End::new(accept);
            end.reader.io.get_mut().extend(encode_frame(PACKED, &[packed]));
            end.reader.read_frame().await.unwrap_err()
        };
        assert_matches!(read(&[0, 0]).await, FrameError::Empty);
        assert_matches!(read(&[100, 1, 2, 9, 0]).await, FrameError::Packed(UnpackError::Undefined(9)));
    }
}
