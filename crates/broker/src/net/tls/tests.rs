//! Stores that fit and stores that do not, from the fixtures of `stream-security`.

use std::path::PathBuf;
use std::sync::Arc;

use stream_config::{ClientAuth, Store};
use stream_security::Secret;
use stream_security::key_store::StoreType;
use stream_security::mapping::PrincipalMapping;

use super::warnings::client_certificate_warnings;
use super::*;

fn store(kind: StoreType, name: &str, password: Option<&str>) -> Store {
    let path = PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/../security/testdata/stores")).join(name);
    Store {
        kind,
        content: StoreContent::File(path),
        password: password.map(Secret::new),
        named_by: "ssl.keystore.location".to_owned(),
    }
}

fn settings(key_store: Store) -> TlsSettings {
    TlsSettings {
        listener: "SSL".to_owned(),
        key_store,
        key_password: None,
        trust_store: Some(store(StoreType::Pkcs12, "keytool-trust.p12", Some("changeit"))),
        client_auth: ClientAuth::Required,
        tls_1_2: true,
        tls_1_3: true,
        cipher_suites: Vec::new(),
        names_clients: true,
        names_are_checked: true,
        may_change_name: false,
        may_lose_names: false,
        mapping: Arc::new(PrincipalMapping::parse("").unwrap()),
    }
}

fn refused(settings: &TlsSettings) -> String {
    let error = check(settings).unwrap_err().to_string();
    assert!(error.starts_with("ssl.keystore.location=") && error.lines().count() == 1, "{error}");
    error
}

#[test]
fn a_store_that_fits_serves_what_is_configured() {
    let mut settings = settings(store(StoreType::Pkcs12, "keytool.p12", Some("changeit")));
    settings.cipher_suites = stream_config::CIPHER_SUITES.iter().map(|suite| (*suite).to_owned()).collect();
    let tls = ListenerTls::open(settings).unwrap();
    let config = tls.current.load();
    assert_eq!(config.crypto_provider().cipher_suites.len(), stream_config::CIPHER_SUITES.len());
    assert_eq!((config.send_tls13_tickets, config.max_early_data_size), (0, 0));
    assert!(tls.not_after_seconds() > 4_000_000_000);
}

#[test]
fn what_does_not_fit_is_one_line_without_a_secret() {
    let missing = refused(&settings(store(StoreType::Pem, "no-such.pem", None)));
    assert!(missing.contains("no-such.pem: it cannot be read"), "{missing}");
    let wrong = refused(&settings(store(StoreType::Pkcs12, "keytool.p12", Some("hunter2"))));
    assert!(wrong.contains("the password is wrong; check ssl.keystore.password"), "{wrong}");
    assert!(!wrong.contains("hunter2"));
    let other = refused(&settings(store(StoreType::Pem, "keytool.p12", None)));
    assert!(other.contains("it is not PEM"), "{other}");
    let unfit = Store {
        content: StoreContent::Inline {
            certificates: Secret::new(&include_bytes!("../../../../security/testdata/stores/ca.pem")[..]),
            key: Some(Secret::new(&include_bytes!("../../../../security/testdata/stores/plain.pem")[..])),
        },
        ..store(StoreType::Pem, "", None)
    };
    let unfit = refused(&settings(unfit));
    assert!(unfit.contains("[hidden]: the private key does not match the certificate"), "{unfit}");
}

#[test]
fn client_certificates_that_will_be_refused_are_named_before_they_come() {
    let trusted = |name| Some(store(StoreType::Pem, name, None));
    let good = settings(store(StoreType::Pem, "version-3.pem", None));
    assert_eq!(client_certificate_warnings(&good).unwrap(), Vec::<String>::new());
    let unsupported = TlsSettings { trust_store: trusted("trust-of-clients.pem"), ..good.clone() };
    let warnings = client_certificate_warnings(&unsupported).unwrap();
    let [p521, itself, pss] = warnings.as_slice() else { panic!("{warnings:?}") };
    assert!(p521.contains("signed by CN=p521-ca cannot be verified, because its key type is unsupported (elliptic"));
    assert!(itself.contains("a client that presents the trusted certificate CN=self-signed-client itself is rejected"));
    assert!(pss.contains("signed by CN=pss-ca cannot be verified, because its key type is unsupported (RSA-PSS)"));
    let old = TlsSettings { key_store: store(StoreType::Pem, "plain.pem", None), ..good };
    let [version] = &client_certificate_warnings(&old).unwrap()[..] else { panic!("one warning") };
    assert!(version.contains("its own certificate is X.509 version 1"), "{version}");
    assert_eq!(
        client_certificate_warnings(&TlsSettings { client_auth: ClientAuth::None, ..unsupported }).unwrap(),
        Vec::<String>::new()
    );
}
