//! Our own keys; docs/configuration.md tells them at length.

use super::super::key::{ConfigKey, ConfigType, boolean, list, long, string, unset};

pub(super) static KEYS: &[ConfigKey] = &[
    boolean("hanzo.allow.unsecured", "false")
        .honoured()
        .doc("Whether a cluster with ACLs or SCRAM users may start without an authorizer or logins.")
        .note("Without it such a start is refused, except for users created ahead of a move to SASL (docs/security.md)."),
    unset("hanzo.audit.topic", ConfigType::String)
        .honoured()
        .doc("The topic of the audit trail: failed authentications, denials, administrative changes; beside the log.")
        .note("Created if it is missing, and no client may write to it (docs/security.md)."),
    string("hanzo.catalog.enforce", "off")
        .one_of(&["off", "names", "registered"])
        .honoured()
        .doc("Whether new topics and groups need good names, or topics have to be in the catalog.")
        .note(
            "`names`: as `naming` of the catalog says; without it snake_case or dotted names, no prod_ or stg_ in front, and \
             groups in kebab-case. `registered`: only topics that the catalog declares, beside `naming.except` (docs/catalog.md).",
        ),
    unset("hanzo.catalog.file", ConfigType::String)
        .honoured()
        .doc("The YAML file of topics as code, of which the server reads credentials, groups and dead letters.")
        .note("docs/catalog.md says what is in it."),
    unset("hanzo.cluster.id", ConfigType::String)
        .honoured()
        .doc("The cluster's id for a data directory that has none yet.")
        .note("Any text; by default 22 random characters, as Kafka's own. One that exists must have this id."),
    string("hanzo.console", "on")
        .one_of(&["on", "read-only", "off"])
        .honoured()
        .doc("Whether the web console shows the broker, and whether people can change something there.")
        .note("What each of them may see and change is what they may as a client (docs/console.md)."),
    list("hanzo.console.hosts", "")
        .honoured()
        .doc("Host names under which the console is served through a proxy or a published container port.")
        .note("Visitors are anonymous only if no client listener requires a login, and ACLs apply (docs/console.md)."),
    long("hanzo.disk.reserve.bytes", "67108864")
        .from(0)
        .honoured()
        .doc("How much disk stays free for the metadata log and committed offsets when records fill the rest.")
        .note("With less free space a log directory takes no records until retention or deletion has made room."),
    long("hanzo.disk.timeout.ms", "10000")
        .from(0)
        .honoured()
        .doc("How long one read, write or sync may take before its log directory counts as hung; 0 turns the check off.")
        .note("A broker with a hung directory has itself fenced, so that other replicas take over, until the disk responds."),
    list("hanzo.drained.brokers", "")
        .cluster_wide()
        .live()
        .doc("Ids of brokers that get replicas of new partitions only where the other brokers are too few.")
        .note("Only the dynamic value for all brokers counts; `cluster reassign --remove-broker` maintains it."),
    string("hanzo.flush.policy", "auto")
        .one_of(&["auto", "always", "never"])
        .high()
        .honoured()
        .doc("When an acknowledged record is synced: auto syncs at once while one replica is in sync.")
        .note(
            "`auto`: before the answer while the in-sync set has one member, in the background with more. `always`: \
             every in-sync replica syncs before it reports an offset. `never`: whenever the operating system does \
             it, as Apache Kafka by default, or as `flush.messages` and `flush.ms` of a topic say.",
        ),
    string("hanzo.http.health.auth", "open")
        .one_of(&["open", "required"])
        .honoured()
        .doc("Whether /healthz and /readyz need a login."),
    string("hanzo.http.listener", "localhost:8080")
        .honoured()
        .doc("The address for the console, metrics and health probes, with https:// before it for TLS; empty turns them off.")
        .note(
            "If only `listeners` is set, this is port 8080 on the host of the first listener. If the port is in use, \
             the server does not start when this key is set, and warns when it is not.",
        ),
    string("hanzo.http.metrics.auth", "auto")
        .one_of(&["auto", "open", "required"])
        .honoured()
        .doc("Whether /metrics needs a login; auto: if clients of the broker have to log in."),
    string("hanzo.http.metrics.users", "")
        .honoured()
        .doc("Users who may read /metrics without an ACL, separated by commas: Prometheus, for example.")
        .note("Others need Describe on the cluster."),
    long("hanzo.journal.bytes", "67108864")
        .from(0)
        .honoured()
        .doc("The largest size of each log directory's journal, with which one fsync covers many partitions.")
        .note("It takes at most a sixteenth of the free space. 0, or less than 16 KiB, turns it off: each partition then syncs its own segment."),
    string("hanzo.log.format", "text")
        .one_of(&["text", "json"])
        .honoured()
        .doc("Whether the server's own log lines are for people or for programs.")
        .note("One event a line, on standard error."),
    string("hanzo.log.level", "info")
        .honoured()
        .doc("Which log lines the server writes.")
        .note("`off`, `error`, `warn`, `info`, `debug` or `trace`; also by target: `info,stream_server=debug`."),
    unset("hanzo.memory.bytes", ConfigType::Long)
        .from(16_777_216)
        .honoured()
        .doc("How much memory requests, answers and caches share; a quarter of the machine or container if not set.")
        .note("The server needs some memory in addition (operations.md)."),
    long("hanzo.metrics.max.series", "20000")
        .from(1)
        .honoured()
        .doc("How many series one metric may have; further ones are left out.")
        .note("`hanzo_metrics_series_left_out` counts it."),
    boolean("hanzo.metrics.partition.labels", "true")
        .honoured()
        .doc("Whether metrics have a value for each partition, or a sum for each topic."),
    string("hanzo.registry.listener", "localhost:8081")
        .honoured()
        .doc("The address for the schema registry, with https:// before it for TLS; empty turns it off.")
        .note(
            "In the container image the default is port 8081 on the host of `hanzo.http.listener`. If the port is in use, \
             the server does not start when this key is set, and warns when it is not (docs/registry.md).",
        ),
    long("hanzo.set.aside.max.bytes", "10737418240")
        .from(0)
        .honoured()
        .doc("How much each log directory keeps of records that truncation, recovery or repair have set aside.")
        .note("Above it, and when the disk is full, the oldest of these files are deleted."),
    long("hanzo.start.wait.ms", "60000")
        .from(0)
        .honoured()
        .doc("How long a start tries again if a problem may go away by itself.")
        .note(
            "Such problems are a host name in `listeners` that does not resolve, an address that this machine does \
             not have, and a data directory that another process uses.",
        ),
];
