//! TLS protocol names that the broker's configuration and the client treat alike.

/// Java accepts these in `ssl.enabled.protocols`, and never negotiates them. Kafka's old default had the first two.
pub const IGNORED_TLS_VERSIONS: &[&str] = &["TLSv1.1", "TLSv1", "SSLv3", "SSLv2Hello"];
