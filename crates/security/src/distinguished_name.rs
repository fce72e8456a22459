//! The name in a certificate as Java prints it (`X500Principal.getName`, RFC 2253), which is how Kafka's ACLs and
//! mapping rules write it.
//!
//! - The last part of the name comes first; parts of one set stay in their order, joined by `+`.
//! - Nine types have a keyword; any other is written as its number, and its value as the hex of its encoding.
//! - `,=+<>#;"\` are escaped wherever they are, spaces at both ends too.

use core::net::IpAddr;
use std::collections::BTreeSet;

use x509_parser::asn1_rs::{Any, Tag, ToDer};
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate};
use x509_parser::x509::{AttributeTypeAndValue, X509Name};

const KEYWORDS: &[(&str, &str)] = &[
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("2.5.4.9", "STREET"),
    ("0.9.2342.19200300.100.1.25", "DC"),
    ("0.9.2342.19200300.100.1.1", "UID"),
];
const ESCAPED: &str = ",=+<>#;\"\\";

/// What is to be known of a certificate. Times are seconds since 1970.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CertificateFacts {
    /// The version of X.509: 1 to 3.
    pub version: u32,
    /// Its name in RFC 2253's form.
    pub subject: String,
    /// The last common name in it.
    pub common_name: Option<String>,
    /// Who signed it, in the same form.
    pub issuer: String,
    /// Whether it says that it is an authority's.
    pub is_authority: bool,
    /// The first second of its validity.
    pub not_before_seconds: i64,
    /// The last second of its validity.
    pub not_after_seconds: i64,
    /// Its alternative names, each with its kind.
    pub alternative_names: BTreeSet<String>,
    /// Its public key in DER form (SubjectPublicKeyInfo).
    pub public_key: Vec<u8>,
    /// What kind of key that is: an AlgorithmIdentifier, without its tag and length.
    pub key_algorithm: Vec<u8>,
}

impl CertificateFacts {
    /// Whether clients that look at names take the certificate for this host. Where it has no alternative names for hosts, Java and
    /// OpenSSL look at the common name.
    pub fn is_for(&self, host: &str) -> bool {
        if let Ok(address) = host.parse::<IpAddr>() {
            return self.alternative_names.contains(&format!("IPAddress({address})"));
        }
        let named = |name: &str| -> Option<String> {
            Some(name.strip_prefix("DNSName(")?.strip_suffix(')')?.to_ascii_lowercase())
        };
        let mut names: Vec<String> = self.alternative_names.iter().filter_map(|name| named(name)).collect();
        if names.is_empty() {
            names.extend(self.common_name.as_deref().map(str::to_ascii_lowercase));
        }
        let host = host.trim_end_matches('.').to_ascii_lowercase();
        let domain = host.split_once('.').map(|(_, domain)| domain);
        names.iter().any(|name| *name == host || name.strip_prefix("*.").is_some_and(|rest| Some(rest) == domain))
    }

    /// Whether it names any host outside its common name, which rustls does not look at.
    pub fn has_host_names(&self) -> bool {
        self.alternative_names.iter().any(|name| name.starts_with("DNSName("))
    }

    /// The kind of its key as people call it.
    pub fn key_kind(&self) -> &'static str {
        const KINDS: &[(&[u8], &str)] = &[
            (b"\x2b\x81\x04\x00\x23", "elliptic curve P-521"),
            (b"\x2a\x86\x48\x86\xf7\x0d\x01\x01\x0a", "RSA-PSS"),
            (b"\x2b\x65\x71", "Ed448"),
            (b"\x2a\x86\x48\xce\x38\x04\x01", "DSA"),
        ];
        let has = |identifier: &[u8]| self.key_algorithm.windows(identifier.len()).any(|window| window == identifier);
        KINDS.iter().find(|(identifier, _)| has(identifier)).map_or("not a usual one", |(_, name)| name)
    }
}

/// Reads what is to be known of a certificate in DER form; none if it is no certificate.
pub fn certificate_facts(der: &[u8]) -> Option<CertificateFacts> {
    let (_, certificate) = X509Certificate::from_der(der).ok()?;
    Some(CertificateFacts {
        version: certificate.version().0 + 1,
        subject: rfc2253(certificate.subject())?,
        common_name: certificate.subject().iter_common_name().last().and_then(|name| text(name.attr_value())),
        issuer: rfc2253(certificate.issuer())?,
        is_authority: certificate.is_ca(),
        not_before_seconds: certificate.validity().not_before.timestamp(),
        not_after_seconds: certificate.validity().not_after.timestamp(),
        alternative_names: alternative_names(&certificate),
        public_key: certificate.public_key().raw.to_vec(),
        key_algorithm: key_algorithm(certificate.public_key().raw)?,
    })
}

/// The first part of a SubjectPublicKeyInfo.
fn key_algorithm(public_key: &[u8]) -> Option<Vec<u8>> {
    let (_, whole) = Any::from_der(public_key).ok()?;
    let (_, algorithm) = Any::from_der(whole.data).ok()?;
    Some(algorithm.data.to_vec())
}

