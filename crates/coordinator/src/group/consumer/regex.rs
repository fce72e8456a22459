//! Regular expressions of subscriptions: RE2 syntax, matched against whole topic names.
//!
//! Compiling and matching can take long, so the machine never does it: the caller does, on another thread.

use regex::bytes::{Regex, RegexBuilder};
use stream_types::{ErrorCode, limits};

use super::command::Rejection;

/// A compiled expression.
#[derive(Debug)]
pub struct TopicRegex(Regex);

impl TopicRegex {
    /// Compiles an expression.
    ///
    /// # Errors
    /// INVALID_REGULAR_EXPRESSION if it is malformed or too complex.
    pub fn new(expression: &str) -> Result<TopicRegex, Rejection> {
        TopicRegex::within(expression, limits::SUBSCRIPTION_REGEX_COMPILED_BYTES_MAX)
    }

    /// Compiles an expression to at most `bytes_max`.
    ///
    /// # Errors
    /// INVALID_REGULAR_EXPRESSION if it is malformed or too complex.
    pub fn within(expression: &str, bytes_max: usize) -> Result<TopicRegex, Rejection> {
        let expression = crate::re2::translate(expression);
        // Compiled alone first: inside the group, `a)(b` would be well-formed.
        let compiled = compile(&expression, bytes_max).and_then(|_| compile(&format!("^(?:{expression})$"), bytes_max));
        compiled.map(TopicRegex).map_err(|error| {
            let error = error.to_string();
            let reason = error.lines().last().unwrap_or_default().trim_start_matches("error: ");
            Rejection::new(ErrorCode::InvalidRegularExpression, format!("The regular expression is invalid: {reason}"))
        })
    }

    /// Whether the whole name matches.
    pub fn matches(&self, topic: &str) -> bool {
        self.0.is_match(topic.as_bytes())
    }
}

/// Topic names are ASCII, and ASCII classes compile to much less. Unicode mode is only for expressions that need it.
fn compile(expression: &str, bytes_max: usize) -> Result<Regex, regex::Error> {
    let build = |is_unicode| {
        let mut builder = RegexBuilder::new(expression);
        builder.unicode(is_unicode).size_limit(bytes_max).build()
    };
    build(false).or_else(|_| build(true))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_names_match() {
        for (expression, topic, expected) in [
            ("orders", "orders.eu", false),
            ("a|ab", "ab", true),
            ("a|b", "ab", false),
            (r"^orders\..*", "orders.eu", true),
            (r"\Qa.b\E-\d+", "a.b-12", true),
            (r"\Qa.b\E", "axb", false),
            (r"\\Q|a", "a", true),
            (r"(?i)\w{1,249}", "Orders", true),
            ("[aä]", "a", true),
            (r"orders\.[\w-.]+", "orders.eu-1.x", true),
            (r"[\d-z]", "a", false),
            ("[a[b]+", "ab", true),
            ("[a&&b]+[c~~c]", "abc", true),
            ("[+--][--.][]a][^]a][a-]", "-.ab-", true),
            ("[[:alpha:]-][^[:^digit:]]", "-1", true),
            (r"\101[\060-\071]\x42[\x{43}-\x45]\0?", "A5BD", true),
            (r"a\>", "a", false),
            (r"a\_b\ä?", "a_b", true),
            ("a{,2}|b{|{x}|c{2}d{1,}", "ccd", true),
            ("a{,2}", "aa", false),
            (r"\pL\p{^Greek}[\P{^Lu}-]", "abC", true),
        ] {
            assert_eq!(TopicRegex::new(expression).map(|regex| regex.matches(topic)), Ok(expected), "{expression}");
        }
    }

    #[test]
    fn malformed_and_huge_expressions_are_rejected() {
        for expression in [
            "[",
            "[]",
            "[a-",
            "[z-a]",
            r"[a-\d]",
            r"\p{",
            r"\x",
            r"\8",
            "a)(b",
            "(?=a)",
            r"(a)\1",
            "a\\",
            "((a{1000}){1000}){1000}",
            &"(".repeat(5000),
        ] {
            let error = TopicRegex::new(expression).err().map(|rejection| rejection.error);
            assert_eq!(error, Some(ErrorCode::InvalidRegularExpression), "{expression}");
        }
    }
}
