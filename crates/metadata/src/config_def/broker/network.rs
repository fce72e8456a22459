//! Broker keys of listeners, requests, quotas and metrics.

use super::super::key::{Check, ConfigKey, ConfigType, int, list, long, string, unset};

pub(super) static KEYS: &[ConfigKey] = &[
    unset("advertised.listeners", ConfigType::List)
        .check(Check::NonEmpty)
        .high()
        .honoured()
        .doc("The addresses that clients are told to connect to, if they differ from `listeners`.")
        .note(
            "`listeners` by default; for a listener on every interface the host name, in full where `/etc/hosts` has \
             it, as in a pod.",
        ),
    int("alter.log.dirs.replication.quota.window.num", "11")
        .from(1)
        .low()
        .doc("How many samples the quota for moves between log directories keeps."),
    int("alter.log.dirs.replication.quota.window.size.seconds", "1")
        .from(1)
        .low()
        .doc("How long one sample of the quota for moves between log directories is."),
    int("background.threads", "10").from(1).cluster_wide().high().doc("How many threads run background tasks."),
    unset("client.quota.callback.class", ConfigType::Class)
        .low()
        .doc("A class that decides which quota a client has.")
        .refused(
            "Java classes cannot be loaded, so clients would have no limit; remove the key, and set quotas with \
             kafka-configs.sh (docs/security.md)",
        ),
    list("config.providers", "")
        .cluster_wide()
        .low()
        .honoured()
        .doc("Names of config providers that resolve placeholders in the configuration.")
        .note("With `config.providers.NAME.class` and `config.providers.NAME.param.*`, see above."),
    long("connections.max.idle.ms", "600000").honoured().doc("How long a connection may be idle before it is closed."),
    int("delete.records.purgatory.purge.interval.requests", "1")
        .doc("The purge interval of the DeleteRecords purgatory, in requests."),
    int("fetch.max.bytes", "57671680").from(1_024).honoured().doc("How many bytes one fetch may return at most."),
    int("fetch.purgatory.purge.interval.requests", "1000")
        .doc("The purge interval of the fetch purgatory, in requests."),
    unset("inter.broker.listener.name", ConfigType::String)
        .honoured()
        .doc("The listener for traffic between brokers.")
        .note("`PLAINTEXT` by default, or the first listener."),
    int("kafka.metrics.polling.interval.secs", "10")
        .from(1)
        .low()
        .doc("The polling interval of legacy metrics reporters."),
    list("kafka.metrics.reporters", "").low().doc("Legacy metrics reporters."),
    string(
        "listener.security.protocol.map",
        "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT",
    )
    .per_broker()
    .low()
    .honoured()
    .doc("Which security protocol each listener has, as NAME:PROTOCOL.")
    .note("Without a map, CONTROLLER needs no entry and uses PLAINTEXT."),
    list("listeners", "PLAINTEXT://:9092")
        .check(Check::NonEmpty)
        .per_broker()
        .high()
        .honoured()
        .doc("The addresses that the server listens on, as NAME://host:port.")
        .note(
            "Kafka's default is `PLAINTEXT://:9092`. `localhost` is 127.0.0.1 and \
             ::1, and an empty host is every interface. If only `advertised.listeners` is set, the server listens on \
             every interface. The only voter needs no controller listener.",
        ),
    int("max.connection.creation.rate", "2147483647")
        .from(0)
        .cluster_wide()
        .live()
        .doc("How many connections per second the broker accepts, apart from a separate inter-broker listener.")
        .note(
            "Measured like client quotas; can be set for one listener. Further connections are closed at once; Kafka \
             lets them wait. 0 is refused, because no client could connect.",
        ),
    int("max.connections", "2147483647")
        .from(0)
        .cluster_wide()
        .live()
        .doc("How many connections the broker holds, apart from a separate inter-broker listener.")
        .note(
            "Can be set for one listener: `listener.name.NAME.max.connections`. When there are more, the oldest \
             connection that has neither authenticated nor sent a request is closed, or else the newest. Kafka lets \
             the newest wait. 0 is refused, because no client could connect. If it is not set, the limit is one \
             connection for each 64 KiB of the container's or machine's memory.",
        ),
    int("max.connections.per.ip", "2147483647")
        .from(0)
        .cluster_wide()
        .live()
        .doc("How many connections one address may hold."),
    string("max.connections.per.ip.overrides", "")
        .cluster_wide()
        .live()
        .doc("Other limits for named addresses, as host:count.")
        .note("Addresses and `localhost`: other names are not looked up. 0 is refused."),
    int("max.incremental.fetch.session.cache.slots", "1000")
        .from(0)
        .honoured()
        .doc("How many fetch sessions the broker keeps."),
    int("max.request.partition.size.limit", "2000")
        .from(1)
        .doc("How many partitions one DescribeTopicPartitions response holds."),
    list("metric.reporters", "org.apache.kafka.common.metrics.JmxReporter")
        .cluster_wide()
        .low()
        .doc("Classes that report metrics; metrics here are served over HTTP."),
    int("metrics.num.samples", "2").from(1).low().doc("How many samples a metric keeps."),
    string("metrics.recording.level", "INFO").low().doc("How much detail metrics record."),
    long("metrics.sample.window.ms", "30000").from(1).low().doc("How long one sample of a metric is."),
    int("num.io.threads", "8").from(1).cluster_wide().high().doc("How many threads handle requests."),
    int("num.network.threads", "3").from(1).cluster_wide().high().doc("How many threads serve connections."),
    int("producer.purgatory.purge.interval.requests", "1000")
        .doc("The purge interval of the produce purgatory, in requests."),
    long("queued.max.request.bytes", "-1")
        .honoured()
        .doc("How many bytes of requests may wait before no more is read; -1 is the broker's own limit.")
        .note("This broker's limit is `hanzo.memory.bytes`."),
    int("queued.max.requests", "500").from(1).high().doc("How many requests may wait before no more is read."),
    int("quota.window.num", "11")
        .from(1)
        .low()
        .honoured()
        .doc("How many samples client quotas keep.")
        .note("See docs/security.md."),
    int("quota.window.size.seconds", "1").from(1).low().honoured().doc("How long one sample of a client quota is."),
    int("request.timeout.ms", "30000").high().doc("How long the broker as a client waits for a response."),
    long("socket.connection.setup.timeout.max.ms", "30000")
        .doc("The longest that the broker as a client waits for a connection."),
    long("socket.connection.setup.timeout.ms", "10000")
        .doc("How long the broker as a client first waits for a connection."),
    int("socket.listen.backlog.size", "50").from(1).honoured().doc("How many connections may wait to be accepted."),
    int("socket.receive.buffer.bytes", "102400")
        .high()
        .doc("The receive buffer of a connection; -1 is the system's default."),
    int("socket.request.max.bytes", "104857600").from(1).high().honoured().doc("The largest request that is read."),
    int("socket.send.buffer.bytes", "102400")
        .high()
        .doc("The send buffer of a connection; -1 is the system's default."),
    int("telemetry.max.bytes", "1048576")
        .from(1)
        .low()
        .honoured()
        .doc("How many bytes of metrics a client may push at a time, before and after decompression."),
];
