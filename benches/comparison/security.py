"""The TLS listener of a broker under test: its certificate, its users, and the matching client settings."""

from pathlib import Path

from .clients import output

USER, PASSWORD = "benchmark", "benchmark-password"


def make_certificates(directory: Path) -> None:
    """ca.pem, and server.pem with the key and the chain."""
    ca, ca_key, certificate, key = (directory / name for name in ("ca.pem", "ca.key", "server.crt", "server.key"))
    create = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2"]
    create += ["-config", "/dev/null", "-addext", "subjectKeyIdentifier=hash"]
    authority = ["-addext", "basicConstraints=critical,CA:true", "-addext", "keyUsage=critical,keyCertSign,cRLSign"]
    output(*create, "-subj", "/CN=ca", *authority, "-keyout", ca_key, "-out", ca)

    extensions = ["-addext", "subjectAltName=IP:127.0.0.1,DNS:localhost", "-addext", "basicConstraints=CA:false"]
    extensions += ["-addext", "authorityKeyIdentifier=keyid"]
    output(*create, "-subj", "/CN=127.0.0.1", "-CA", ca, "-CAkey", ca_key, *extensions, "-keyout", key, "-out", certificate)
    (directory / "server.pem").write_text("".join(part.read_text() for part in (key, certificate, ca)))


def broker_settings(directory: Path, users: tuple[str, ...]) -> list[str]:
    """With users, ACLs apply to everyone but the clients of the plaintext listener."""
    lines = ["ssl.keystore.type=PEM", f"ssl.keystore.location={directory}/server.pem", "ssl.enabled.protocols=TLSv1.3"]
    if users:
        passwords = " ".join(f'user_{user}="{PASSWORD}"' for user in users)
        lines += [
            "sasl.enabled.mechanisms=PLAIN",
            f"listener.name.sasl_ssl.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required {passwords};",
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users=User:ANONYMOUS",
        ]
    return lines


def client_settings(directory: Path) -> list[str]:
    tls = ["security.protocol=SASL_SSL", f"ssl.ca.location={directory}/ca.pem"]
    return [*tls, "sasl.mechanism=PLAIN", f"sasl.username={USER}", f"sasl.password={PASSWORD}"]
