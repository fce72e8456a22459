//! The whole way from sources to a configuration or its one line of refusal.

use std::path::PathBuf;

use super::declared::Outside;
use super::environment::{self, Environment};
use super::*;

fn machine() -> Machine {
    let host_name = "box".to_owned();
    Machine { host_name, memory_bytes: 8 << 30, bitnami_volume: true, is_image: false, volumes: Default::default() }
}

fn environment(variables: &[(&str, &str)]) -> Environment {
    let variables = variables.iter().map(|(name, text)| ((*name).to_owned(), Some((*text).to_owned())));
    environment::read(variables, |_| Err(std::io::ErrorKind::NotFound.into())).unwrap()
}

pub(super) fn load(file: &str, variables: &[(&str, &str)], set: &[(&str, &str)]) -> Result<Loaded, ConfigError> {
    load_bytes(file.as_bytes(), variables, set)
}

pub(super) fn load_bytes(file: &[u8], variables: &[(&str, &str)], set: &[(&str, &str)]) -> Result<Loaded, ConfigError> {
    let arguments = Arguments {
        config_file: Some(PathBuf::from("test.properties")),
        set: set.iter().map(|(key, text)| ((*key).to_owned(), (*text).to_owned())).collect(),
        ..Arguments::default()
    };
    let outside = Outside {
        variable: &|name| variables.iter().find(|(other, _)| *other == name).map(|(_, text)| (*text).to_owned()),
        read_file: &|path| match path.strip_prefix("/brought") {
            Ok(name) => declared::read_file(&brought::path(name.to_str().unwrap())),
            Err(_) => Err(std::io::ErrorKind::NotFound.into()),
        },
    };
    ServerConfig::from_sources(&arguments, Some(file), environment(variables), &machine(), &outside)
}

fn set(set: &[(&str, &str)]) -> ServerConfig {
    load("", &[], set).unwrap().config
}

fn refused(set: &[(&str, &str)]) -> String {
    load("", &[], set).unwrap_err().to_string()
}

pub(super) fn texts<T: ToString>(items: &[T]) -> Vec<String> {
    items.iter().map(ToString::to_string).collect()
}

#[test]
fn nothing_at_all_is_a_cluster_of_one_on_loopback() {
    let config = set(&[]);
    assert_eq!(texts(&config.listeners), ["PLAINTEXT://localhost:9092"]);
    assert_eq!(texts(&config.advertised_listeners), ["PLAINTEXT://localhost:9092"]);
    assert_eq!(texts(&config.controller_listeners), ["CONTROLLER://localhost:9094"]);
    assert_eq!(texts(&config.quorum_voters), ["1@localhost:9094"]);
    assert_eq!(config.log_dirs, [PathBuf::from("./data")]);
    assert_eq!(config.offsets.replication_factor, 3);
    assert_eq!(config.flush_policy, FlushPolicy::Auto);
    assert_eq!(config.memory_bytes, 2 << 30);
    assert_eq!(config.cluster.replicas_max, 174_762);
    assert_eq!(config.cluster.metadata_bytes_max, 512 << 20);
    assert!(config.is_sole_voter() && config.topics.auto_create);
    let http = config.http_listener.unwrap();
    assert_eq!((http.endpoint.to_string().as_str(), http.explicit), ("localhost:8080", false));
}

#[test]
fn later_sources_win_and_are_remembered() {
    let file = "num.partitions=2\nbroker.rack=a\ngroup.max.size=5\n";
    let variables = [("KAFKA_CFG_NUM_PARTITIONS", "3"), ("KAFKA_NUM_PARTITIONS", "9"), ("KAFKA_BROKER_RACK", "b")];
    let config = load(file, &variables, &[("num.partitions", "4")]).unwrap().config;
    assert_eq!(config.topics.num_partitions, 4);
    assert_eq!(config.source_of("num.partitions"), Source::Flag("--set"));
    assert_eq!(config.rack.as_deref(), Some("b"));
    assert_eq!(config.groups.size_max, 5);
    assert_eq!(config.source_of("group.max.size").to_string(), "test.properties line 3");
    let config = load(file, &variables, &[]).unwrap().config;
    assert_eq!(config.source_of("num.partitions"), Source::Environment("KAFKA_CFG_NUM_PARTITIONS".to_owned()));
}