/// What a certificate is also called: `DNSName(broker.example)`, `IPAddress(10.0.0.1)` and the like.
fn alternative_names(certificate: &X509Certificate<'_>) -> BTreeSet<String> {
    let Ok(Some(extension)) = certificate.subject_alternative_name() else { return BTreeSet::new() };
    let text = |name: &GeneralName<'_>| match name {
        GeneralName::IPAddress(bytes) => match (<[u8; 4]>::try_from(*bytes), <[u8; 16]>::try_from(*bytes)) {
            (Ok(v4), _) => format!("IPAddress({})", IpAddr::from(v4)),
            (_, Ok(v6)) => format!("IPAddress({})", IpAddr::from(v6)),
            _ => name.to_string(),
        },
        name => name.to_string(),
    };
    extension.value.general_names.iter().map(text).collect()
}

/// The name of RFC 2253; none if a value's encoding cannot be written down again.
fn rfc2253(name: &X509Name<'_>) -> Option<String> {
    let sets: Vec<_> = name.iter().collect();
    let mut parts = Vec::with_capacity(sets.len());
    for set in sets.into_iter().rev() {
        let attributes: Option<Vec<String>> = set.iter().map(attribute).collect();
        parts.push(attributes?.join("+"));
    }
    Some(parts.join(","))
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let number = attribute.attr_type().to_id_string();
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == number).map(|(_, keyword)| *keyword);
    let value = attribute.attr_value();
    match (keyword, text(value)) {
        (Some(keyword), Some(text)) => Some(format!("{keyword}={}", escape(&text))),
        (keyword, _) => {
            let der = value.to_der_vec().ok()?;
            Some(format!("{}=#{}", keyword.unwrap_or(&number), hex::encode(der)))
        }
    }
}

/// The text of a value that is of one of the types Java takes for text. Whatever its type, Java 17 reads it as UTF-8.
fn text(value: &Any<'_>) -> Option<String> {
    let is_text = matches!(
        value.tag(),
        Tag::Utf8String
            | Tag::PrintableString
            | Tag::Ia5String
            | Tag::T61String
            | Tag::GeneralString
            | Tag::BmpString
            | Tag::UniversalString
    );
    is_text.then(|| String::from_utf8_lossy(value.data).into_owned())
}

fn escape(text: &str) -> String {
    let is_blank = |character: &char| matches!(character, ' ' | '\r');
    let characters: Vec<char> = text.chars().collect();
    let lead = characters.iter().take_while(|character| is_blank(character)).count();
    let trail = characters.len() - characters.iter().rev().take_while(|character| is_blank(character)).count();
    let mut escaped = String::with_capacity(text.len());
    for (index, character) in characters.into_iter().enumerate() {
        if character == '\0' {
            escaped.push_str("\\00");
            continue;
        }
        if ESCAPED.contains(character) || index < lead || index >= trail {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}

#[cfg(test)]
mod tests {
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;

    use super::*;

    /// Certificates, and what Java 17's `X500Principal.getName` prints for them.
    const NAMES: &str = include_str!("../testdata/certificate-names.tsv");

    #[test]
    fn a_certificate_is_for_the_names_that_clients_look_at() {
        let facts = |common_name: &str, alternative_names: &[&str]| CertificateFacts {
            version: 3,
            subject: format!("CN={common_name}"),
            common_name: Some(common_name.to_owned()),
            issuer: String::new(),
            is_authority: false,
            not_before_seconds: 0,
            not_after_seconds: 0,
            alternative_names: alternative_names.iter().map(|name| (*name).to_owned()).collect(),
            public_key: Vec::new(),
            key_algorithm: Vec::new(),
        };
        for (common_name, alternative_names, host, expected) in [
            ("kafka", &[][..], "Kafka", true),
            ("kafka", &["IPAddress(10.0.0.1)"], "kafka", true),
            ("kafka", &["DNSName(other)"], "kafka", false),
            ("x", &["DNSName(*.example.org)"], "a.example.org", true),
            ("x", &["DNSName(*.example.org)"], "a.b.example.org", false),
            ("x", &["DNSName(*.example.org)"], "example.org", false),
            ("10.0.0.1", &[], "10.0.0.1", false),
            ("x", &["IPAddress(::1)"], "0:0::1", true),
        ] {
            assert_eq!(facts(common_name, alternative_names).is_for(host), expected, "{host} {alternative_names:?}");
        }
    }

    #[test]
    fn names_are_printed_as_java_prints_them() {
        let mut compared = 0;
        for line in NAMES.lines() {
            let (certificate, name) = line.split_once('\t').unwrap();
            let name = name.replace("\\n", "\n").replace("\\r", "\r");
            let facts = certificate_facts(&STANDARD.decode(certificate).unwrap()).unwrap();
            assert_eq!(facts.subject, name);
            compared += 1;
        }
        assert_eq!(compared, 8);
    }

    #[test]
    fn what_is_no_certificate_has_no_name() {
        let line = NAMES.lines().next().unwrap();
        let certificate = STANDARD.decode(line.split_once('\t').unwrap().0).unwrap();
        for length in 0..certificate.len() {
            assert_eq!(certificate_facts(&certificate[..length]), None);
        }
    }
}
