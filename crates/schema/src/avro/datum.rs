//! Walks through the bytes of a datum without building values, and writes them as JSON if somebody wants to read them.

use stream_types::limits::PAYLOAD_DEPTH_MAX;

use super::{AvroSchema, Type, TypeId};
use crate::json_text::JsonText;
use crate::validator::Violation;

/// Values may take no bytes at all, so their number is not bounded by those of the payload.
const FREE_VALUES_MAX: usize = 100_000;
/// JSON that one datum may parse again to see which branches need their names. Nested unions repeat it at each level.
const REPARSED_BYTES_MAX: usize = 1024 * 1024;

impl AvroSchema {
    pub(crate) fn check(&self, payload: &[u8]) -> Result<(), Violation> {
        self.walk(payload, None).map(|_| ())
    }

    /// The datum as JSON, in the form that `json` is set up for.
    pub(crate) fn json(&self, payload: &[u8], json: JsonText) -> Result<JsonText, Violation> {
        self.walk(payload, Some(json)).map(Option::unwrap_or_default)
    }

    fn write_bytes(&self, json: &mut JsonText, type_id: TypeId, bytes: &[u8]) -> Result<(), String> {
        if json.shows_decimals
            && let Some(number) = self.decimals.get(&type_id).and_then(|decimal| decimal.decode(bytes))
        {
            return json.plain(number);
        }
        json.bytes(bytes)
    }

    fn walk(&self, payload: &[u8], mut json: Option<JsonText>) -> Result<Option<JsonText>, Violation> {
        if matches!(self.get(self.root), Type::Bytes) {
            // Clients write bytes as they are when the whole record is of this type, without their length.
            if let Some(json) = &mut json {
                self.write_bytes(json, self.root, payload).map_err(|problem| Violation::new("", "Avro", problem))?;
            }
            return Ok(json);
        }
        let mut datum = Datum {
            schema: self,
            rest: payload,
            values: FREE_VALUES_MAX + payload.len(),
            path: Vec::new(),
            json,
            reparsed_bytes: 0,
        };
        let result = datum.value(self.root);
        let problem = match result {
            Ok(()) if datum.rest.is_empty() => return Ok(datum.json),
            Ok(()) => {
                let left = datum.rest.len();
                format!("{left} bytes are left over: it was written with another schema")
            }
            Err(problem) => problem,
        };
        let position = payload.len() - datum.rest.len();
        let path: String = datum.path.iter().map(|step| step.name()).collect();
        Err(Violation::new(path, "Avro", format!("byte {position}: {problem}")))
    }
}

struct Datum<'a> {
    schema: &'a AvroSchema,
    rest: &'a [u8],
    /// How many more there may be.
    values: usize,
    /// Fields and items on the way; it stays where it was when something is wrong.
    path: Vec<Step<'a>>,
    /// What was read, if it is to be kept.
    json: Option<JsonText>,
    /// Counts towards [`REPARSED_BYTES_MAX`].
    reparsed_bytes: usize,
}

/// Where a value is in the one around it.
#[derive(Clone, Copy)]
enum Step<'a> {
    Field(&'a str),
    Item(u64),
    Key(&'a [u8]),
    /// The type of a union that was written.
    Branch,
}

impl Step<'_> {
    fn name(self) -> String {
        match self {
            Step::Field(name) => format!("/{name}"),
            Step::Item(index) => format!("/{index}"),
            Step::Key(key) => format!("/{}", String::from_utf8_lossy(key)),
            Step::Branch => String::new(),
        }
    }
}