#[test]
fn a_bitnami_stateful_set_starts_unchanged() {
    let variables = [
        ("KAFKA_CFG_NODE_ID", "1"),
        ("KAFKA_CFG_PROCESS_ROLES", "controller,broker"),
        ("KAFKA_CFG_CONTROLLER_QUORUM_VOTERS", "0@kafka-0.kafka:9094,1@kafka-1.kafka:9094"),
        ("KAFKA_CFG_LISTENERS", "PLAINTEXT://:9092,QUORUM://:9094"),
        ("KAFKA_CFG_ADVERTISED_LISTENERS", "PLAINTEXT://kafka-1.kafka:9092"),
        ("KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP", "QUORUM:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL"),
        ("KAFKA_KRAFT_CLUSTER_ID", "5L6g3nShT-eMCtK--X86sw"),
        ("KAFKA_HEAP_OPTS", "-Xmx1g"),
        ("KAFKA_PORT", "tcp://10.0.0.1:9092"),
    ];
    let Loaded { config, warnings } = load("", &variables, &[]).unwrap();
    assert_eq!(warnings, []);
    assert_eq!(config.node_id, NodeId(1));
    assert_eq!(texts(&config.listeners), ["PLAINTEXT://:9092"]);
    assert_eq!(texts(&config.controller_listeners), ["QUORUM://:9094"]);
    assert_eq!(config.controller_listener_names, ["QUORUM"]);
    assert_eq!(config.cluster_id.as_deref(), Some("5L6g3nShT-eMCtK--X86sw"));
    assert_eq!(config.log_dirs, [PathBuf::from("/bitnami/kafka/data")]);
    assert_eq!(config.offsets.replication_factor, 3);
    assert_eq!(config.http_listener.unwrap().endpoint.to_string(), ":8080");
}

#[test]
fn a_sole_voter_binds_only_what_it_is_told() {
    let config = set(&[("listeners", "PLAINTEXT://127.0.0.1:17600")]);
    assert_eq!(texts(&config.listeners), ["PLAINTEXT://127.0.0.1:17600"]);
    assert!(config.controller_listeners.is_empty());
    assert_eq!(config.http_listener.unwrap().endpoint.to_string(), "127.0.0.1:8080");
    let config = set(&[
        ("controller.quorum.voters", "7@localhost:9094"),
        ("listeners", "A://:1,B://:9094"),
        ("listener.security.protocol.map", "A:PLAINTEXT,B:PLAINTEXT"),
    ]);
    assert_eq!(config.node_id, NodeId(7));
    assert_eq!(config.inter_broker_listener_name, "A");
    assert_eq!(texts(&config.controller_listeners), ["B://:9094"]);
}

#[test]
fn a_listener_on_every_interface_advertises_the_host_name() {
    let config = set(&[("listeners", "PLAINTEXT://0.0.0.0:9092")]);
    assert_eq!(texts(&config.advertised_listeners), ["PLAINTEXT://box:9092"]);
}

#[test]
fn what_asks_for_security_is_refused() {
    for entries in [
        &[("ssl.engine.factory.class", "com.example.Engine")][..],
        &[("listeners", "SSL://:9093"), ("listener.name.ssl.ssl.provider", "BC")],
        &[("sasl.server.callback.handler.class", "x.Y")],
    ] {
        let error = load("", &[], entries).unwrap_err();
        assert!(matches!(error, ConfigError::Security { .. }), "{error}");
    }
    let error = refused(&[("security.inter.broker.protocol", "SASL_SSL")]);
    assert!(error.ends_with("no client listener uses this protocol"), "{error}");
    let user = [("KAFKA_CLIENT_USERS", "ada"), ("KAFKA_CLIENT_PASSWORDS", "hunter2")];
    let error = load("", &user, &[]).unwrap_err().to_string();
    assert!(error.contains("KAFKA_CLIENT_USERS") && !error.contains("hunter2"), "{error}");
    // Kafka's own defaults ask for nothing, and a map may list protocols that no listener uses.
    set(&[
        ("sasl.mechanism.inter.broker.protocol", "GSSAPI"),
        ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT"),
    ]);
}

