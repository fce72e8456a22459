//! Walks through the bytes of a message without building values.
//!
//! Unknown fields are allowed, as a newer writer may have them. A known field whose bytes are of another kind is not:
//! readers would lose it without a word.

use stream_types::limits::PAYLOAD_DEPTH_MAX;

use super::ProtobufSchema;
use super::shape::{FieldShape, Shape, Shapes, ValueShape};
use crate::validator::Violation;
use crate::varint::{varint, zigzag};

impl ProtobufSchema {
    /// A payload begins with the way to its type: how many steps, and the place of a message at each.
    pub(crate) fn check(&self, payload: &[u8]) -> Result<(), Violation> {
        self.message_of(payload).map(|_| ())
    }

    /// Whether the bytes are the path to a message type, and nothing else.
    pub(crate) fn are_message_indexes(mut bytes: &[u8]) -> bool {
        way_of(&mut bytes).is_some() && bytes.is_empty()
    }

    /// The message type that a payload fits, with its bytes.
    pub(super) fn message_of<'a>(&self, payload: &'a [u8]) -> Result<(&Shape, &'a [u8]), Violation> {
        let mut rest = payload;
        let Some(way) = way_of(&mut rest) else {
            let message = "the payload does not begin with message indexes (00 for the first message type)";
            return Err(Violation::new("", "message indexes", message));
        };
        // Some clients count the hidden messages of map fields, and some do not.
        let types = [false, true].map(|with_entries| self.shapes.at(&way, with_entries));
        let mut result = Err(Violation::new("", "message indexes", format!("there is no message type at {way:?}")));
        for (index, shape) in types.iter().enumerate() {
            let is_repeated = index > 0 && types.first() == Some(shape);
            let Some(shape) = shape.and_then(|place| self.shapes.messages.get(place)).filter(|_| !is_repeated) else {
                continue;
            };
            let mut walk = Walk { shapes: &self.shapes, path: Vec::new() };
            let found = walk.message(shape, rest).map(|()| (shape, rest)).map_err(|(rest, problem)| {
                let path: String = walk.path.iter().map(|field| format!("/{}", field.name)).collect();
                Violation::new(path, &shape.name, format!("byte {}: {problem}", payload.len() - rest))
            });
            if found.is_ok() {
                return found;
            }
            if index == 0 {
                result = found;
            }
        }
        result
    }
}

fn way_of(rest: &mut &[u8]) -> Option<Vec<usize>> {
    let steps = usize::try_from(zigzag(rest)?).ok().filter(|steps| *steps <= PAYLOAD_DEPTH_MAX)?;
    if steps == 0 {
        return Some(vec![0]);
    }
    (0..steps).map(|_| usize::try_from(zigzag(rest)?).ok()).collect()
}

impl Shapes {
    fn at(&self, way: &[usize], with_entries: bool) -> Option<usize> {
        let mut inner = &self.roots;
        let mut found = None;
        for step in way {
            let mut visible = inner
                .iter()
                .filter(|place| with_entries || self.messages.get(**place).is_some_and(|shape| !shape.is_map_entry));
            let place = *visible.nth(*step)?;
            inner = &self.messages.get(place)?.inner;
            found = Some(place);
        }
        found
    }
}

/// How many bytes were left, and what is wrong there.
type Problem = (usize, String);

struct Walk<'a> {
    shapes: &'a Shapes,
    /// The fields on the way; it stays where it was when something is wrong.
    path: Vec<&'a FieldShape>,
}

impl<'a> Walk<'a> {
    /// All bytes of a message.
    fn message(&mut self, shape: &'a Shape, mut rest: &'a [u8]) -> Result<(), Problem> {
        self.fields(shape, &mut rest, None)
    }

    /// Fields up to the end, or to the end of a group.
    fn fields(&mut self, shape: &'a Shape, rest: &mut &'a [u8], group: Option<u32>) -> Result<(), Problem> {
        let mut required: Vec<u32> =
            shape.fields.iter().filter(|field| field.is_required).map(|field| field.number).collect();
        loop {
            if rest.is_empty() && group.is_none() {
                break;
            }
            let (number, wire) = key(rest)?;
            if wire == 4 && group == Some(number) {
                break;
            }
            match shape.field(number) {
                Some(field) => {
                    required.retain(|missing| *missing != number);
                    self.path.push(field);
                    self.value(field, number, wire, rest)?;
                    self.path.pop();
                }
                None => skip(number, wire, rest, 0)?,
            }
        }
        match required.first().and_then(|number| shape.field(*number)) {
            Some(missing) => Err((rest.len(), format!("the required field {} is missing", missing.name))),
            None => Ok(()),
        }
    }

