//! The lines of a file of offsets, for `groups reset-offsets` and `kafka-consumer-groups`.

/// The fields of a line, without quotes, and without the empty columns that a spreadsheet adds at its end.
pub(crate) fn fields(line: &str) -> Vec<&str> {
    line.trim_end_matches(|last: char| last == ',' || last.is_whitespace())
        .split(',')
        .map(|field| field.trim().trim_matches('"'))
        .collect()
}

/// The error for line `number` of `text`, counted from 1, which does not have the columns of `form`.
pub(crate) fn explain(text: &str, number: usize, form: &str) -> String {
    let line = text.lines().nth(number - 1).unwrap_or_default();
    let (fields, expected) = (fields(line), form.split(',').count());
    let separator = [(';', "semicolons"), ('\t', "tabs")].into_iter().find(|(separator, _)| line.contains(*separator));
    let is_title = number == 1 && fields.iter().all(|field| field.parse::<i64>().is_err());
    let cause = match (separator, fields.as_slice()) {
        (Some((_, name)), [_]) => format!("its fields are separated by {name}; use commas"),
        (_, [_, _, ..]) if is_title => "it is a title row; remove it".to_owned(),
        (_, [_]) => "it has no commas".to_owned(),
        (_, [.., _, partition, _]) if partition.parse::<i32>().is_err() => {
            format!("partition {partition:?} is not an integer")
        }
        (_, [.., _, _, offset]) if offset.parse::<i64>().is_err() => format!("offset {offset:?} is not an integer"),
        _ => format!("it has {} fields instead of {expected}", fields.len()),
    };
    format!("line {number} is not {form}: {cause}")
}