const TLS: &[(&str, &str)] = &[
    ("listeners", "PLAINTEXT://:9092,SSL://:9093,INNER://:9095,CONTROLLER://:9094"),
    ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,SSL:SSL,INNER:SSL,CONTROLLER:SSL"),
    ("ssl.keystore.type", "PEM"),
    ("ssl.keystore.location", "/tls/broker.pem"),
    ("ssl.truststore.type", "PEM"),
    ("ssl.truststore.location", "/tls/ca.pem"),
    ("ssl.client.auth", "requested"),
    ("listener.name.inner.ssl.client.auth", "required"),
    ("listener.name.inner.ssl.keystore.type", "PKCS12"),
    ("listener.name.inner.ssl.keystore.location", "/tls/inner.p12"),
    ("listener.name.inner.ssl.keystore.password", "hunter2"),
];

#[test]
fn a_listeners_own_keys_go_before_those_of_all() {
    let config = set(TLS);
    let names: Vec<_> = config.tls.iter().map(|tls| tls.listener.as_str()).collect();
    assert_eq!(names, ["SSL", "INNER", "CONTROLLER"]);
    let [ssl, inner, _] = config.tls.as_slice() else { panic!("three speak TLS") };
    assert_eq!((ssl.client_auth, inner.client_auth), (ClientAuth::Requested, ClientAuth::Required));
    assert_eq!(ssl.key_store.content, StoreContent::File(PathBuf::from("/tls/broker.pem")));
    assert_eq!(inner.key_store.content, StoreContent::File(PathBuf::from("/tls/inner.p12")));
    assert_eq!(inner.key_store.named_by, "listener.name.inner.ssl.keystore.location");
    assert_eq!((ssl.tls_1_2, ssl.tls_1_3, ssl.cipher_suites.len()), (false, true, 0));
    assert!(!format!("{config:?}").contains("hunter2"));
    let described = config.describe();
    assert!(described.contains("listener.name.inner.ssl.keystore.password=[hidden]"), "{described}");
    assert!(described.contains("ssl.enabled.protocols=TLSv1.3") && !described.contains("hunter2"), "{described}");
    assert!(set(&[]).describe().contains("\nssl.enabled.protocols=TLSv1.3\n"), "the default without a TLS listener");
}

/// `ssl.client.auth` of each listener, and what is said at the start.
fn client_certificates(variables: &[(&str, &str)], set: &[(&str, &str)]) -> (Vec<ClientAuth>, Vec<String>) {
    let listeners = [
        ("listeners", "OUTER://:9092,INNER://:9093,SASL://:9095"),
        ("listener.security.protocol.map", "OUTER:SSL,INNER:SSL,SASL:SASL_SSL"),
        ("sasl.enabled.mechanisms", "SCRAM-SHA-512"),
    ];
    let Loaded { config, warnings } = load("", variables, &[&listeners, set].concat()).unwrap();
    (config.tls.iter().map(|tls| tls.client_auth).collect(), texts(&warnings))
}

