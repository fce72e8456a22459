//! Translates RE2's syntax, which Kafka's protocol uses, to that of the crate `regex`.
//!
//! | In RE2 | The crate would |
//! |---|---|
//! | `\Q...\E`, octal escapes, `\p{^Name}` | reject them |
//! | `\<`, `\>`, and a `{` that begins no repetition, are literals | take them for operators |
//! | In a class, so are `[`, `&&`, `--`, `~~`, and a `-` after `\w` | nest classes, and apply set operations |
//!
//! What is malformed stays malformed, so the crate reports it.

/// The expression that matches the same with the crate `regex`.
pub fn translate(expression: &str) -> String {
    let mut translator = Translator { rest: expression, output: String::with_capacity(expression.len()) };
    while !translator.rest.is_empty() {
        translator.item();
    }
    translator.output
}

struct Translator<'a> {
    rest: &'a str,
    output: String,
}

impl Translator<'_> {
    fn item(&mut self) {
        if let Some(quoted) = self.rest.strip_prefix(r"\Q") {
            let (literal, rest) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
            self.output.push_str(&regex::escape(literal));
            self.rest = rest;
        } else if self.copy_prefix("[") {
            self.class();
        } else if self.rest.starts_with('\\') || (self.rest.starts_with('{') && !self.is_repetition()) {
            self.character();
        } else {
            self.copy_char();
        }
    }

    /// What follows a `[`.
    fn class(&mut self) {
        self.copy_prefix("^");
        let mut is_first = true;
        while !self.rest.is_empty() && (std::mem::take(&mut is_first) || !self.copy_prefix("]")) {
            if let Some(length) = self.posix_class_length() {
                self.copy(length);
                continue;
            }
            let is_class =
                self.rest.strip_prefix('\\').is_some_and(|rest| rest.starts_with(|c| "dDsSwWpP".contains(c)));
            self.character();
            if !is_class && !self.rest.starts_with("-]") && self.copy_prefix("-") {
                self.character();
            }
        }
    }

    /// A literal, or an escape sequence.
    fn character(&mut self) {
        let Some(escaped) = self.rest.strip_prefix('\\') else { return self.literal() };
        let digits = escaped.bytes().take(3).take_while(|digit| matches!(digit, b'0'..=b'7')).count();
        // A single digit other than 0 would be a backreference.
        if digits > 1 || escaped.starts_with('0') {
            let code = escaped.bytes().take(digits).fold(0, |code, digit| code * 8 + u32::from(digit - b'0'));
            self.output.push_str(&format!(r"\x{{{code:x}}}"));
            self.rest = &escaped[digits..];
        } else if escaped.starts_with(|c: char| !c.is_ascii_alphanumeric()) {
            self.rest = escaped;
            self.literal();
        } else if let Some(name) = escaped.strip_prefix("p{^").or_else(|| escaped.strip_prefix("P{^")) {
            self.output.push_str(if escaped.starts_with('p') { r"\P{" } else { r"\p{" });
            self.rest = name;
            self.copy_through_brace();
        } else if [r"\p{", r"\P{", r"\x{"].iter().any(|prefix| self.rest.starts_with(prefix)) {
            self.copy_through_brace();
        } else {
            let length = match escaped.chars().next() {
                Some('x') => r"\x41".len(),
                Some('p' | 'P') => r"\pL".len(),
                _ => r"\w".len(),
            };
            (0..length).for_each(|_| self.copy_char());
        }
    }

    /// Whether `{n}`, `{n,}` or `{n,m}` follows.
    fn is_repetition(&self) -> bool {
        let is_digit = |c: char| c.is_ascii_digit();
        let after_min = self.rest[1..].trim_start_matches(is_digit);
        let after_max = after_min.strip_prefix(',').map_or(after_min, |max| max.trim_start_matches(is_digit));
        self.rest[1..].starts_with(is_digit) && after_max.starts_with('}')
    }

    /// Of a `[:alpha:]` that follows.
    fn posix_class_length(&self) -> Option<usize> {
        let name = self.rest.strip_prefix("[:")?;
        let after = name.trim_start_matches(|c: char| c.is_ascii_lowercase() || c == '^').strip_prefix(":]")?;
        Some(self.rest.len() - after.len())
    }

    fn literal(&mut self) {
        let (literal, rest) = self.rest.split_at(self.rest.ceil_char_boundary(1));
        self.output.push_str(&regex::escape(literal));
        self.rest = rest;
    }

    fn copy_prefix(&mut self, prefix: &str) -> bool {
        let is_next = self.rest.starts_with(prefix);
        if is_next {
            self.copy(prefix.len());
        }
        is_next
    }

    fn copy_char(&mut self) {
        self.copy(self.rest.ceil_char_boundary(1));
    }

    fn copy_through_brace(&mut self) {
        self.copy(self.rest.find('}').map_or(self.rest.len(), |brace| brace + 1));
    }

    fn copy(&mut self, length: usize) {
        let (copied, rest) = self.rest.split_at(length);
        self.output.push_str(copied);
        self.rest = rest;
    }
}
