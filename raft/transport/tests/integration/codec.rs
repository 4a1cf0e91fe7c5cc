//! Frame codec: round trips with any chunking, and no panic on any input.

use proptest::collection::vec;
use proptest::prelude::*;
use transport::TransportError;
use transport::codec::{Decoder, Frame, decode, encode, frame};
use transport::message::{StreamRequest, ToHead, ToWorker};
use versioned::{FIRST, NEWEST};

const LIMIT: usize = 512;

fn drain(decoder: &mut Decoder) -> Result<Vec<Frame>, TransportError> {
    std::iter::from_fn(|| decoder.next_frame().transpose()).collect()
}

proptest! {
    #[test]
    fn frames_survive_any_chunking(
        bodies in vec(vec(any::<u8>(), 0..LIMIT), 0..12),
        chunk_sizes in vec(1_usize..200, 1..64),
    ) {
        let mut wire = Vec::new();
        for body in &bodies {
            wire.extend_from_slice(&frame(FIRST, body, LIMIT).unwrap());
        }
        let (mut decoder, mut decoded, mut rest) = (Decoder::new(LIMIT), Vec::new(), &wire[..]);
        for cut in chunk_sizes.iter().cycle() {
            if rest.is_empty() {
                break;
            }
            let (chunk, remaining) = rest.split_at((*cut).min(rest.len()));
            decoder.push(chunk);
            decoded.extend(drain(&mut decoder).unwrap().into_iter().map(|frame| frame.body));
            rest = remaining;
        }
        prop_assert_eq!(decoded, bodies);
        prop_assert_eq!(decoder.finish(), Ok(()));
    }

    #[test]
    fn truncated_stream_is_an_error(
        body in vec(any::<u8>(), 0..LIMIT),
        cut in any::<prop::sample::Index>(),
    ) {
        let wire = frame(FIRST, &body, LIMIT).unwrap();
        let end = cut.index(wire.len() - 1) + 1;
        let mut decoder = Decoder::new(LIMIT);
        decoder.push(&wire[..end]);
        let whole = decoder.next_frame().unwrap().is_some();
        prop_assert_eq!(whole, end == wire.len());
        prop_assert_eq!(decoder.finish().is_err(), end != wire.len());
    }

    #[test]
    fn garbage_stream_does_not_panic(chunks in vec(vec(any::<u8>(), 0..64), 0..16)) {
        let mut decoder = Decoder::new(LIMIT);
        for chunk in &chunks {
            decoder.push(chunk);
            match drain(&mut decoder) {
                Ok(frames) => for frame in frames {
                    prop_assert!(frame.body.len() <= LIMIT);
                    let _ = decode::<ToHead>(&frame);
                },
                Err(error) => {
                    prop_assert_eq!(decoder.next_frame(), Err(error), "the error is permanent");
                    break;
                }
            }
        }
    }

    #[test]
    fn garbage_body_does_not_panic(body in vec(any::<u8>(), 0..LIMIT), version in 0..=NEWEST) {
        let frame = Frame { version, body: body.into() };
        let _ = decode::<ToHead>(&frame);
        let _ = decode::<ToWorker>(&frame);
        let _ = decode::<StreamRequest>(&frame);
    }

    #[test]
    fn message_round_trips_and_trailing_bytes_are_rejected(
        number in any::<u64>(),
        more in 1_usize..9,
    ) {
        let mut frame = encode(NEWEST, &ToHead::Heartbeat(number)).unwrap();
        prop_assert_eq!(decode::<ToHead>(&frame), Ok(ToHead::Heartbeat(number)));
        frame.body = [frame.body.to_vec(), vec![0; more]].concat().into();
        let rejected = decode::<ToHead>(&frame);
        let expected = TransportError::Malformed("trailing bytes after the message");
        prop_assert_eq!(rejected, Err(expected));
    }

    #[test]
    fn oversized_frame_is_rejected_by_its_header(bytes in LIMIT + 1..=u32::MAX as usize) {
        let mut decoder = Decoder::new(LIMIT);
        decoder.push(&u32::try_from(bytes).unwrap().to_le_bytes());
        decoder.push(&[FIRST]);
        let rejected = decoder.next_frame();
        prop_assert_eq!(rejected, Err(TransportError::TooLarge { bytes, limit: LIMIT }));
    }

    #[test]
    fn unknown_version_is_rejected(version in any::<u8>()) {
        prop_assume!(!(FIRST..=NEWEST).contains(&version));
        let mut decoder = Decoder::new(LIMIT);
        decoder.push(&[1, 0, 0, 0, version, 9]);
        prop_assert_eq!(decoder.next_frame(), Err(TransportError::Malformed("unknown version")));
    }
}

#[test]
fn version_1_frame_layout() {
    let wire = frame(FIRST, &[0xAA, 0xBB, 0xCC], LIMIT).unwrap();
    assert_eq!(&wire[..], [3, 0, 0, 0, 1, 0xAA, 0xBB, 0xCC]);
}

#[test]
fn frame_limit_is_inclusive() {
    assert!(frame(FIRST, &[0; LIMIT], LIMIT).is_ok());
    let rejected = TransportError::TooLarge {
        bytes: LIMIT + 1,
        limit: LIMIT,
    };
    assert_eq!(frame(FIRST, &[0; LIMIT + 1], LIMIT), Err(rejected));
}
