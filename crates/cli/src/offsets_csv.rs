//! A file of offsets, for `groups reset-offsets` and `kafka-consumer-groups`: as they export it, or as a spreadsheet saves it.

use std::collections::BTreeMap;

use csv::{ReaderBuilder, StringRecord};

const SEPARATORS: [char; 3] = [',', ';', '\t'];
/// ASCII's unit separator. It stands in for a separator of several bytes, which `csv` does not take.
const STAND_IN: u8 = 0x1f;

/// The offsets of each group, by topic and partition.
pub(crate) type Offsets = BTreeMap<String, BTreeMap<(String, i32), i64>>;

/// The place of each value in a row.
#[derive(Clone, Copy)]
struct Columns {
    group: Option<usize>,
    topic: usize,
    partition: usize,
    offset: usize,
    count: usize,
}

const WITHOUT_GROUP: Columns = Columns { group: None, topic: 0, partition: 1, offset: 2, count: 3 };
const WITH_GROUP: Columns = Columns { group: Some(0), topic: 1, partition: 2, offset: 3, count: 4 };

/// Reads rows of `group,topic,partition,offset`. With a `default_group`, the first column may be missing. An error names the line.
pub(crate) fn parse(text: &str, default_group: Option<&str>) -> Result<Offsets, String> {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let is_blank = |line: &str| line.chars().all(|it| it.is_whitespace() || it == '"' || SEPARATORS.contains(&it));
    let mut lines = text.lines().zip(1..).filter(|(line, _)| !is_blank(line)).peekable();
    let Some((first, _)) = lines.peek().copied() else { return Ok(Offsets::new()) };
    let declared = declared_separator(first);
    lines.next_if(|_| declared.is_some());
    // The last two fields are numbers or titles, so the last separator cannot be a part of a group's name.
    let separator = declared.or_else(|| first.trim_end().chars().rfind(|it| SEPARATORS.contains(it))).unwrap_or(',');

    // Each row must be one line, so that rows and line numbers stay in step.
    let (lines, numbers): (Vec<&str>, Vec<usize>) = lines.unzip();
    let delimiter = if separator.is_ascii() { separator as u8 } else { STAND_IN };
    let rows = lines.join("\n").replace(separator, &char::from(delimiter).to_string());
    let reader =
        ReaderBuilder::new().delimiter(delimiter).has_headers(false).flexible(true).from_reader(rows.as_bytes());

    let form = if default_group.is_some() { "topic,partition,offset" } else { "group,topic,partition,offset" };
    let mut header = None;
    let mut offsets = Offsets::new();
    for (row, number) in reader.into_records().zip(numbers) {
        let invalid = |cause: String| format!("line {number} is not {form}: {cause}");
        let row = row.map_err(|error| invalid(error.to_string()))?;
        // An open quote takes the following lines into its field, and their offsets would be lost.
        if row.as_slice().contains('\n') {
            return Err(invalid("it has a quote that is not closed on that line".to_owned()));
        }

        let fields = fields(&row, separator);
        if let Some(columns) = Columns::of_header(&fields).map_err(invalid)? {
            header = Some(columns);
            continue;
        }
        let has_group = default_group.is_none() || fields.len() == WITH_GROUP.count;
        let columns = header.unwrap_or(if has_group { WITH_GROUP } else { WITHOUT_GROUP });
        columns.add_row(&fields, default_group, &mut offsets).map_err(invalid)?;
    }
    Ok(offsets)
}

/// Excel's `sep=;`.
fn declared_separator(line: &str) -> Option<char> {
    let (key, value) = line.trim_start_matches([' ', '"']).split_once('=')?;
    let separator = value.chars().next()?;
    (key.eq_ignore_ascii_case("sep") && !value.contains(char::is_alphanumeric)).then_some(separator)
}

/// The fields of a row, trimmed, and without the empty columns that a spreadsheet adds at its end.
fn fields(row: &StringRecord, separator: char) -> Vec<String> {
    let mut fields = Vec::new();
    for field in row {
        // People type a space after the separator, and `csv` takes a quote there for text.
        let text = if field.starts_with(char::is_whitespace) { field.trim().trim_matches('"') } else { field };
        fields.push(text.trim().replace(char::from(STAND_IN), &separator.to_string()));
    }

    fields.truncate(fields.iter().rposition(|field| !field.is_empty()).map_or(0, |last| last + 1));
    fields
}

