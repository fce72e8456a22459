//! Commands to type, with everything in them quoted for a shell: names of groups are what clients wrote.

use maud::{Html, html};
pub(crate) use stream_admin::text::quoted;

use crate::model::Address;

/// What the command line takes where nothing is named.
const DEFAULT_BOOTSTRAP: &str = "localhost:9092";

/// `hanzo-stream WHAT NAME`, with the broker's address where it is not the default.
pub(crate) fn command(address: &Address, what: &str, name: Option<&str>) -> String {
    let mut command = format!("hanzo-stream {what}");
    let at = match address.bootstrap.as_str() {
        DEFAULT_BOOTSTRAP | "" => String::new(),
        bootstrap => format!(" --bootstrap-server {}", quoted(bootstrap)),
    };
    let at = if address.tls || address.mechanism.is_some() {
        format!("{at} --command-config client.properties")
    } else {
        at
    };
    match name {
        // It would be taken for an option.
        Some(name) if name.starts_with('-') => command += &format!("{at} -- {}", quoted(name)),
        Some(name) => command += &format!(" {}{at}", quoted(name)),
        None => command += &at,
    }
    command
}

/// Shown to be copied.
pub(crate) fn shown(text: &str) -> Html {
    html! {
        div.command {
            pre tabindex="0" { code { (text) } }
            button.copy type="button" { "Copy" }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_one_word_to_a_shell() {
        assert_eq!(quoted("billing-agg"), "billing-agg");
        assert_eq!(quoted("a b; rm -rf $HOME"), "'a b; rm -rf $HOME'");
        assert_eq!(quoted("it's"), "'it'\\''s'");
        assert_eq!(quoted("a\n\u{202e}'b"), "$'a\\U0000000a\\U0000202e\\'b'");
        assert_eq!(quoted(""), "''");
    }

    #[test]
    fn the_address_is_named_where_it_has_to_be() {
        let mut address = Address { bootstrap: DEFAULT_BOOTSTRAP.to_owned(), ..Address::default() };
        assert_eq!(command(&address, "groups describe", Some("billing")), "hanzo-stream groups describe billing");
        address.bootstrap = "10.0.0.1:9094".to_owned();
        assert_eq!(
            command(&address, "groups describe", Some("-x")),
            "hanzo-stream groups describe --bootstrap-server 10.0.0.1:9094 -- -x"
        );
        assert_eq!(
            command(&address, "cluster status", None),
            "hanzo-stream cluster status --bootstrap-server 10.0.0.1:9094"
        );
    }
}
