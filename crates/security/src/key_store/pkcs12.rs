//! PKCS12 stores of keytool and of openssl.

use p12_keystore::error::Error;
use p12_keystore::{CertificateBag, Pkcs12Archive};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use super::pem::OTHER_ENCRYPTION;
use super::{KeyMaterial, KeyStoreError, malformed};

/// Certificates above the one of the key, at most.
const ISSUERS_MAX: usize = 16;

fn open(bytes: &[u8], password: &str) -> Result<Pkcs12Archive, KeyStoreError> {
    Pkcs12Archive::from_pkcs12(bytes, password).map_err(|error| match error {
        Error::MacError(_) | Error::Pkcs5Error(_) | Error::UnpadError => KeyStoreError::WrongPassword,
        Error::DerError(_) => malformed("it is not a PKCS12 store"),
        other => malformed(other),
    })
}

pub(super) fn read_key(bytes: &[u8], password: &str) -> Result<KeyMaterial, KeyStoreError> {
    let archive = open(bytes, password)?;
    let key = archive.keys.first().ok_or(KeyStoreError::NoKey)?;
    let of_key = |bag: &&CertificateBag| match (&key.local_key_id, &bag.local_key_id) {
        (Some(key), Some(certificate)) => key.as_ref() == certificate.as_slice(),
        _ => false,
    };
    let own = archive.certs.iter().find(of_key).or_else(|| archive.certs.iter().find(|bag| !bag.trusted));
    let mut last = own.ok_or(KeyStoreError::NoCertificate)?;
    let mut chain = vec![certificate(last)];
    while chain.len() < ISSUERS_MAX && last.cert.issuer() != last.cert.subject() {
        let issuer = archive.certs.iter().find(|bag| bag.cert.subject() == last.cert.issuer());
        let Some(issuer) = issuer.filter(|bag| !chain.contains(&certificate(bag))) else { break };
        chain.push(certificate(issuer));
        last = issuer;
    }
    Ok(KeyMaterial { chain, key: PrivatePkcs8KeyDer::from(key.key.as_der().to_vec()).into() })
}

/// Decrypts a private key (`EncryptedPrivateKeyInfo`, RFC 5958) as the keys in PKCS12 stores are: the library reads whole stores, and one
/// whose only content is the key needs no checksum.
pub(super) fn decrypt_key(encrypted: &[u8], password: &str) -> Result<PrivateKeyDer<'static>, KeyStoreError> {
    const SEQUENCE: u8 = 0x30;
    const OCTETS: u8 = 0x04;
    const CONTENT: u8 = 0xa0;
    /// Version 3.
    const VERSION: &[u8] = &[0x02, 0x01, 0x03];
    /// 1.2.840.113549.1.7.1
    const DATA: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01";
    /// 1.2.840.113549.1.12.10.1.2
    const ENCRYPTED_KEY: &[u8] = b"\x06\x0b\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01\x02";
    let data = |content: &[u8]| der(SEQUENCE, &[DATA, &der(CONTENT, &[&der(OCTETS, &[content])])]);
    let key = der(SEQUENCE, &[&der(SEQUENCE, &[ENCRYPTED_KEY, &der(CONTENT, &[encrypted])])]);
    let store = der(SEQUENCE, &[VERSION, &data(&der(SEQUENCE, &[&data(&key)]))]);
    let archive = Pkcs12Archive::from_pkcs12(&store, password).map_err(|error| match error {
        Error::UnsupportedEncryptionScheme => malformed(OTHER_ENCRYPTION),
        _ => KeyStoreError::WrongPassword,
    })?;
    let key = archive.keys.first().ok_or(KeyStoreError::NoKey)?;
    Ok(PrivatePkcs8KeyDer::from(key.key.as_der().to_vec()).into())
}

/// A value of DER: its tag, its length and what is in it.
fn der(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let length = content.len().to_be_bytes();
    let length: Vec<u8> = length.into_iter().skip_while(|byte| *byte == 0).collect();
    let mut value = vec![tag];
    if content.len() >= 0x80 {
        value.push(0x80 | length.len() as u8);
    }
    value.extend(if length.is_empty() { vec![0] } else { length });
    value.extend(content);
    value
}

/// Those that Java marked as trusted; without any mark, as openssl writes them, all that belong to no key.
pub(super) fn read_trusted(bytes: &[u8], password: &str) -> Result<Vec<CertificateDer<'static>>, KeyStoreError> {
    let archive = open(bytes, password)?;
    let is_marked = archive.certs.iter().any(|bag| bag.trusted);
    let is_trusted = |bag: &&CertificateBag| if is_marked { bag.trusted } else { bag.local_key_id.is_none() };
    Ok(archive.certs.iter().filter(is_trusted).map(certificate).collect())
}

fn certificate(bag: &CertificateBag) -> CertificateDer<'static> {
    CertificateDer::from(bag.cert.as_der().to_vec())
}