#[test]
fn the_bitnami_images_tls_asks_for_certificates_unless_it_is_told_not_to() {
    const PASSWORD: (&str, &str) = ("KAFKA_CERTIFICATE_PASSWORD", "hunter2");
    use ClientAuth::{None, Required};
    let (asked, said) = client_certificates(&[PASSWORD], &[]);
    assert_eq!(asked, [Required, Required, None]);
    assert!(said[0].starts_with("clients of OUTER, INNER must present a certificate: the Bitnami image"), "{said:?}");
    assert_eq!(said.len(), 1);
    // The image's own key store, named by Kafka's key, is the same environment.
    let location = ("KAFKA_CFG_SSL_KEYSTORE_LOCATION", "/opt/bitnami/kafka/config/certs/kafka.keystore.jks");
    assert_eq!(client_certificates(&[location], &[]).0, [Required, Required, None]);
    for (variables, set, expected) in [
        (&[PASSWORD, ("KAFKA_TLS_CLIENT_AUTH", "none")][..], &[][..], [None, None, None]),
        (&[PASSWORD, ("KAFKA_TLS_CLIENT_AUTH", "required")], &[], [Required, Required, None]),
        (
            &[PASSWORD, ("KAFKA_TLS_CLIENT_AUTH", "none"), ("KAFKA_TLS_INNER_CLIENT_AUTH", "required")],
            &[],
            [None, Required, None],
        ),
        (&[PASSWORD], &[("ssl.client.auth", "none")], [None, None, None]),
    ] {
        assert_eq!(client_certificates(variables, set), (expected.to_vec(), vec![]), "{variables:?} {set:?}");
    }
    // The image ignores this variable; here it counts, and that is said.
    let (asked, said) = client_certificates(&[PASSWORD, ("KAFKA_CFG_SSL_CLIENT_AUTH", "none")], &[]);
    assert_eq!(asked, [None, None, None]);
    assert!(said[0].starts_with("KAFKA_CFG_SSL_CLIENT_AUTH admits clients of OUTER, INNER without"), "{said:?}");
}

#[test]
fn tls_1_2_is_spoken_where_it_is_named() {
    for (entries, expected) in [
        (&[("ssl.enabled.protocols", "TLSv1.2,TLSv1.3")][..], (true, true)),
        (&[("ssl.enabled.protocols", "TLSv1.2")], (true, false)),
        (&[("ssl.protocol", "TLSv1.2")], (true, false)),
        (&[("ssl.protocol", "TLS")], (false, true)),
    ] {
        let tls = &set(&[TLS, entries].concat()).tls[0];
        assert_eq!((tls.tls_1_2, tls.tls_1_3), expected, "{entries:?}");
    }
}

#[test]
fn what_tls_cannot_do_is_refused_in_one_line() {
    for (entry, part) in [
        (("ssl.enabled.protocols", "TLSv1.1"), "TLSv1.1 is not supported"),
        (("ssl.protocol", "SSLv3"), "give TLSv1.3 or TLSv1.2"),
        (("ssl.cipher.suites", "TLS_RSA_WITH_AES_128_CBC_SHA"), "is not among the supported cipher suites"),
        (("ssl.cipher.suites", "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"), "none of these is a suite of TLSv1.3"),
        (("ssl.keystore.type", "BCFKS"), "give PEM, PKCS12 or JKS"),
        (("ssl.principal.mapping.rules", "RULE:x"), "is neither DEFAULT nor RULE"),
        (("ssl.endpoint.identification.algorithm", "ldaps"), "give https or nothing"),
        (("listener.name.outer.ssl.client.auth", "none"), "there is no listener of this name"),
    ] {
        let error = refused(&[TLS, &[entry]].concat());
        assert!(error.starts_with(entry.0) && error.contains(part) && error.lines().count() == 1, "{error}");
    }
    assert!(refused(&[TLS, &[("ssl.keystore.key", "x")]].concat()).contains("give the file or those, not both"));
    let error = refused(&[TLS, &[("ssl.truststore.location", "")]].concat());
    assert!(error.starts_with("ssl.client.auth=requested (--set): there is no truststore"), "{error}");
    let error = refused(&[("listeners", "SSL://:9093")]);
    assert!(error.starts_with("ssl.keystore.location is not set: listener SSL uses SSL"), "{error}");
}

