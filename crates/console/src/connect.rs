//! How common clients connect, with this broker's address in it.

use maud::{Html, html};

use super::model::Address;
use super::parts::command::{command, quoted, shown};

const OAUTH: &str = "OAUTHBEARER";

/// A client, and the smallest program that consumes with it.
struct Client {
    name: &'static str,
    text: String,
}

/// What to copy, folded up where somebody has found out already.
pub(crate) fn connect(address: &Address, is_known: bool) -> Html {
    html! {
        section.connect {
            h2 { "Connect a client" }
            p.address { "Bootstrap server" @if !address.other_brokers.is_empty() { "s" } ": " code { (servers(address)) } "."
                @if address.tls { " The listener uses TLS; " code { "ca.pem" } " is the certificate of the CA that signed the broker's." }
                @if address.client_certificate { " Clients need a certificate (mTLS); " code { "client.pem" } " holds it and its private key." }
                @if let Some(mechanism) = &address.mechanism { " Clients authenticate with SASL " (mechanism) "."
                    @if mechanism == OAUTH { " The examples take an access token from the variable " code { "TOKEN" } "; a service asks its identity provider for one." } }
                @else if !address.client_certificate { " It needs no authentication." }
                @if let Some(registry) = &address.registry { " The schema registry is at " code { (registry) } "." } }
            @for (index, client) in clients(address).iter().enumerate() {
                details name="client" open[index == 0 && !is_known] {
                    summary { (client.name) }
                    (shown(&client.text))
                }
            }
        }
    }
}

/// What a client has to be told besides the address.
struct Security<'a> {
    /// None where that is Kafka's default.
    protocol: Option<&'static str>,
    tls: bool,
    client_certificate: bool,
    mechanism: Option<&'a str>,
}

impl Security<'_> {
    /// The settings for the protocol, for TLS and for SASL, where they apply. `tls` has those without and with a client certificate.
    fn parts(&self, protocol: impl Fn(&str) -> String, tls: [&str; 2], login: impl Fn(&str) -> String) -> String {
        let tls = if self.tls { tls[usize::from(self.client_certificate)] } else { "" };
        self.protocol.map(protocol).unwrap_or_default() + tls + &self.mechanism.map(login).unwrap_or_default()
    }
}

fn servers(address: &Address) -> String {
    [std::slice::from_ref(&address.bootstrap), &address.other_brokers].concat().join(",")
}

fn clients(address: &Address) -> Vec<Client> {
    let protocol = match (address.tls, &address.mechanism) {
        (false, None) => None,
        (true, None) => Some("SSL"),
        (false, Some(_)) => Some("SASL_PLAINTEXT"),
        (true, Some(_)) => Some("SASL_SSL"),
    };
    let security = Security {
        protocol,
        tls: address.tls,
        client_certificate: address.client_certificate,
        mechanism: address.mechanism.as_deref(),
    };
    let bootstrap = &servers(address);
    let address = &Address { bootstrap: bootstrap.clone(), ..address.clone() };
    // These two clients take a list of strings.
    let listed = &bootstrap.replace(',', "\", \"");
    let produce = command(address, "produce", Some("orders"));
    let consume = command(address, "consume", Some("orders"));
    let file = if protocol.is_some() {
        format!("cat > client.properties <<'END'\n{}END\n", properties(&security, cli_login))
    } else {
        String::new()
    };
    let mut clients = vec![
        Client { name: "Command line", text: format!("{file}echo hello | {produce}\n{consume} --from-beginning") },
        Client { name: "Python", text: python(bootstrap, &security) },
        Client { name: "Node.js", text: node(listed, &security) },
        Client { name: "Go", text: go(listed, &security) },
        Client { name: "Java, Spring", text: java(bootstrap, &security) },
    ];
    // kcat cannot be given a token.
    if security.mechanism != Some(OAUTH) {
        clients.push(Client { name: "kcat", text: kcat(bootstrap, &security) });
    }
    clients
}

