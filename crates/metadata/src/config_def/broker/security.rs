//! Broker keys of authentication, encryption and authorization.

use super::super::key::{Check, ConfigKey, ConfigType, boolean, class, double, int, list, long, short, string, unset};

pub(super) static KEYS: &[ConfigKey] = &[
    boolean("allow.everyone.if.no.acl.found", "false")
        .honoured()
        .doc("Whether all users may access a resource that has no ACLs.")
        .note("With `false` and no authorizer the server does not start."),
    string("authorizer.class.name", "")
        .low()
        .honoured()
        .doc("The authorizer class; if empty, all requests are allowed.")
        .note(
            "`org.apache.kafka.metadata.authorizer.StandardAuthorizer` or empty; with any other class the server \
             does not start.",
        ),
    int("connection.failed.authentication.delay.ms", "100")
        .from(0)
        .low()
        .honoured()
        .doc("How long the response to a failed authentication is delayed, to slow down password guessing."),
    long("connections.max.reauth.ms", "0")
        .honoured()
        .doc("How long a SASL session lasts before the client must re-authenticate; 0 is forever.")
        .note("Can be set for one mechanism of a listener, for a listener, or for all."),
    long("delegation.token.expiry.check.interval.ms", "3600000")
        .from(1)
        .low()
        .honoured()
        .doc("How often expired delegation tokens are removed."),
    long("delegation.token.expiry.time.ms", "86400000")
        .from(1)
        .honoured()
        .doc("How long a delegation token is valid before it must be renewed."),
    long("delegation.token.max.lifetime.ms", "604800000")
        .from(1)
        .honoured()
        .doc("How long a delegation token can be renewed."),
    unset("delegation.token.secret.key", ConfigType::Password)
        .honoured()
        .doc("The secret that delegation tokens are made with, the same on every node.")
        .note("Without it there are no tokens (docs/security.md)."),
    class("principal.builder.class", "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder")
        .per_broker()
        .doc("The class that builds a connection's principal."),
    unset("sasl.client.callback.handler.class", ConfigType::Class).doc("The SASL client callback handler class."),
    list("sasl.enabled.mechanisms", "GSSAPI")
        .per_broker()
        .honoured()
        .doc("Which SASL mechanisms clients may use.")
        .note(
            "PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 and OAUTHBEARER, for one listener or for all. With GSSAPI, or with \
             none of them on a SASL listener, the server does not start.",
        ),
    unset("sasl.jaas.config", ConfigType::Password)
        .per_broker()
        .honoured()
        .doc("The JAAS configuration of a SASL listener.")
        .note(
            "Users of PLAIN as `user_NAME=\"password\"`, for a listener's mechanism, a listener, or all. Other \
             options of login modules have no effect; SCRAM users are in the metadata.",
        ),
    string("sasl.kerberos.kinit.cmd", "/usr/bin/kinit").per_broker().doc("The program that gets Kerberos tickets."),
    long("sasl.kerberos.min.time.before.relogin", "60000")
        .per_broker()
        .doc("The minimum time between two Kerberos login refreshes."),
    list("sasl.kerberos.principal.to.local.rules", "DEFAULT").per_broker().doc("How Kerberos names become user names."),
    unset("sasl.kerberos.service.name", ConfigType::String)
        .per_broker()
        .doc("The name under which Kerberos knows the brokers."),
    double("sasl.kerberos.ticket.renew.jitter", "0.05")
        .per_broker()
        .doc("How much of the time before a Kerberos ticket is renewed is random."),
    double("sasl.kerberos.ticket.renew.window.factor", "0.8")
        .per_broker()
        .doc("The share of a Kerberos ticket's life after which it is renewed."),
    unset("sasl.login.callback.handler.class", ConfigType::Class).doc("The SASL login callback handler class."),
    unset("sasl.login.class", ConfigType::Class).doc("The SASL login class."),
    unset("sasl.login.connect.timeout.ms", ConfigType::Int)
        .low()
        .doc("How long a connection to an identity provider may take."),
    unset("sasl.login.read.timeout.ms", ConfigType::Int).low().doc("The read timeout for an identity provider."),
    short("sasl.login.refresh.buffer.seconds", "300")
        .per_broker()
        .doc("How long before its end a login is refreshed at the latest."),
    short("sasl.login.refresh.min.period.seconds", "60")
        .per_broker()
        .doc("How long a login lasts at least before it is refreshed."),
    double("sasl.login.refresh.window.factor", "0.8")
        .per_broker()
        .doc("The share of a login's life after which it is refreshed."),
    double("sasl.login.refresh.window.jitter", "0.05")
        .per_broker()
        .doc("How much of the time before a login is refreshed is random."),
    long("sasl.login.retry.backoff.max.ms", "10000")
        .low()
        .doc("The longest wait between two attempts to reach an identity provider."),
    long("sasl.login.retry.backoff.ms", "100")
        .low()
        .doc("The first wait between two attempts to reach an identity provider."),
    string("sasl.mechanism.controller.protocol", "GSSAPI")
        .high()
        .honoured()
        .doc("The SASL mechanism with which brokers authenticate to the controller.")
        .note("If set, the listener for controllers must offer it."),
    string("sasl.mechanism.inter.broker.protocol", "GSSAPI")
        .per_broker()
        .honoured()
        .doc("The SASL mechanism with which brokers authenticate to each other.")
        .note("If set, the listener for brokers must offer it."),
    boolean("sasl.oauthbearer.allow.unverified.audience", "false")
        .honoured()
        .doc("Whether OAuth tokens are accepted without a check of their audience.")
        .note("If not, `sasl.oauthbearer.expected.audience` must be set."),
    boolean("sasl.oauthbearer.allow.unverified.issuer", "false")
        .honoured()
        .doc("Whether OAuth tokens are accepted without a check of their issuer.")
        .note("If not, `sasl.oauthbearer.expected.issuer` must be set."),
    string("sasl.oauthbearer.assertion.algorithm", "RS256")
        .check(Check::OneOfIgnoringCase(&["ES256", "RS256"]))
        .doc("How the assertion to an identity provider is signed."),
    unset("sasl.oauthbearer.assertion.claim.aud", ConfigType::String)
        .doc("The audience of the assertion to an identity provider."),
    int("sasl.oauthbearer.assertion.claim.exp.seconds", "300")
        .range(0, 86_400)
        .low()
        .doc("How long an assertion is valid."),
    unset("sasl.oauthbearer.assertion.claim.iss", ConfigType::String).doc("The issuer of the assertion."),
    boolean("sasl.oauthbearer.assertion.claim.jti.include", "false")
        .doc("Whether each assertion has an id of its own."),
    int("sasl.oauthbearer.assertion.claim.nbf.seconds", "60")
        .range(0, 3_600)
        .low()
        .doc("How long before it is made an assertion is valid."),
    unset("sasl.oauthbearer.assertion.claim.sub", ConfigType::String).doc("The subject of the assertion."),
    unset("sasl.oauthbearer.assertion.file", ConfigType::String).doc("A file that holds an assertion."),
    unset("sasl.oauthbearer.assertion.private.key.file", ConfigType::String)
        .doc("The file of the key that assertions are signed with."),
    unset("sasl.oauthbearer.assertion.private.key.passphrase", ConfigType::Password)
        .doc("The passphrase of the key that assertions are signed with."),
    unset("sasl.oauthbearer.assertion.template.file", ConfigType::String)
        .doc("A file with headers and claims of assertions."),
    unset("sasl.oauthbearer.client.credentials.client.id", ConfigType::String)
        .doc("The client id for the client credentials grant."),
    unset("sasl.oauthbearer.client.credentials.client.secret", ConfigType::Password)
        .doc("The client secret for the client credentials grant."),
    int("sasl.oauthbearer.clock.skew.seconds", "30")
        .low()
        .honoured()
        .doc("How far the clocks of broker and identity provider may differ."),
    list("sasl.oauthbearer.expected.audience", "").high().honoured().doc("The audience that an OAuth token must have."),
    unset("sasl.oauthbearer.expected.issuer", ConfigType::String)
        .high()
        .honoured()
        .doc("The issuer that an OAuth token must have."),
    long("sasl.oauthbearer.jwks.endpoint.refresh.ms", "3600000")
        .low()
        .honoured()
        .doc("How often the identity provider's keys are read again.")
        .note("At least 1000."),
    long("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", "10000")
        .low()
        .honoured()
        .doc("The longest wait between two attempts to read the identity provider's keys."),
    long("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", "100")
        .low()
        .honoured()
        .doc("The first wait between two attempts to read the identity provider's keys."),
    unset("sasl.oauthbearer.jwks.endpoint.url", ConfigType::String)
        .honoured()
        .doc("The URL of the identity provider's keys (JWKS).")
        .note("`https://`, `http://` or `file:///`; needed with OAUTHBEARER."),
    class("sasl.oauthbearer.jwt.retriever.class", "org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever")
        .doc("The class that gets OAuth tokens."),
    class("sasl.oauthbearer.jwt.validator.class", "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator")
        .doc("The class that checks OAuth tokens."),
    unset("sasl.oauthbearer.scope", ConfigType::String).doc("The scope that is requested for an OAuth token."),
    string("sasl.oauthbearer.scope.claim.name", "scope")
        .low()
        .honoured()
        .doc("The claim that holds an OAuth token's scope."),
    string("sasl.oauthbearer.sub.claim.name", "sub")
        .low()
        .honoured()
        .doc("The claim that holds an OAuth token's user."),
    unset("sasl.oauthbearer.token.endpoint.url", ConfigType::String).doc("The address that issues OAuth tokens."),
    unset("sasl.server.callback.handler.class", ConfigType::Class).doc("The SASL server callback handler class."),
    int("sasl.server.max.receive.size", "524288")
        .honoured()
        .doc("How large a request may be before the client has authenticated."),
    string("security.inter.broker.protocol", "PLAINTEXT")
        .one_of(&["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"])
        .honoured()
        .doc("The security protocol between brokers, where no listener is named for it.")
        .note("It names the first listener that uses it."),
    unset("security.providers", ConfigType::String).low().doc("Classes that provide security algorithms."),
    boolean("ssl.allow.dn.changes", "false")
        .low()
        .honoured()
        .doc("Whether a renewed certificate may have another subject."),
    boolean("ssl.allow.san.changes", "false")
        .low()
        .honoured()
        .doc("Whether a renewed certificate may lack some of the old one's alternative names."),
    list("ssl.cipher.suites", "")
        .per_broker()
        .honoured()
        .doc("Which cipher suites TLS may use; empty is the default ones.")
        .note("In this order; an unknown one is refused."),
    string("ssl.client.auth", "none")
        .one_of(&["required", "requested", "none"])
        .per_broker()
        .honoured()
        .doc("Whether clients must present a certificate (mTLS)."),
    list("ssl.enabled.protocols", "TLSv1.2,TLSv1.3")
        .per_broker()
        .honoured()
        .doc("The enabled TLS versions.")
        .note("Kafka's default also enables `TLSv1.2`."),
    string("ssl.endpoint.identification.algorithm", "https")
        .per_broker()
        .low()
        .honoured()
        .doc("How the host name in a server's certificate is verified; empty disables verification.")
        .note("`https` or empty."),
    unset("ssl.engine.factory.class", ConfigType::Class).per_broker().low().doc("The class that makes TLS engines."),
    unset("ssl.key.password", ConfigType::Password)
        .per_broker()
        .honoured()
        .doc("The password of the private key.")
        .note("`ssl.keystore.password` by default. For an encrypted key in PEM form, or the key in a JKS store."),
    string("ssl.keymanager.algorithm", "SunX509").per_broker().doc("The algorithm that manages keys."),
    unset("ssl.keystore.certificate.chain", ConfigType::Password)
        .per_broker()
        .honoured()
        .doc("The certificate chain in PEM form.")
        .note("With type PEM, in place of the file."),
    unset("ssl.keystore.key", ConfigType::Password)
        .per_broker()
        .honoured()
        .doc("The private key in PEM form.")
        .note("With `ssl.keystore.certificate.chain`."),
    unset("ssl.keystore.location", ConfigType::String)
        .per_broker()
        .honoured()
        .doc("The file of the key store.")
        .note("Changes to the file are noticed."),
    unset("ssl.keystore.password", ConfigType::Password).per_broker().honoured().doc("The password of the key store."),
    string("ssl.keystore.type", "JKS")
        .per_broker()
        .honoured()
        .doc("The format of the key store.")
        .note("PEM, PKCS12 or JKS."),
    string("ssl.principal.mapping.rules", "DEFAULT")
        .low()
        .honoured()
        .doc("Rules that map certificate subjects to principal names."),
    string("ssl.protocol", "TLSv1.3")
        .per_broker()
        .honoured()
        .doc("The newest version of TLS to offer.")
        .note("With `TLSv1.2` there is no TLS 1.3."),
    unset("ssl.provider", ConfigType::String).per_broker().doc("The name of the security provider of TLS."),
    unset("ssl.secure.random.implementation", ConfigType::String).per_broker().low().doc("The random source of TLS."),
    string("ssl.trustmanager.algorithm", "PKIX").per_broker().doc("The trust manager algorithm."),
    unset("ssl.truststore.certificates", ConfigType::Password)
        .per_broker()
        .honoured()
        .doc("The trusted certificates in PEM form.")
        .note("With type PEM, in place of the file."),
    unset("ssl.truststore.location", ConfigType::String)
        .per_broker()
        .honoured()
        .doc("The file of the trust store.")
        .note("Needed with `ssl.client.auth`; Kafka would trust Java's own store. Changes to the file are noticed."),
    unset("ssl.truststore.password", ConfigType::Password)
        .per_broker()
        .honoured()
        .doc("The password of the trust store."),
    string("ssl.truststore.type", "JKS")
        .per_broker()
        .honoured()
        .doc("The format of the trust store.")
        .note("PEM, PKCS12 or JKS."),
    string("super.users", "")
        .honoured()
        .doc("Super users, who bypass ACLs, as User:name separated by semicolons.")
        .note("If it is set without an authorizer, the server does not start."),
];
