//! Configurations as people bring them from Apache Kafka and its images: `testdata/brought`, by number.

use super::tests::{load, load_bytes, texts};
use super::*;

const ENV_CLASS: &str = "config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n";

pub(super) fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/brought").join(name)
}

fn file(name: &str) -> String {
    std::fs::read_to_string(path(name)).unwrap()
}

fn password_of_admin(file: &str, variables: &[(&str, &str)]) -> Result<Vec<u8>, String> {
    let config = load(file, variables, &[]).map_err(|error| error.to_string())?.config;
    let plain = &config.sasl.listeners["SASL_PLAINTEXT"].mechanisms[0];
    Ok(plain.users["admin"].as_bytes().to_vec())
}

#[test]
fn number_2_a_placeholder_is_filled_in_and_never_the_password() {
    let file = file("02-placeholder.properties");
    assert_eq!(password_of_admin(&file, &[("ADMIN_PW", "hunter2")]).unwrap(), b"hunter2");
    let key = "listener.name.sasl_plaintext.plain.sasl.jaas.config=[hidden] (test.properties line 5): ";
    for (file, variables, problem) in [
        (
            file.clone(),
            &[][..],
            "no config provider resolves its placeholder ${env:ADMIN_PW}: environment variable ADMIN_PW is not set",
        ),
        (
            file.replace("config.providers=env", ""),
            &[],
            "no config provider resolves its placeholder ${env:ADMIN_PW}: add 'env' to config.providers",
        ),
        (
            file.replace(ENV_CLASS, "\n"),
            &[],
            "config.providers.env.class is not set; write config.providers.env.class=",
        ),
        (file.replace("${env:ADMIN_PW}", "${ADMIN_PW}"), &[], "user admin: a secret is still a placeholder"),
        (file.clone(), &[("ADMIN_PW", "${vault:kafka:admin}")], "user admin: a secret is still a placeholder"),
    ] {
        let error = password_of_admin(&file, variables).unwrap_err();
        assert!(error.starts_with(key) && error.contains(problem), "{error}");
    }
}

#[test]
fn a_placeholder_is_no_secret_wherever_it_comes_from() {
    let sasl = [("listeners", "SASL_PLAINTEXT://:9092")];
    let users = [("KAFKA_CLIENT_USERS", "ada"), ("KAFKA_CLIENT_PASSWORDS", "${env:ADA}"), ("ADA", "hunter2")];
    let error = load("", &users, &sasl).unwrap_err().to_string();
    assert!(
        error.starts_with("the password of ada (environment variable KAFKA_CLIENT_USERS) cannot be used"),
        "{error}"
    );
    let provider = format!("config.providers=env\n{ENV_CLASS}");
    let config = load(&provider, &users, &sasl).unwrap().config;
    assert_eq!(config.declared.users[0].password.as_bytes(), b"hunter2");
    let keys = [("delegation.token.secret.key", "${TOKEN_KEY}"), ("ssl.keystore.password", "${env:TOKEN_KEY}")];
    for (key, text) in keys {
        let error = load("", &[], &[(key, text)]).unwrap_err().to_string();
        assert!(error.starts_with(&format!("{key}=[hidden] (--set): ")), "{error}");
        let variable = format!("KAFKA_CFG_{}", key.replace('.', "_").to_uppercase());
        let error = load("", &[(&variable, text)], &[]).unwrap_err().to_string();
        assert!(error.starts_with(&format!("{key}=[hidden] (environment variable ")), "{error}");
    }
}

#[test]
fn other_keys_are_filled_in_too_and_what_nobody_reads_is_left_alone() {
    let text =
        format!("config.providers=env\n{ENV_CLASS}broker.rack=${{env:RACK}}\nconfluent.license=${{vault:a:b}}\n");
    let Loaded { config, warnings } = load(&text, &[("RACK", "west")], &[]).unwrap();
    assert_eq!(config.rack.as_deref(), Some("west"));
    assert_eq!(texts(&warnings), ["confluent.license (test.properties line 4) is not a known key"]);
    let error = load("broker.rack=${env:RACK}", &[], &[]).unwrap_err().to_string();
    assert!(
        error.starts_with("broker.rack=${env:RACK} (test.properties line 1): no config provider resolves"),
        "{error}"
    );
}

