//! Reads the gauges and sums of an OpenTelemetry `MetricsData` message, one data point at a time.
//!
//! A generated decoder would build the whole message first, in which each two bytes of a hostile payload become a struct.
//! Every function returns `None` for malformed input.

/// Field numbers from `MetricsData` down to its metrics: `resource_metrics`, `scope_metrics`, `metrics`.
const PATH_TO_METRICS: [u64; 3] = [1, 2, 2];
const METRIC_NAME: u64 = 1;
const METRIC_GAUGE: u64 = 5;
const METRIC_SUM: u64 = 7;
const DATA_POINTS: u64 = 1;
const SUM_TEMPORALITY: u64 = 2;
const SUM_IS_MONOTONIC: u64 = 3;
const POINT_DOUBLE: u64 = 4;
const POINT_INTEGER: u64 = 6;
const POINT_ATTRIBUTES: u64 = 7;
const ATTRIBUTE_KEY: u64 = 1;
const ATTRIBUTE_VALUE: u64 = 2;
const VALUE_STRING: u64 = 1;
const VALUE_BOOL: u64 = 2;
const VALUE_INTEGER: u64 = 3;
const TEMPORALITY_DELTA: u64 = 1;

/// Of a point's attributes, one more than this is read, so that the caller can tell that there are too many.
pub(super) const ATTRIBUTES_MAX: usize = 8;

#[derive(Clone, Debug, Default)]
pub(super) struct Point<'a> {
    pub(super) name: &'a str,
    pub(super) attributes: Vec<(&'a str, String)>,
    pub(super) value: f64,
    /// The value is the change since the last push.
    pub(super) is_delta: bool,
    pub(super) is_monotonic: bool,
}

enum Value<'a> {
    Varint(u64),
    Fixed64([u8; 8]),
    Bytes(&'a [u8]),
    Fixed32,
}

pub(super) fn read(payload: &[u8], visit: &mut dyn FnMut(Point<'_>)) -> Option<()> {
    descend(payload, &PATH_TO_METRICS, &mut |metric| read_metric(metric, visit))
}

/// Visits every message that the field numbers of `path` lead to.
fn descend<'a>(mut message: &'a [u8], path: &[u64], visit: &mut dyn FnMut(&'a [u8]) -> Option<()>) -> Option<()> {
    let Some((wanted, rest)) = path.split_first() else { return visit(message) };
    while !message.is_empty() {
        if let (number, Value::Bytes(inner)) = next_field(&mut message)?
            && number == *wanted
        {
            descend(inner, rest, visit)?;
        }
    }
    Some(())
}

fn read_metric(mut message: &[u8], visit: &mut dyn FnMut(Point<'_>)) -> Option<()> {
    let (mut metric, mut data) = (Point::default(), &[][..]);
    while !message.is_empty() {
        match next_field(&mut message)? {
            (METRIC_NAME, Value::Bytes(name)) => metric.name = str::from_utf8(name).ok()?,
            (METRIC_GAUGE | METRIC_SUM, Value::Bytes(inner)) => data = inner,
            _ => {}
        }
    }
    // These fields follow the points that they describe.
    let mut rest = data;
    while !rest.is_empty() {
        match next_field(&mut rest)? {
            (SUM_TEMPORALITY, Value::Varint(temporality)) => metric.is_delta = temporality == TEMPORALITY_DELTA,
            (SUM_IS_MONOTONIC, Value::Varint(flag)) => metric.is_monotonic = flag != 0,
            _ => {}
        }
    }
    descend(data, &[DATA_POINTS], &mut |point| read_point(point, metric.clone()).map(&mut *visit))
}

fn read_point<'a>(mut message: &'a [u8], mut point: Point<'a>) -> Option<Point<'a>> {
    while !message.is_empty() {
        match next_field(&mut message)? {
            (POINT_DOUBLE, Value::Fixed64(bytes)) => point.value = f64::from_le_bytes(bytes),
            (POINT_INTEGER, Value::Fixed64(bytes)) => point.value = i64::from_le_bytes(bytes) as f64,
            (POINT_ATTRIBUTES, Value::Bytes(inner)) if point.attributes.len() <= ATTRIBUTES_MAX => {
                point.attributes.push(read_attribute(inner)?);
            }
            _ => {}
        }
    }
    Some(point)
}

/// A value of another type than string, boolean or integer is empty.
fn read_attribute(mut message: &[u8]) -> Option<(&str, String)> {
    let (mut key, mut text) = ("", String::new());
    while !message.is_empty() {
        match next_field(&mut message)? {
            (ATTRIBUTE_KEY, Value::Bytes(bytes)) => key = str::from_utf8(bytes).ok()?,
            (ATTRIBUTE_VALUE, Value::Bytes(mut value)) if !value.is_empty() => {
                text = match next_field(&mut value)? {
                    (VALUE_STRING, Value::Bytes(bytes)) => String::from_utf8_lossy(bytes).into_owned(),
                    (VALUE_BOOL, Value::Varint(flag)) => (flag != 0).to_string(),
                    (VALUE_INTEGER, Value::Varint(number)) => number.cast_signed().to_string(),
                    _ => String::new(),
                };
            }
            _ => {}
        }
    }
    Some((key, text))
}

fn next_field<'a>(message: &mut &'a [u8]) -> Option<(u64, Value<'a>)> {
    let tag = varint(message)?;
    let value = match tag & 7 {
        0 => Value::Varint(varint(message)?),
        1 => Value::Fixed64(message.split_off(..8)?.try_into().ok()?),
        2 => {
            let length = usize::try_from(varint(message)?).ok()?;
            Value::Bytes(message.split_off(..length)?)
        }
        5 => message.split_off(..4).map(|_| Value::Fixed32)?,
        _ => return None,
    };
    Some((tag >> 3, value))
}

fn varint(message: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let byte = *message.split_off_first()?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}