impl<'a> Datum<'a> {
    fn value(&mut self, type_id: TypeId) -> Result<(), String> {
        self.values = self.values.checked_sub(1).ok_or("there are too many values that take no bytes")?;
        let schema = self.schema;
        match schema.get(type_id) {
            Type::Null => self.write(|json| json.plain("null"))?,
            Type::Boolean => match self.take(1)? {
                [value @ (0 | 1)] => self.write(|json| json.plain(*value == 1))?,
                [other, ..] => return Err(format!("a boolean is 0 or 1, and this is {other}")),
                [] => {}
            },
            Type::Int => {
                let value = self.long()?;
                i32::try_from(value).map_err(|_| format!("{value} does not fit into an int"))?;
                self.write(|json| json.plain(value))?;
            }
            Type::Long => {
                let value = self.long()?;
                self.write(|json| json.plain(value))?;
            }
            Type::Float => {
                let bytes = self.array()?;
                self.write(|json| json.float(f32::from_le_bytes(bytes)))?;
            }
            Type::Double => {
                let bytes = self.array()?;
                self.write(|json| json.double(f64::from_le_bytes(bytes)))?;
            }
            Type::Bytes => {
                let bytes = self.sized()?;
                self.write(|json| schema.write_bytes(json, type_id, bytes))?;
            }
            Type::String => {
                let text = std::str::from_utf8(self.sized()?).map_err(|_| "this text is not UTF-8")?;
                self.write(|json| json.string(text))?;
            }
            Type::Fixed { size, .. } => {
                let bytes = self.take(*size)?;
                self.write(|json| schema.write_bytes(json, type_id, bytes))?;
            }
            Type::Enum { symbols, .. } => {
                let index = self.index(symbols.len(), "symbols")?;
                self.write(|json| json.string(symbols.get(index).map_or("", String::as_str)))?;
            }
            Type::Union(branches) => self.union(branches)?,
            Type::Array(items) => self.blocks(false, *items)?,
            Type::Map(values) => self.blocks(true, *values)?,
            Type::Record { fields, .. } => {
                self.write(|json| json.open('{'))?;
                for field in fields {
                    self.write(|json| json.key(&field.name))?;
                    self.inner(Step::Field(&field.name), field.type_id)?;
                }
                self.close('}');
            }
        }
        Ok(())
    }

    fn union(&mut self, branches: &[TypeId]) -> Result<(), String> {
        let index = self.index(branches.len(), "types")?;
        let branch = branches.get(index).copied().unwrap_or_default();
        let position = self.json.as_ref().map_or(0, JsonText::next_position);
        self.inner(Step::Branch, branch)?;

        let Some(json) = self.json.as_mut().filter(|json| json.names_types) else { return Ok(()) };
        let text = json.value_at(position);
        if !self.schema.may_be_misread(branches, branch, text) {
            return Ok(());
        }

        // A needless name does no harm, so it is the answer when checking gets too expensive.
        self.reparsed_bytes += text.len();
        if self.reparsed_bytes > REPARSED_BYTES_MAX || !self.schema.selects(branches, branch, text) {
            json.wrap(position, self.schema.get(branch).branch_name());
            json.has_type_name = true;
        }
        Ok(())
    }

    /// Nothing where nobody reads it.
    fn write(&mut self, write: impl FnOnce(&mut JsonText) -> Result<(), String>) -> Result<(), String> {
        self.json.as_mut().map_or(Ok(()), write)
    }

    fn close(&mut self, bracket: char) {
        if let Some(json) = &mut self.json {
            json.close(bracket);
        }
    }

    fn inner(&mut self, step: Step<'a>, type_id: TypeId) -> Result<(), String> {
        if self.path.len() >= PAYLOAD_DEPTH_MAX {
            return Err(format!("values are nested more than {PAYLOAD_DEPTH_MAX} deep"));
        }
        self.path.push(step);
        self.value(type_id)?;
        self.path.pop();
        Ok(())
    }

    /// Items, or keys with values, in blocks that begin with their number.
    fn blocks(&mut self, has_keys: bool, type_id: TypeId) -> Result<(), String> {
        let mut index = 0_u64;
        let [open, close] = if has_keys { ['{', '}'] } else { ['[', ']'] };
        self.write(|json| json.open(open))?;
        loop {
            let count = self.long()?;
            if count == 0 {
                self.close(close);
                return Ok(());
            }
            if count < 0 {
                self.long()?;
            }
            for _ in 0..count.unsigned_abs() {
                let step = if has_keys { Step::Key(self.sized()?) } else { Step::Item(index) };
                if let Step::Key(key) = step {
                    let key = std::str::from_utf8(key).map_err(|_| "this key is not UTF-8")?;
                    self.write(|json| json.key(key))?;
                }
                self.inner(step, type_id)?;
                index += 1;
            }
        }
    }

    fn index(&mut self, count: usize, of: &str) -> Result<usize, String> {
        let value = self.long()?;
        let index = usize::try_from(value).ok().filter(|index| *index < count);
        index.ok_or_else(|| format!("number {value} of {count} {of}"))
    }

    fn sized(&mut self) -> Result<&'a [u8], String> {
        let length = self.long()?;
        self.take(usize::try_from(length).map_err(|_| format!("a length of {length}"))?)
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8], String> {
        let Some((taken, rest)) = self.rest.split_at_checked(length) else {
            return Err(format!("{length} bytes are needed and {} are left", self.rest.len()));
        };
        self.rest = rest;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], String> {
        self.take(N)?.try_into().map_err(|_| "a number ends too early".to_owned())
    }

    fn long(&mut self) -> Result<i64, String> {
        crate::varint::zigzag(&mut self.rest).ok_or_else(|| "a number ends too early or is too long".to_owned())
    }
}