    fn value(&mut self, field: &'a FieldShape, number: u32, wire: u8, rest: &mut &'a [u8]) -> Result<(), Problem> {
        let expected = match field.value {
            ValueShape::Varint | ValueShape::Zigzag => 0,
            ValueShape::Fixed64 | ValueShape::Double => 1,
            ValueShape::String | ValueShape::Bytes | ValueShape::Message(_) => 2,
            ValueShape::Group(_) => 3,
            ValueShape::Fixed32 | ValueShape::Float => 5,
        };
        let left = rest.len();
        if wire == 2 && expected != 2 && expected != 3 && field.is_list {
            // Packed: many values behind one key.
            let mut packed = sized(rest)?;
            while !packed.is_empty() {
                skip(number, expected, &mut packed, 0).map_err(|(_, problem)| (left, problem))?;
            }
            return Ok(());
        }
        if wire != expected {
            let (is, should) = (encoding(wire), encoding(expected));
            return Err((left, format!("it is encoded as {is}, and the schema requires {should}")));
        }
        if self.path.len() > PAYLOAD_DEPTH_MAX {
            return Err((left, format!("messages are nested more than {PAYLOAD_DEPTH_MAX} deep")));
        }
        let shapes = self.shapes;
        match field.value {
            ValueShape::String => match std::str::from_utf8(sized(rest)?) {
                Ok(_) => Ok(()),
                Err(_) => Err((left, "this text is not UTF-8".to_owned())),
            },
            ValueShape::Message(place) => {
                let inner = sized(rest)?;
                let Some(shape) = shapes.messages.get(place) else { return Ok(()) };
                // Counted from the end of the payload, wherever the message ends.
                let after = rest.len();
                self.message(shape, inner).map_err(|(left, problem)| (left + after, problem))
            }
            ValueShape::Group(place) => {
                let Some(shape) = shapes.messages.get(place) else { return Ok(()) };
                self.fields(shape, rest, Some(number))
            }
            _ => skip(number, wire, rest, 0),
        }
    }
}

fn key(rest: &mut &[u8]) -> Result<(u32, u8), Problem> {
    let left = rest.len();
    let key = varint(rest).and_then(|key| u32::try_from(key).ok()).filter(|key| key >> 3 != 0);
    let key = key.ok_or_else(|| (left, "no field begins here".to_owned()))?;
    Ok((key >> 3, u8::try_from(key & 7).unwrap_or_default()))
}

fn sized<'a>(rest: &mut &'a [u8]) -> Result<&'a [u8], Problem> {
    let left = rest.len();
    let length = varint(rest).and_then(|length| usize::try_from(length).ok());
    let parts = length.and_then(|length| rest.split_at_checked(length));
    let (taken, after) = parts.ok_or_else(|| (left, "a length goes beyond the end".to_owned()))?;
    *rest = after;
    Ok(taken)
}

/// Passes over one value.
fn skip(number: u32, wire: u8, rest: &mut &[u8], depth: usize) -> Result<(), Problem> {
    let left = rest.len();
    let ends = |_| (left, "the value ends too early".to_owned());
    match wire {
        0 => varint(rest).map(|_| ()).ok_or(()).map_err(ends),
        1 | 5 => {
            let length = if wire == 1 { 8 } else { 4 };
            *rest = rest.get(length..).ok_or(()).map_err(ends)?;
            Ok(())
        }
        2 => sized(rest).map(|_| ()),
        3 if depth < PAYLOAD_DEPTH_MAX => loop {
            let (inner, wire) = key(rest)?;
            if wire == 4 && inner == number {
                return Ok(());
            }
            skip(inner, wire, rest, depth + 1)?;
        },
        _ => Err((left, "no value can be encoded like this".to_owned())),
    }
}

fn encoding(wire: u8) -> &'static str {
    match wire {
        0 => "a varint",
        1 => "8 bytes",
        2 => "length-delimited bytes",
        3 => "a group",
        5 => "4 bytes",
        _ => "an unknown wire type",
    }
}
