//! The addresses in `$id`, `$ref` and the names of references. Any of them may be relative, so they are no URLs.

/// An address that is given from another one, as a browser would read it. `..` stays.
pub(super) fn joined(base: &str, address: &str) -> String {
    let address = address.strip_prefix("./").unwrap_or(address);
    let has_scheme = address.split(['/', '?']).next().is_some_and(|first| first.contains(':'));
    if has_scheme {
        return address.to_owned();
    }

    let (host, path) = split_host(base);
    if address.starts_with("//") {
        return format!("{}{address}", host.split_inclusive(':').next().unwrap_or_default());
    }
    if address.starts_with('/') {
        return format!("{host}{address}");
    }
    let folder = path.rfind('/').map_or(if host.is_empty() { "" } else { "/" }, |slash| &path[..=slash]);
    format!("{host}{folder}{address}")
}

/// Without a final `#`, without `.`, and with `..` only at the start of a relative address.
pub(super) fn normalized(address: &str) -> String {
    let (host, path) = split_host(address.trim_end_matches('#'));
    let mut segments = Vec::new();
    for segment in path.split('/') {
        match (segment, segments.last()) {
            (".", _) | ("..", Some(&"")) => {}
            ("..", Some(last)) if *last != ".." => drop(segments.pop()),
            _ => segments.push(segment),
        }
    }
    format!("{host}{}", segments.join("/"))
}

/// The scheme with the host, if there is one, and the path.
fn split_host(address: &str) -> (&str, &str) {
    let Some(host) = address.find("://").map(|scheme| scheme + "://".len()) else { return ("", address) };
    address.split_at(address[host..].find('/').map_or(address.len(), |path| host + path))
}
