//! Reads a file as systemd's `EnvironmentFile=` does. Unlike a shell, it expands no `$`, which a secret may contain.

use std::iter::Peekable;
use std::str::Chars;

/// The variables in the order of the file. Like systemd, it skips lines that are no assignment.
pub(super) fn parse(text: &str) -> Vec<(String, String)> {
    let mut variables = Vec::new();
    let mut rest = text.chars().peekable();
    while rest.peek().is_some() {
        let name: String = std::iter::from_fn(|| rest.next_if(|next| !matches!(next, '=' | '\n' | '\r'))).collect();
        let name = name.trim();
        if name.starts_with(['#', ';']) {
            rest.find(|next| matches!(next, '\n' | '\r'));
        } else if rest.next() == Some('=') {
            let value = value(&mut rest);
            if !name.is_empty() && name.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_') {
                variables.push((name.to_owned(), value));
            }
        }
    }
    variables
}

/// Quotes count only before the first unquoted character, and may span lines.
fn value(rest: &mut Peekable<Chars<'_>>) -> String {
    let mut value = String::new();
    while let Some(next) = rest.next_if(|next| matches!(next, ' ' | '\t' | '\'' | '"')) {
        match next {
            '\'' => value.extend(rest.by_ref().take_while(|next| *next != '\'')),
            '"' => add_double_quoted(rest, &mut value),
            _ => {}
        }
    }

    let mut end = value.len();
    while let Some(next) = rest.next_if(|next| !matches!(next, '\n' | '\r')) {
        value.extend(if next == '\\' { rest.next().filter(|escaped| *escaped != '\n') } else { Some(next) });
        if !matches!(next, ' ' | '\t') {
            end = value.len();
        }
    }
    value.truncate(end);
    value
}

fn add_double_quoted(rest: &mut Peekable<Chars<'_>>, value: &mut String) {
    while let Some(next) = rest.next().filter(|next| *next != '"') {
        match rest.next_if(|escaped| next == '\\' && matches!(escaped, '"' | '\\' | '`' | '$' | '\n')) {
            Some('\n') => {}
            escaped => value.push(escaped.unwrap_or(next)),
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn values_are_read_as_systemd_reads_them() {
        let text = "# it's=1\n A = a$b#c \r\nexport B=1\nC='{\"k\":\n\"\\n\"}'\nD=\"x \\\"\\n\"\nE=one\\\ntwo\nF=";
        let expected = [("A", "a$b#c"), ("C", "{\"k\":\n\"\\n\"}"), ("D", "x \"\\n"), ("E", "onetwo"), ("F", "")];
        assert_eq!(super::parse(text), expected.map(|(name, value)| (name.to_owned(), value.to_owned())));
    }
}
