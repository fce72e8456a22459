//! Text for a terminal.

/// The arguments that abort the transaction which begins at an offset. Without `--hanging` they fail for one that no coordinator has,
/// and with it they still go through the coordinator of any other.
pub fn abort_by_offset(topic: &str, partition: i32, start_offset: i64, may_be_hanging: bool) -> String {
    let hanging = if may_be_hanging { " --hanging" } else { "" };
    format!("cluster transactions abort --topic {topic} --partition {partition} --start-offset {start_offset}{hanging}")
}

/// Numbers separated by commas.
pub fn list(numbers: &[i32]) -> String {
    let texts: Vec<String> = numbers.iter().map(i32::to_string).collect();
    if texts.is_empty() { "-".to_owned() } else { texts.join(",") }
}

/// Text that stays within its line and cannot control the terminal.
pub fn escaped(text: &str) -> String {
    escape_except(text, &[])
}

/// As [`escaped`], but newlines and tabs stay.
pub fn escaped_lines(text: &str) -> String {
    escape_except(text, &['\n', '\t'])
}

/// One word of a shell.
pub fn quoted(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-._:/@%+=,[]".contains(c);
    if !word.is_empty() && word.chars().all(|c| is_plain(c) && !matches!(c, '[' | ']')) {
        return word.to_owned();
    }
    if word.chars().all(|c| c == ' ' || c.is_ascii_graphic() || c.is_alphanumeric()) {
        return format!("'{}'", word.replace('\'', "'\\''"));
    }
    // What a terminal or an eye could take for something else.
    let spelled = word.chars().map(|c| match c {
        '\'' | '\\' => format!("\\{c}"),
        ' '..='~' => c.to_string(),
        _ => format!("\\U{:08x}", u32::from(c)),
    });
    format!("$'{}'", spelled.collect::<String>())
}

/// As [`escaped`], cut after `chars_max` characters.
pub fn printable(text: &str, chars_max: usize) -> String {
    match text.char_indices().nth(chars_max) {
        Some((end, _)) => escaped(&text[..end]) + "...",
        None => escaped(text),
    }
}

fn escape_except(text: &str, allowed: &[char]) -> String {
    let mut shown = String::with_capacity(text.len());
    for char in text.chars() {
        match char {
            '\0'..='\x1f' if !allowed.contains(&char) => shown.extend(char.escape_default()),
            // C1 controls, line separators and bidirectional overrides. JSON strings hold them unescaped, so the escape is JSON's.
            '\x7f'..='\u{9f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => {
                shown.push_str(&format!("\\u{:04x}", u32::from(char)));
            }
            _ => shown.push(char),
        }
    }
    shown
}

/// A size as people write it, in steps of a thousand.
pub fn bytes(size: i64) -> String {
    const UNITS: [&str; 5] = ["B", "KB", "MB", "GB", "TB"];
    if size < 0 {
        return "-".to_owned();
    }
    let mut value = size as f64;
    let mut unit = 0;
    while value >= 999.5 && unit + 1 < UNITS.len() {
        value /= 1000.0;
        unit += 1;
    }
    let name = UNITS.get(unit).copied().unwrap_or_default();
    // Two digits at least: 1.5 GB, 41 GB.
    if unit > 0 && value < 9.95 { format!("{value:.1} {name}") } else { format!("{value:.0} {name}") }
}

/// `1 partition`, `2 partitions`.
pub fn partitions(count: usize) -> String {
    if count == 1 { "1 partition".to_owned() } else { format!("{count} partitions") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_rounded() {
        assert_eq!(bytes(0), "0 B");
        assert_eq!(bytes(999), "999 B");
        assert_eq!(bytes(1536), "1.5 KB");
        assert_eq!(bytes(9_960), "10 KB");
        assert_eq!(bytes(999_600), "1.0 MB");
        assert_eq!(bytes(41_400_000_000), "41 GB");
        assert_eq!(bytes(-1), "-");
    }

    #[test]
    fn text_of_strangers_moves_no_cursor() {
        assert_eq!(printable("a\u{1b}[2J\nb é", 20), "a\\u{1b}[2J\\nb é");
        assert_eq!(printable("12345", 5), "12345");
        assert_eq!(printable("123456", 5), "12345...");
    }
}