impl Columns {
    /// `None` for a row of data. A header is never just skipped, because its columns may be in another order.
    fn of_header(fields: &[String]) -> Result<Option<Columns>, String> {
        if fields.len() < WITHOUT_GROUP.count || fields.iter().any(|field| field.parse::<f64>().is_ok()) {
            return Ok(None);
        }
        let titles: Vec<String> =
            fields.iter().map(|field| field.to_lowercase().replace([' ', '_', '-'], "")).collect();
        let find = |names: &[&str]| {
            let mut places = (0..titles.len()).filter(|place| names.contains(&titles[*place].as_str()));
            match (places.next(), places.next()) {
                (Some(_), Some(_)) => Err(format!("it has several columns for the {}; keep one", names[0])),
                (place, _) => Ok(place),
            }
        };
        let require = |names: &[&str]| {
            find(names)?
                .ok_or_else(|| format!("it has no integers, and as a header it lacks the column {:?}", names[0]))
        };
        Ok(Some(Columns {
            group: find(&["group", "groupid", "consumergroup"])?,
            topic: require(&["topic", "topicname"])?,
            partition: require(&["partition", "partitionid"])?,
            offset: require(&["offset", "newoffset", "currentoffset", "committedoffset"])?,
            count: fields.len(),
        }))
    }

    fn add_row(self, fields: &[String], default_group: Option<&str>, offsets: &mut Offsets) -> Result<(), String> {
        let last = self.topic.max(self.partition).max(self.offset).max(self.group.unwrap_or(0));
        if fields.len() <= last || fields.len() > self.count {
            let plural = if fields.len() == 1 { "" } else { "s" };
            return Err(format!("it has {} field{plural} instead of {}", fields.len(), self.count));
        }
        let group = self
            .group
            .map(|place| fields[place].as_str())
            .or(default_group)
            .ok_or("the header has no column \"group\"")?;
        let not_integer = |what: &str, place: usize| format!("{what} {:?} is not an integer", fields[place]);
        let partition = fields[self.partition].parse().map_err(|_| not_integer("partition", self.partition))?;
        let offset = fields[self.offset].parse().map_err(|_| not_integer("offset", self.offset))?;
        offsets.entry(group.to_owned()).or_default().insert((fields[self.topic].clone(), partition), offset);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expected(group: &str) -> Result<Offsets, String> {
        let offsets = BTreeMap::from([(("orders".to_owned(), 0), 7), (("orders".to_owned(), 1), 9)]);
        Ok(Offsets::from([(group.to_owned(), offsets)]))
    }

    #[test]
    fn a_spreadsheet_may_have_saved_it() {
        for text in [
            "orders,0,7,,\r\n,,,,\r\norders,1,9,,\r\n",
            "orders;0;7\rorders;1;9\r",
            "orders\t0\t7\norders\t1\t9",
            "\"orders\", \"0\", \"7\"\n orders , 1 , 9 ",
            "sep=§\norders§0§7\norders§1§9",
            "sep=|\nTopic|Partition|Offset\norders|0|7\n\"orders\"|\"1\"|\"9\"",
            "NEW-OFFSET;TOPIC;PARTITION;Note\n7;orders;0;\"a;b\"\n9;orders;1;",
        ] {
            assert_eq!(parse(text, Some("billing")), expected("billing"), "{text:?}");
        }
        assert_eq!(parse("a;b;c;d;e,orders,0,7\na;b;c;d;e,orders,1,9", None), expected("a;b;c;d;e"));
    }

    #[test]
    fn a_broken_line_is_named() {
        for (text, error) in [
            ("orders,0,1\rorders,1\r", "line 2 is not topic,partition,offset: it has 2 fields instead of 3"),
            ("\norders,0,1\n\n,,\norders,1", "line 5 is not"),
            (
                "topic,partition,offset,note\norders,0,1,\"a\norders,1,1,b",
                "line 2 is not topic,partition,offset: it has a quote",
            ),
            ("orders,0,end", "offset \"end\" is not an integer"),
            ("orders,x,1", "partition \"x\" is not an integer"),
            ("orders,0.0,15.0", "partition \"0.0\" is not an integer"),
            ("orders,all,end", "lacks the column \"topic\""),
            ("topic,partition,current-offset,new-offset", "several columns for the offset"),
            ("topic,partition,offset\norders,0,1,234", "4 fields instead of 3"),
        ] {
            assert!(parse(text, Some("billing")).is_err_and(|found| found.contains(error)), "{text:?}");
        }
        assert!(parse("orders,0,1", None).is_err_and(|found| found.starts_with("line 1 is not group,topic,")));
    }
}
