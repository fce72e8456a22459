//! Warnings at the start about client certificates that Apache Kafka accepts and this broker rejects. Only rustls decides which are
//! accepted.

use stream_client::crypto_provider;
use stream_config::{ClientAuth, ConfigError, HTTP_LISTENER, ServerConfig, TlsSettings};
use stream_security::{CertificateFacts, certificate_facts};

use super::build;

/// The command that issues a client certificate which every broker accepts. Strict verification needs the key
/// identifiers, which not every version of OpenSSL adds by itself.
pub(crate) const GOOD_CERTIFICATE: &str = "printf '%s\\n' extendedKeyUsage=clientAuth subjectKeyIdentifier=hash \
     authorityKeyIdentifier=keyid > client.ext && openssl x509 -req -in client.csr \
     -CA ca.pem -CAkey ca.key -CAcreateserial -days 365 -extfile client.ext -out client.pem";
/// The command that creates a CA whose signatures rustls can verify, and which passes strict verification.
///
/// It writes its own configuration, because OpenSSL 1.1.1 needs one, and `-addext` would duplicate the extensions of
/// the system's. Without `named_curve`, LibreSSL writes explicit curve parameters, which rustls rejects.
const GOOD_AUTHORITY: &str = "printf '%s\\n' '[req]' distinguished_name=req '[ca]' basicConstraints=critical,CA:TRUE \
     keyUsage=critical,keyCertSign,cRLSign subjectKeyIdentifier=hash > ca.cnf && openssl req -x509 -config ca.cnf \
     -extensions ca -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -pkeyopt ec_param_enc:named_curve -nodes \
     -days 3650 -subj /CN=ca -keyout ca.key -out ca.pem";

/// One warning for each kind of client certificate that will be rejected, with the command that fixes it.
pub fn client_warnings(config: &ServerConfig) -> Vec<String> {
    let listeners = config.tls.iter().filter(|tls| tls.listener != HTTP_LISTENER);
    // Stores that cannot be read were refused before.
    listeners.filter_map(|tls| client_certificate_warnings(tls).ok()).flatten().collect()
}

/// The warnings that follow from the stores of one listener.
///
/// # Errors
/// When the stores cannot be read.
pub(super) fn client_certificate_warnings(settings: &TlsSettings) -> Result<Vec<String>, ConfigError> {
    let Some(store) = settings.trust_store.as_ref().filter(|_| settings.client_auth != ClientAuth::None) else {
        return Ok(Vec::new());
    };
    let own: Vec<CertificateFacts> =
        build::read_key(settings)?.chain.iter().filter_map(|certificate| certificate_facts(certificate)).collect();
    let listener = &settings.listener;
    let mut warnings = Vec::new();
    if own.first().is_some_and(|own| own.version < 3) {
        warnings.push(format!(
            "listener {listener}: its own certificate is X.509 version 1, as 'openssl x509 -req' issues without \
             extensions; clients with such a certificate are rejected; for each of them: {GOOD_CERTIFICATE}"
        ));
    }
    let trusted = build::read_trusted(store)?;
    // A self-signed CA that has not signed the broker's own chain may be a client's certificate.
    let may_be_presented = |trusted: &CertificateFacts| {
        let signed_own = own.iter().any(|own| own.issuer == trusted.subject);
        trusted.is_authority && trusted.issuer == trusted.subject && !signed_own
    };
    for authority in trusted.iter().filter_map(|certificate| certificate_facts(certificate)) {
        let name = &authority.subject;
        if !can_check(&authority) {
            warnings.push(format!(
                "listener {listener}: certificates signed by {name} cannot be verified, because its key type is \
                 unsupported ({}); their clients are rejected; create another CA and reissue the certificates: \
                 {GOOD_AUTHORITY}",
                authority.key_kind()
            ));
        } else if may_be_presented(&authority) {
            warnings.push(format!(
                "listener {listener}: a client that presents the trusted certificate {name} itself is rejected, \
                 because it is a CA certificate; certificates that it signed are accepted; to issue one: \
                 {GOOD_CERTIFICATE}"
            ));
        }
    }
    Ok(warnings)
}

/// Whether rustls has an algorithm for signatures of this key.
fn can_check(facts: &CertificateFacts) -> bool {
    let algorithms = crypto_provider().signature_verification_algorithms;
    algorithms.all.iter().any(|algorithm| algorithm.public_key_alg_id().as_ref() == facts.key_algorithm)
}