#[test]
fn number_3_who_advertises_an_address_is_reached_there() {
    let text = |listeners: &[Listener]| listeners.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
    let config = load(&file("03-advertised-only.properties"), &[], &[]).unwrap().config;
    assert_eq!(text(&config.listeners), "PLAINTEXT://:9092");
    assert_eq!(text(&config.advertised_listeners), "PLAINTEXT://kafka.example.org:9092");
    assert_eq!(config.http_listener.unwrap().endpoint.to_string(), ":8080");
    let variables = file("03-advertised-only.env");
    let variables: Vec<_> = variables.lines().filter_map(|line| line.split_once('=')).collect();
    let Loaded { config, warnings } = load("", &variables, &[]).unwrap();
    assert_eq!(text(&config.listeners), "PLAINTEXT://:29092,PLAINTEXT_HOST://:9092");
    assert_eq!(text(&config.advertised_listeners), "PLAINTEXT://broker:29092,PLAINTEXT_HOST://localhost:9092");
    assert_eq!((config.node_id, texts(&warnings)), (NodeId(1), vec![]));
}

#[test]
fn number_5_each_key_without_an_effect_is_named() {
    let file = file("05-many-keys.properties");
    let warnings = texts(&load(&file, &[], &[]).unwrap().warnings);
    let without_effect = |key: &str| !super::keys::is_honoured(key);
    let expected: Vec<_> = file.lines().filter_map(|line| line.split_once('=')).map(|(key, _)| key).collect();
    let expected: Vec<_> = expected.into_iter().filter(|key| without_effect(key)).collect();
    assert!(expected.len() > 20);
    for key in &expected {
        assert_eq!(warnings.iter().filter(|line| line.starts_with(&format!("{key} ("))).count(), 1, "{key}");
    }
    assert_eq!(warnings.len(), expected.len(), "{warnings:?}");
}

#[test]
fn keys_that_have_another_name_now_say_which() {
    let warnings = texts(&load("port=6667\nhost.name=kafka\n", &[], &[]).unwrap().warnings);
    assert!(
        warnings.iter().all(|line| line.contains("; write listeners, such as listeners=PLAINTEXT://")),
        "{warnings:?}"
    );
    assert_eq!(warnings.len(), 2);
    let error = load("delegation.token.master.key=hunter2", &[], &[]).unwrap_err().to_string();
    assert!(error.ends_with("Kafka calls this key delegation.token.secret.key now; write that"), "{error}");
    assert!(!error.contains("hunter2"), "{error}");
}

#[test]
fn number_4_users_come_from_the_login_file_of_the_jvm() {
    let server = file("04-sasl.properties");
    let options = |name: &str| format!("-Xmx1g -Djava.security.auth.login.config=/brought/{name}");
    let config = load(&server, &[("KAFKA_OPTS", &options("04-jaas.conf"))], &[]).unwrap().config;
    let plain = &config.sasl.listeners["SASL_PLAINTEXT"].mechanisms[0];
    assert_eq!(plain.users["client"].as_bytes(), b"client-secret");
    assert!(!config.describe().contains("client-secret"));
    let error = load(&server, &[("KAFKA_OPTS", &options("nothing.conf"))], &[]).unwrap_err().to_string();
    assert!(error.starts_with("cannot read /brought/nothing.conf named by KAFKA_OPTS: "), "{error}");
    let error = load(&server, &[("KAFKA_OPTS", &options("04-sasl.properties"))], &[]).unwrap_err().to_string();
    assert!(error.starts_with("cannot use /brought/04-sasl.properties named by KAFKA_OPTS: "), "{error}");
    let error = load(&server, &[], &[]).unwrap_err().to_string();
    assert!(error.contains("no user can authenticate on listener SASL_PLAINTEXT, which enables only PLAIN"), "{error}");
    // Nobody reads it where nobody logs in.
    assert!(load("", &[("KAFKA_OPTS", &options("nothing.conf"))], &[]).is_ok());
}

