//! Numbers that take as many bytes as they need, as Avro and Protobuf write them.

/// Takes a number of up to ten bytes from the front, of which each holds seven bits, lowest first.
pub(crate) fn varint(rest: &mut &[u8]) -> Option<u64> {
    let mut value = 0_u64;
    for shift in (0..64).step_by(7) {
        let (byte, after) = rest.split_first()?;
        let bits = u64::from(byte & 0x7f);
        if shift == 63 && bits > 1 {
            return None;
        }
        value |= bits << shift;
        *rest = after;
        if byte & 0x80 == 0 {
            return Some(value);
        }
    }
    None
}

/// The same for numbers below zero too: 0, -1, 1, -2, ...
pub(crate) fn zigzag(rest: &mut &[u8]) -> Option<i64> {
    varint(rest).map(|value| (value >> 1).cast_signed() ^ -(value & 1).cast_signed())
}

/// Appends what [`zigzag`] reads.
pub(crate) fn put_zigzag(out: &mut Vec<u8>, value: i64) {
    let mut rest = ((value << 1) ^ (value >> 63)).cast_unsigned();
    while rest >= 0x80 {
        out.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}
