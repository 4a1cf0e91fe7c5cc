//! Encodes and decodes golden samples as whole frames.

use serde::Serialize;
use serde::de::DeserializeOwned;
use transport::codec::{self, Decoder};

use super::harness::Codec;

const FRAME_MAX: usize = 1 << 20;

/// Encodes a message as one frame.
pub(crate) fn framed<T: Serialize + DeserializeOwned>() -> Codec<T> {
    Codec {
        encode: |message| {
            let frame = codec::encode(versioned::NEWEST, message).unwrap();
            codec::frame(frame.version, &frame.body, FRAME_MAX)
                .unwrap()
                .to_vec()
        },
        decode: |bytes| {
            let mut decoder = Decoder::new(FRAME_MAX);
            decoder.push(bytes);
            let frame = decoder.next_frame().map_err(|reason| reason.to_string())?;
            let frame = frame.ok_or("incomplete frame")?;
            codec::decode(&frame).map_err(|reason| reason.to_string())
        },
    }
}