#[test]
fn the_login_file_that_bitnami_generates_is_replaced_by_its_variables() {
    let options = format!("-Djava.security.auth.login.config={}", login_file::GENERATED);
    let variables = [("KAFKA_OPTS", &*options), ("KAFKA_CLIENT_USERS", "ada"), ("KAFKA_CLIENT_PASSWORDS", "hunter2")];
    let sasl = [("listeners", "SASL_PLAINTEXT://:9092")];
    assert_eq!(load("", &variables, &sasl).unwrap().config.declared.users[0].name, "ada");
    assert!(load("", &variables[..1], &sasl).unwrap_err().to_string().starts_with("cannot read /opt/bitnami"));
}

#[test]
fn number_6_a_file_is_read_in_whatever_it_was_written() {
    let latin = std::fs::read(path("06-latin1-comment.properties")).unwrap();
    assert_eq!(load_bytes(&latin, &[], &[]).unwrap().config.topics.num_partitions, 3);
    let config = load(&file("06-utf8-password-server.properties"), &[], &[]).unwrap().config;
    let plain = &config.sasl.listeners["SASL_PLAINTEXT"].mechanisms[0];
    assert_eq!(plain.users["client"].as_bytes(), "contraseña".as_bytes());
    assert_eq!(plain.users_as_java["client"].as_bytes(), "contraseÃ±a".as_bytes());
    let latin = file("06-utf8-password-server.properties").replace('ñ', "\\u00f1");
    assert!(
        load(&latin, &[], &[]).unwrap().config.sasl.listeners["SASL_PLAINTEXT"].mechanisms[0].users_as_java.is_empty()
    );
}

#[test]
fn number_8_any_text_is_a_cluster_id() {
    let id = file("08-cluster-id.env");
    let id = id.trim().split_once('=').unwrap();
    assert_eq!(load("", &[id], &[]).unwrap().config.cluster_id.as_deref(), Some("my-cluster"));
}

#[test]
fn number_10_lines_may_end_with_a_carriage_return() {
    let config = load(&file("10-cr.properties"), &[], &[]).unwrap().config;
    assert_eq!(config.topics.num_partitions, 3);
    assert_eq!(config.static_config()["log.retention.hours"], "48");
}

#[test]
fn number_11_a_broker_without_a_controller_is_told_what_it_would_need() {
    let config = load(&file("11-broker.properties"), &[], &[]).unwrap().config;
    let error = config.refuse_missing().unwrap_err().to_string();
    assert!(error.starts_with("process.roles=broker (test.properties line 1): there is no controller"), "{error}");
}

#[test]
fn number_7_the_apache_images_stores_are_where_it_has_them() {
    let variables = file("07-apache-image-tls.env");
    let variables = variables.lines().filter_map(|line| line.split_once('='));
    let variables = variables.map(|(name, text)| (name.to_owned(), Some(text.to_owned())));
    let secret = |path: &Path| match path.to_str() {
        Some("/etc/kafka/secrets/keystore_creds") => Ok("of-store\n".to_owned()),
        Some("/etc/kafka/secrets/key_creds") => Ok("of-key\n".to_owned()),
        _ => Err(std::io::ErrorKind::NotFound.into()),
    };
    let environment = environment::read(variables, secret).unwrap();
    let machine = Machine {
        host_name: "box".to_owned(),
        memory_bytes: 1 << 30,
        bitnami_volume: false,
        is_image: false,
        volumes: Default::default(),
    };
    let outside = declared::Outside { variable: &|_| None, read_file: &|_| Err(std::io::ErrorKind::NotFound.into()) };
    let loaded = ServerConfig::from_sources(&Arguments::default(), None, environment, &machine, &outside).unwrap();
    let [tls] = loaded.config.tls.as_slice() else { panic!("one listener speaks TLS") };
    assert_eq!(tls.key_store.content, StoreContent::File(PathBuf::from("/etc/kafka/secrets/broker.jks")));
    assert_eq!(tls.key_store.password, Some(Secret::new("of-store")));
    assert_eq!((&tls.key_password, tls.client_auth), (&Some(Secret::new("of-key")), ClientAuth::None));
    assert_eq!(loaded.warnings, []);
}