#[test]
fn an_authorizer_is_kafkas_standard_one_or_none() {
    const CLASS: &str = "authorizer.class.name";
    const STANDARD: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    assert_eq!(set(&[]).authorizer, None);
    assert_eq!(set(&[(CLASS, ""), ("allow.everyone.if.no.acl.found", "true"), ("super.users", "")]).authorizer, None);
    let users = ("super.users", "User:admin; User:CN=a,O=b ;;Team:x");
    let authorizer = set(&[(CLASS, STANDARD), users]).authorizer.unwrap();
    let mut super_users: Vec<String> = authorizer.super_users.iter().map(ToString::to_string).collect();
    super_users.sort();
    assert_eq!(super_users, ["Team:x", "User:CN=a,O=b", "User:admin"]);
    assert!(!authorizer.allow_everyone_if_no_acl_found);
    let open = set(&[(CLASS, STANDARD), ("allow.everyone.if.no.acl.found", "true")]).authorizer.unwrap();
    assert!(open.allow_everyone_if_no_acl_found);
    for (entries, part) in [
        (&[(CLASS, "kafka.security.authorizer.AclAuthorizer")][..], STANDARD),
        (&[(CLASS, "com.example.Authorizer")], "Java classes cannot be loaded"),
        (&[(CLASS, STANDARD), ("super.users", "admin")], "'admin' is not Type:name"),
        (&[("super.users", "User:admin")], "all requests are allowed without authorizer.class.name"),
        (&[("allow.everyone.if.no.acl.found", "false")], "all requests are allowed without authorizer.class.name"),
    ] {
        let error = refused(entries);
        assert!(error.contains(part), "{error}");
    }
}

#[test]
fn a_value_out_of_range_names_the_key_the_source_and_the_range() {
    assert_eq!(refused(&[("num.partitions", "0")]), "num.partitions=0 (--set): it must be from 1 to 2147483647");
    assert_eq!(
        refused(&[("auto.create.topics.enable", "yes")]),
        "auto.create.topics.enable=yes (--set): it must be true or false"
    );
    assert_eq!(
        refused(&[("hanzo.flush.policy", "now\u{1b}")]),
        "hanzo.flush.policy=now\\u{1b} (--set): it must be one of auto, always, never"
    );
    assert!(refused(&[("hanzo.log.level", "loud=very=much")]).contains("give off, error"));
}

#[test]
fn contradictions_between_keys_are_refused() {
    for (entries, part) in [
        (&[("listeners", "CONTROLLER://:9094")][..], "there is no listener for clients"),
        (&[("listeners", "A://:1,B://:1"), ("listener.security.protocol.map", "A:PLAINTEXT,B:PLAINTEXT")], "same port"),
        (&[("listeners", "CLIENT://:9092")], "add CLIENT:PLAINTEXT to listener.security.protocol.map"),
        (&[("advertised.listeners", "PLAINTEXT://0.0.0.0:9092")], "clients cannot connect to 0.0.0.0"),
        (&[("advertised.listeners", "OTHER://h:9092")], "there is no listener OTHER"),
        (&[("controller.quorum.voters", "1@a:1,2@b:1")], "node.id is not set"),
        (&[("controller.quorum.voters", "1@a:1,2@b:1"), ("node.id", "3")], "add 3@host:9094"),
        (&[("process.roles", "broker")], "add controller"),
        (&[("node.id", "1"), ("broker.id", "2")], "node.id says 1"),
        (&[("log.dirs", "a,b,a")], "listed twice"),
        (&[("group.min.session.timeout.ms", "1800001")], "above group.max.session.timeout.ms"),
        (&[("hanzo.cluster.id", "two\nlines")], "it must be one line of text"),
        (&[("hanzo.http.listener", "8080")], "has no port"),
    ] {
        let entries: Vec<_> = if part == "add controller" {
            vec![entries[0], ("controller.quorum.voters", "1@a:1"), ("node.id", "1")]
        } else {
            entries.to_vec()
        };
        let error = refused(&entries);
        assert!(error.contains(part), "{error}");
    }
}

#[test]
fn an_empty_http_listener_is_off() {
    assert_eq!(set(&[("hanzo.http.listener", "")]).http_listener, None);
    assert!(set(&[("hanzo.http.listener", "localhost:17601")]).http_listener.unwrap().explicit);
}

#[test]
fn kafka_variables_for_clients_are_not_taken_for_keys() {
    let loaded =
        load("", &[("KAFKA_ENABLED", "true"), ("KAFKA_BROKERS", "kafka:9092"), ("KAFKA_TOPIC", "t")], &[]).unwrap();
    assert_eq!(loaded.warnings, []);
    assert_eq!(loaded.config, set_from_file(""));
}

