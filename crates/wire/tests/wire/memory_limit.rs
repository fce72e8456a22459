//! A small request cannot make the decoder allocate much.

use stream_codec::decode_body;

#[test]
fn millions_of_empty_names_are_refused() {
    let count = 4_000_000u32;
    let mut bytes = count.to_be_bytes().to_vec();
    bytes.resize(bytes.len() + 2 * count as usize, 0);
    let refused = decode_body::<stream_wire::metadata::MetadataRequest>(bytes.into(), 0);
    assert!(matches!(refused, Err(stream_codec::DecodeError::Memory { .. })), "{refused:?}");
}