fn python(bootstrap: &str, security: &Security<'_>) -> String {
    let parts = security.parts(
        |protocol| format!("    \"security.protocol\": \"{protocol}\",\n"),
        [
            "    \"ssl.ca.location\": \"ca.pem\",\n",
            "    \"ssl.ca.location\": \"ca.pem\",\n    \"ssl.certificate.location\": \"client.pem\",\n    \"ssl.key.location\": \"client.pem\",\n",
        ],
        |mechanism| {
            if mechanism == OAUTH {
                let callback = "lambda _: (os.environ[\"TOKEN\"], time.time() + 300)";
                return format!("    \"sasl.mechanism\": \"{OAUTH}\",\n    \"oauth_cb\": {callback},\n");
            }
            format!(
                "    \"sasl.mechanism\": \"{mechanism}\",\n    \"sasl.username\": \"me\",\n    \"sasl.password\": \"secret\",\n"
            )
        },
    );
    let imports = if security.mechanism == Some(OAUTH) { "import os, time\n" } else { "" };
    format!(
        "# pip install confluent-kafka\n{imports}from confluent_kafka import Consumer\n\nconsumer = Consumer({{\n    \"bootstrap.servers\": \"{bootstrap}\",\n{parts}    \"group.id\": \"my-service\",\n    \"auto.offset.reset\": \"earliest\",\n}})\nconsumer.subscribe([\"orders\"])\nwhile True:\n    message = consumer.poll(1.0)\n    if message:\n        print(message.error() or message.value())"
    )
}

fn node(bootstrap: &str, security: &Security<'_>) -> String {
    let tls = [
        ", ssl: { ca: require(\"fs\").readFileSync(\"ca.pem\") }",
        ", ssl: { ca: require(\"fs\").readFileSync(\"ca.pem\"), cert: require(\"fs\").readFileSync(\"client.pem\"), key: require(\"fs\").readFileSync(\"client.pem\") }",
    ];
    let parts = security.parts(
        |_| String::new(),
        tls,
        |mechanism| {
            let login = match mechanism {
                OAUTH => "oauthBearerProvider: async () => ({ value: process.env.TOKEN })",
                _ => "username: \"me\", password: \"secret\"",
            };
            format!(", sasl: {{ mechanism: \"{}\", {login} }}", mechanism.to_lowercase())
        },
    );
    format!(
        "// npm install kafkajs\nconst {{ Kafka }} = require(\"kafkajs\");\n\nconst kafka = new Kafka({{ brokers: [\"{bootstrap}\"]{parts} }});\nconst consumer = kafka.consumer({{ groupId: \"my-service\" }});\n(async () => {{\n  await consumer.connect();\n  await consumer.subscribe({{ topics: [\"orders\"], fromBeginning: true }});\n  await consumer.run({{ eachMessage: async ({{ message }}) => console.log(String(message.value)) }});\n}})();"
    )
}

fn go(bootstrap: &str, security: &Security<'_>) -> String {
    let tls = [
        "\tkgo.DialTLS(), // run with SSL_CERT_FILE=ca.pem\n",
        "\t// certificate, err := tls.LoadX509KeyPair(\"client.pem\", \"client.pem\"); run with SSL_CERT_FILE=ca.pem\n\tkgo.DialTLSConfig(&tls.Config{Certificates: []tls.Certificate{certificate}}),\n",
    ];
    let parts = security.parts(|_| String::new(), tls, go_login);
    format!(
        "// go get github.com/twmb/franz-go\nclient, err := kgo.NewClient(\n\tkgo.SeedBrokers(\"{bootstrap}\"),\n{parts}\tkgo.ConsumerGroup(\"my-service\"),\n\tkgo.ConsumeTopics(\"orders\"),\n)"
    )
}

