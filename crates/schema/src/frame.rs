//! How a payload names its schema.
//!
//! ```text
//!  00 | id, 4 bytes | payload        01 | guid, 16 bytes | payload        header __value_schema_id: 01 | guid
//! ```
//! For Protobuf the message indexes follow the id or guid, in the header too.
//! A payload that begins otherwise names none. JSON text never begins with these bytes.

/// The header that can name the schema of a record's value.
pub const VALUE_SCHEMA_HEADER: &[u8] = b"__value_schema_id";
/// The same for its key.
pub const KEY_SCHEMA_HEADER: &[u8] = b"__key_schema_id";

/// The schema that a payload names, if any.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Named {
    /// None: the newest of the subject counts.
    No,
    /// By its id.
    Id(i32),
    /// By what it consists of.
    Guid([u8; 16]),
}

/// Parts a value into the schema that it names, or that its header names, and what that schema describes.
#[must_use]
pub fn unframe<'a>(value: &'a [u8], header: Option<&[u8]>) -> (Named, &'a [u8]) {
    if let Some((guid, _)) = header.and_then(split_header) {
        return (Named::Guid(guid), value);
    }
    match value {
        [0, a, b, c, d, rest @ ..] => (Named::Id(i32::from_be_bytes([*a, *b, *c, *d])), rest),
        [1, rest @ ..] => match rest.split_first_chunk() {
            Some((guid, rest)) => (Named::Guid(*guid), rest),
            None => (Named::No, value),
        },
        _ => (Named::No, value),
    }
}

/// The guid of a schema header, and what follows it.
pub(crate) fn split_header(header: &[u8]) -> Option<([u8; 16], &[u8])> {
    let [1, rest @ ..] = header else { return None };
    rest.split_first_chunk::<16>().map(|(guid, rest)| (*guid, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_payload_says_its_schema_in_front_or_in_a_header() {
        assert_eq!(unframe(b"{}", None), (Named::No, &b"{}"[..]));
        assert_eq!(unframe(b"\0\0\0\x01\x02{}", None), (Named::Id(258), &b"{}"[..]));
        assert_eq!(unframe(b"\0\0", None), (Named::No, &b"\0\0"[..]));
        let guid: Vec<u8> = std::iter::once(1).chain([7; 16]).collect();
        assert_eq!(unframe(b"{}", Some(&guid)), (Named::Guid([7; 16]), &b"{}"[..]));
        assert_eq!(unframe(&[&guid[..], b"x"].concat(), None), (Named::Guid([7; 16]), &b"x"[..]));
    }
}
