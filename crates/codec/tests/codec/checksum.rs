//! CRC-32C takes other instructions depending on length and alignment. Stored data needs the same result from all.

use stream_codec::batch::{crc32c, crc32c_append};

#[test]
fn every_length_and_alignment_matches_the_bitwise_definition() {
    assert_eq!(crc32c(b"123456789"), 0xe306_9283);
    let bytes: Vec<u8> = (0..2_500_u32).map(|index| (index.wrapping_mul(2_654_435_761) >> 24) as u8).collect();
    for start in [0, 1, 7, 21, 63] {
        let mut state = u32::MAX;
        for end in start..bytes.len() {
            let (head, tail) = bytes[start..end].split_at((end - start) / 3);
            assert_eq!([crc32c(&bytes[start..end]), crc32c_append(crc32c(head), tail)], [!state; 2], "{start}..{end}");
            state = (0..8).fold(state ^ u32::from(bytes[end]), |state, _| (state >> 1) ^ ((state & 1) * 0x82f6_3b78));
        }
    }
}