fn set_from_file(file: &str) -> ServerConfig {
    load(file, &[], &[]).unwrap().config
}

#[test]
fn the_description_is_a_properties_file_that_says_the_same() {
    let config = set_from_file("listeners=PLAINTEXT://:1\nbroker.rack=a\\\\b\\u00e9\\u0007c\n");
    let again = set_from_file(&config.describe());
    let values = |config: &ServerConfig| -> Vec<(String, String)> {
        config.static_config().into_iter().filter(|(_, text)| !text.is_empty()).collect()
    };
    for entry in values(&config) {
        assert!(values(&again).contains(&entry), "{entry:?}");
    }
    assert_eq!(again.rack.as_deref(), Some("a\\bé\u{7}c"));
}

#[test]
fn the_network_threads_of_a_listener_are_no_security_setting() {
    let warnings = texts(&load("listener.name.plaintext.num.network.threads=3\n", &[], &[]).unwrap().warnings);
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    assert!(warnings[0].contains("is a Kafka key that has no effect"));
}

#[test]
fn the_retention_check_runs_as_often_as_producers_are_to_expire() {
    let seconds = |text: &str| load(text, &[], &[]).unwrap().config.log.retention_check_interval.as_secs();
    assert_eq!(seconds("producer.id.expiration.check.interval.ms=2000\n"), 2);
    assert_eq!(seconds("producer.id.expiration.check.interval.ms=900000\n"), 300);
    assert_eq!(seconds("log.retention.check.interval.ms=3600000\n"), 3600);
}

#[test]
fn keys_of_other_times_and_typing_errors_are_warnings() {
    let loaded = load("zookeeper.connect=zk:2181\nnum.partition=3\nnum.network.threads=3\n", &[], &[]).unwrap();
    let warnings = texts(&loaded.warnings);
    assert_eq!(warnings.len(), 3, "{warnings:?}");
    assert!(warnings[0].starts_with("num.network.threads (test.properties line 3) is a Kafka key that has no effect"));
    assert!(
        warnings[1].contains("num.partition (test.properties line 2) is not a known key; did you mean num.partitions?")
    );
    assert!(warnings[2].contains("ZooKeeper mode"));
}

#[test]
fn the_sample_file_loads_without_a_word() {
    let sample = include_str!("../../../config/server.properties");
    let Loaded { config, warnings } = load(sample, &[], &[]).unwrap();
    assert_eq!(warnings, []);
    assert!(config.is_sole_voter());
    // What the sample repeats are the defaults, but for where it listens.
    let differs = |key: &&String| {
        let default = stream_metadata::config_def::broker_key(key).and_then(|row| row.default);
        default.is_some_and(|default| config.static_config()[*key] != default)
    };
    let differing: Vec<_> = config.static_config().into_keys().filter(|key| differs(&key)).collect();
    let expected = ["controller.quorum.voters", "listeners"];
    assert_eq!(differing, expected);
}

#[test]
fn what_clusters_of_several_nodes_lack_is_refused() {
    let of_two = [("controller.quorum.voters", "1@a:9094,2@b:9094"), ("node.id", "1")];
    let with_trail = [of_two[0], of_two[1], ("hanzo.audit.topic", "audit")];
    for (entries, key) in [
        (&[("process.roles", "broker"), ("node.id", "2")][..], "process.roles"),
        (&[("controller.quorum.bootstrap.servers", "a:9094,b:9094")], "controller.quorum.bootstrap.servers"),
    ] {
        let error = set(entries).refuse_missing().unwrap_err().to_string();
        assert!(error.starts_with(key), "{error}");
    }
    for roles in [
        &[("process.roles", "broker"), ("controller.quorum.voters", "1@a:9094"), ("node.id", "2")][..],
        &[
            ("process.roles", "controller"),
            ("controller.quorum.voters", "1@a:9094"),
            ("listeners", "CONTROLLER://:9094"),
        ],
    ] {
        assert!(set(roles).refuse_missing().is_ok());
    }
    assert!(set(&[]).refuse_missing().is_ok());
    assert!(set(&of_two).refuse_missing().is_ok());
    assert!(set(&with_trail).refuse_missing().is_ok());
}