/// For Java clients and the command line.
fn properties(security: &Security<'_>, login: fn(&str) -> String) -> String {
    let tls = [
        "ssl.truststore.type=PEM\nssl.truststore.location=ca.pem\n",
        "ssl.truststore.type=PEM\nssl.truststore.location=ca.pem\nssl.keystore.type=PEM\nssl.keystore.location=client.pem\n",
    ];
    security.parts(|protocol| format!("security.protocol={protocol}\n"), tls, login)
}

fn java(bootstrap: &str, security: &Security<'_>) -> String {
    let parts = properties(security, java_login);
    format!(
        "bootstrap.servers={bootstrap}\n{parts}group.id=my-service\nauto.offset.reset=earliest\n\n# Spring Boot takes the same keys with the prefix spring.kafka.properties."
    )
}

fn kcat(bootstrap: &str, security: &Security<'_>) -> String {
    let parts = security.parts(
        |protocol| format!("-X security.protocol={protocol} "),
        [
            "-X ssl.ca.location=ca.pem ",
            "-X ssl.ca.location=ca.pem -X ssl.certificate.location=client.pem -X ssl.key.location=client.pem ",
        ],
        |mechanism| format!("-X sasl.mechanism={mechanism} -X sasl.username=me -X sasl.password=secret "),
    );
    let is_scram = security.mechanism.is_some_and(|mechanism| mechanism.starts_with("SCRAM"));
    let note = if is_scram { "# SCRAM needs librdkafka 2.6.1 or later; see kcat -V\n" } else { "" };
    format!("{note}kcat -b {} {parts}-t orders -C", quoted(bootstrap))
}

/// In the words of franz-go.
fn go_login(mechanism: &str) -> String {
    let login = match mechanism {
        "SCRAM-SHA-256" => "scram.Auth{User: \"me\", Pass: \"secret\"}.AsSha256Mechanism()",
        "SCRAM-SHA-512" => "scram.Auth{User: \"me\", Pass: \"secret\"}.AsSha512Mechanism()",
        OAUTH => "oauth.Auth{Token: os.Getenv(\"TOKEN\")}.AsMechanism()",
        _ => "plain.Auth{User: \"me\", Pass: \"secret\"}.AsMechanism()",
    };
    format!("\tkgo.SASL({login}),\n")
}

const JAVA_OAUTH: &str = "sasl.mechanism=OAUTHBEARER
sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;
sasl.login.callback.handler.class=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler
# A file with the token. Start Java with -Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=file:///path/to/token
sasl.oauthbearer.token.endpoint.url=file:///path/to/token
";

fn cli_login(mechanism: &str) -> String {
    match mechanism {
        OAUTH => format!("sasl.mechanism={OAUTH}\nhanzo.oauthbearer.token.env=TOKEN\n"),
        _ => java_login(mechanism),
    }
}

/// In the words of Java's clients.
fn java_login(mechanism: &str) -> String {
    let module = match mechanism {
        "PLAIN" => "plain.PlainLoginModule",
        OAUTH => return JAVA_OAUTH.to_owned(),
        _ => "scram.ScramLoginModule",
    };
    format!(
        "sasl.mechanism={mechanism}\nsasl.jaas.config=org.apache.kafka.common.security.{module} required username=\"me\" password=\"secret\";\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_client_is_told_this_address() {
        let address = Address {
            bootstrap: "10.0.0.7:9095".into(),
            other_brokers: vec!["10.0.0.8:9095".into()],
            tls: true,
            mechanism: Some("SCRAM-SHA-512".into()),
            client_certificate: true,
            registry: None,
        };
        for Client { name, text } in clients(&address) {
            let separator = if matches!(name, "Node.js" | "Go") { "\", \"" } else { "," };
            assert!(text.contains(&format!("10.0.0.7:9095{separator}10.0.0.8:9095")), "{name}: {text}");
            assert!(["ca.pem", "client.pem", "512"].iter().all(|word| text.contains(word)), "{name}: {text}");
        }
    }
}
