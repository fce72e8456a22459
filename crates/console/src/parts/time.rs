//! Times in UTC, as the command line writes them.

use maud::{Html, html};
use time::UtcDateTime;

/// Milliseconds since 1970; the script shows them in the zone of whoever looks.
pub(crate) fn time(millis: i64) -> Html {
    let Some(text) = iso(millis) else { return html! { span.note { "no time" } } };
    html! { time datetime=(text) { (text) } }
}

/// None before 1970 and after 9999.
pub(crate) fn iso(millis: i64) -> Option<String> {
    let moment = UtcDateTime::from_unix_timestamp(millis / 1000).ok().filter(|_| millis >= 0)?;
    let (year, month, day) = (moment.year(), u8::from(moment.month()), moment.day());
    let ((hour, minute, second), part) = (moment.as_hms(), millis % 1000);
    Some(format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{part:03}Z"))
}

#[cfg(test)]
mod tests {
    use stream_admin::figure::minute;

    use super::*;

    #[test]
    fn times_are_right() {
        assert_eq!(iso(0).as_deref(), Some("1970-01-01T00:00:00.000Z"));
        assert_eq!(iso(951_826_554_321).as_deref(), Some("2000-02-29T12:15:54.321Z"));
        assert_eq!(iso(1_795_260_223_178).as_deref(), Some("2026-11-21T11:23:43.178Z"));
        assert_eq!([minute(1_795_260_223_178), minute(-1)], ["2026-11-21 11:23 UTC".to_owned(), String::new()]);
        assert_eq!(iso(-1), None);
        assert_eq!(iso(i64::MAX), None);
    }
}