#[test]
fn a_store_inside_a_data_directory_is_refused() {
    let dirs = ("log.dirs", "/a,/mnt/other/../data/");
    for url in ["file:///mnt/data", "file:///mnt/data/store"] {
        let error = refused(&[dirs, ("hanzo.store.url", url)]);
        let expected = format!("hanzo.store.url={url} (--set): it is inside the data directory /mnt/data (log.dirs)");
        assert!(error.starts_with(&expected), "{error}");
    }
    let beside = ("hanzo.store.url", "file:///mnt/data-store");
    assert!(set(&[dirs, beside]).store.is_some());
    let error = refused(&[dirs, beside, ("hanzo.archive.url", "file:///a/archive")]);
    assert!(error.starts_with("hanzo.archive.url=file:///a/archive (--set): it is inside"), "{error}");
    assert!(refused(&[("log.dirs", "/mnt/data-store/backup"), beside]).contains("is among its objects"));
    let below_default = format!("file://{}/data/store", std::env::current_dir().unwrap().display());
    assert!(refused(&[("hanzo.store.url", &below_default)]).contains("inside the data directory"));
}

#[test]
fn a_store_turns_the_continuous_backup_on_unless_it_is_declined() {
    const KEY: &str = "hanzo.backup.continuous";
    let store = ("hanzo.store.url", "file:///mnt/store");
    let no_interval = ("hanzo.backup.interval.ms", "0");
    let cases = [
        (vec![], false),
        (vec![store], true),
        (vec![store, (KEY, "false")], false),
        (vec![store, no_interval], false),
        (vec![store, no_interval, (KEY, "true")], false),
    ];

    for (given, is_on) in cases {
        let config = set(&given);
        assert_eq!(config.backup_tail_interval.is_some(), is_on, "{given:?}");
        assert_eq!(config.backup_interval.is_some(), is_on, "{given:?}");
        assert!(check::describe(&config).contains(&format!("\n{KEY}={is_on}\n")), "{given:?}");
        assert_eq!(config.static_config().get(KEY).is_some_and(|text| text == "true"), is_on, "{given:?}");
    }

    assert_eq!(set(&[store]).source_of(KEY), Source::Inferred("hanzo.store.url"));
    assert!(refused(&[(KEY, "true")]).contains("hanzo.store.url"));
}

#[test]
fn capture_and_rest_need_ports_of_their_own() {
    let with = |capture, rest| {
        [("hanzo.capture.tokens", "a:1"), ("hanzo.capture.listener", capture), ("hanzo.rest.listener", rest)]
    };
    for rest in ["localhost:3000", "127.0.0.1:3000", ":3000"] {
        let expected = format!(
            "hanzo.rest.listener={rest} (--set): hanzo.capture.listener also uses port 3000; give each its own"
        );
        assert_eq!(refused(&with("localhost:3000", rest)), expected);
    }
    assert!(refused(&with(":9092", ":8082")).contains("listeners also uses port 9092"));
    for (capture, rest) in [(":3000", ":8082"), ("127.0.0.1:3000", "127.0.0.2:3000"), ("localhost:0", "localhost:0")] {
        assert!(set(&with(capture, rest)).rest_listener.is_some());
    }
}

#[test]
fn capture_without_static_tokens_is_a_warning() {
    let listener = ("hanzo.capture.listener", "localhost:3000");
    let warnings = |set: &[(&str, &str)]| load("", &[], set).unwrap().warnings;
    assert_eq!(warnings(&[listener]), [Warning::NoCaptureTokens]);
    assert_eq!(warnings(&[listener, ("hanzo.capture.tokens", " ")]), [Warning::NoCaptureTokens]);
    assert_eq!(warnings(&[listener, ("hanzo.capture.tokens", "a:1")]), []);
}
