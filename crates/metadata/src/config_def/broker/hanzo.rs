//! Our own keys; docs/configuration.md tells them at length.

use super::super::key::{Check, ConfigKey, ConfigType, boolean, list, long, string, unset};

pub(super) static KEYS: &[ConfigKey] = &[
    boolean("hanzo.allow.unsecured", "false")
        .honoured()
        .doc("Whether a cluster with ACLs or SCRAM users may start without an authorizer or authentication.")
        .note("Without it such a start is refused, except for users created ahead of a move to SASL. If clients need a login and the controller listener needs none, it also lets a cluster be founded, and other nodes join a single one (docs/security.md)."),
    unset("hanzo.archive.url", ConfigType::String)
        .honoured()
        .doc("Where archived topics are written; `archive` below `hanzo.store.url` if not set.")
        .note("It uses the store's endpoint and credentials (docs/object-storage.md)."),
    list("hanzo.audit.access.topics", "")
        .honoured()
        .doc("Names of the topics whose readers and writers the audit log records.")
        .note("Give all brokers the same list (docs/security.md)."),
    unset("hanzo.audit.topic", ConfigType::String)
        .honoured()
        .doc(
            "The topic of the audit log: failed authentications, denials and administrative changes, in addition to \
             the server log."
        )
        .note("Created if it is missing, and no client may write to it (docs/security.md)."),
    boolean("hanzo.backup.continuous", "false")
        .honoured()
        .doc("Whether backups have the records of every topic, and a broker uploads what is new about once a second.")
        .note("The default is true wherever hanzo.store.url is set. It costs about two requests a second (docs/backup.md)."),
    long("hanzo.backup.continuous.interval.ms", "1000")
        .range(50, 3_600_000)
        .honoured()
        .doc("How often a continuous backup uploads what was committed since, if anything was."),
    long("hanzo.backup.interval.ms", "60000")
        .from(0)
        .honoured()
        .doc("How often a broker with tiered storage or a continuous backup uploads a backup checkpoint; 0 turns backups off.")
        .note("See docs/backup.md."),
    long("hanzo.backup.retention.ms", "86400000")
        .from(0)
        .honoured()
        .doc("How long backups are kept: all of the last hour, and then one for each hour. 0 keeps only the last two.")
        .note("Deleted records stay in the object store this long, and `topics restore` brings them back (docs/backup.md)."),
    string("hanzo.capture.dead.letter.topic", "dead_letter")
        .honoured()
        .doc("The topic for captured events that are invalid.")
        .note("Created if it is missing and capture's user has the permission."),
    long("hanzo.capture.linger.ms", "5")
        .range(0, 1000)
        .honoured()
        .doc("How long captured events wait for those of other requests; 500 events end the wait."),
    string("hanzo.capture.listener", "")
        .honoured()
        .doc("The address for events from PostHog's SDKs, with https:// before it for TLS; empty turns capture off.")
        .note("By convention port 3000 (docs/capture.md)."),
    string("hanzo.capture.static", "")
        .honoured()
        .doc("The directory that capture serves as /static/, or a URL to redirect those requests to.")
        .note("PostHog's HTML snippet loads the browser SDK from there (docs/capture.md)."),
    list("hanzo.capture.tokens", "")
        .check(Check::Tokens)
        .cluster_wide()
        .live()
        .doc("The tokens that capture accepts, each with the team that owns its events."),
    string("hanzo.capture.topic", "events_plugin_ingestion")
        .honoured()
        .doc("The topic for captured events.")
        .note("Capture never creates it."),
    long("hanzo.capture.trusted.proxies", "0")
        .range(0, 100)
        .honoured()
        .doc("How many entries of X-Forwarded-For, from the right, capture trusts for the client's address."),
    string("hanzo.catalog.enforce", "off")
        .one_of(&["off", "names", "registered"])
        .honoured()
        .doc("Whether new topics and groups must follow the naming rules, or topics must be declared in the catalog.")
        .note(
            "`names`: the catalog's `naming` rules; without it snake_case or dotted names, no prod_ or stg_ prefix, \
             and groups in kebab-case. `registered`: only topics that the catalog declares, apart from \
             `naming.except` (docs/catalog.md).",
        ),
    unset("hanzo.catalog.file", ConfigType::String)
        .honoured()
        .doc("The catalog file (YAML), from which the server reads credentials, groups and dead-letter settings.")
        .note("See docs/catalog.md."),
    unset("hanzo.cluster.id", ConfigType::String)
        .honoured()
        .doc("The cluster's id for a data directory that has none yet.")
        .note(
            "Any text; by default 22 random characters, as Kafka's own. A node that has joined a cluster must keep its id."
        ),
    string("hanzo.console", "on")
        .one_of(&["on", "read-only", "off"])
        .honoured()
        .doc("Whether the web console is enabled, and whether it allows changes.")
        .note("Console users have the same permissions as they have as clients (docs/console.md)."),
    list("hanzo.console.hosts", "")
        .honoured()
        .doc("Host names under which the console is served through a proxy or a published container port.")
        .note("Visitors are anonymous only if no client listener requires a login, and ACLs apply (docs/console.md)."),
    unset("hanzo.console.oidc.client.id", ConfigType::String)
        .honoured()
        .doc("The console's OpenID Connect client id; enables single sign-on (docs/single-sign-on.md)."),
    unset("hanzo.console.oidc.client.secret", ConfigType::Password)
        .honoured()
        .doc("The client secret; unset for a public client."),
    unset("hanzo.console.oidc.issuer", ConfigType::String)
        .honoured()
        .doc("The issuer of ID tokens, if it is not sasl.oauthbearer.expected.issuer."),
    list("hanzo.console.oidc.parameters", "")
        .honoured()
        .doc("More parameters of the authorization request, as NAME=VALUE."),
    string("hanzo.console.oidc.principal.token", "access")
        .one_of(&["access", "id"])
        .honoured()
        .doc("The token that names the user."),
    unset("hanzo.console.oidc.redirect.url", ConfigType::String)
        .honoured()
        .doc("The console's URL in browsers, followed by /login/callback."),
    list("hanzo.console.oidc.scopes", "").honoured().doc("The scopes to request besides openid."),
    long("hanzo.console.oidc.session.ms", "0")
        .range(0, 43_200_000)
        .honoured()
        .doc("How long a session lasts after single sign-on; with 0, until the token expires."),
    string("hanzo.console.path.prefix", "")
        .honoured()
        .doc("The path under which a proxy serves the console, such as /kafka.")
        .note("The proxy may strip it or pass it on. Metrics and health probes keep their paths (docs/console.md)."),
    list("hanzo.console.trusted.proxies", "")
        .honoured()
        .doc("IP addresses and CIDR blocks of proxies whose X-Forwarded-For, -Proto and -Host headers the console accepts.")
        .note("ACLs and the audit log then see the address of the proxy's client (docs/console.md)."),
    boolean("hanzo.deletion.suspended", "false")
        .cluster_wide()
        .live()
        .doc("Whether retention, compaction and deletion in the object store are suspended.")
        .note("Only the dynamic value for all brokers counts; `recover-metadata` sets it (docs/recovery.md), and an adoption may."),
    long("hanzo.disk.priority.headroom.bytes", "0")
        .from(0)
        .honoured()
        .doc("How much of each log directory, above hanzo.disk.reserve.bytes, only priority topics and internal topics may use.")
        .note("Within it, other topics are rejected as on a full disk (docs/storage.md)."),
    list("hanzo.disk.priority.topics", "")
        .honoured()
        .doc("Names of the topics that may use hanzo.disk.priority.headroom.bytes.")
        .note("Give all brokers the same list. It has no effect while the headroom is 0."),
    long("hanzo.disk.reserve.bytes", "67108864")
        .from(0)
        .honoured()
        .doc("How much disk stays free for the metadata log and committed offsets when records fill the rest.")
        .note("With less free space a log directory rejects records until retention or deletion frees space."),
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
        .doc("The fsync policy: auto has a record on two disks before it acknowledges, or on its only one.")
        .note(
            "`auto`: all in-sync replicas but one sync before the response, and all if they are one or two. `always`: \
             every in-sync replica does. `never`: left to the operating system, as in Apache Kafka by default, or to the \
             topic's `flush.messages` and `flush.ms`. The strictest policy among a partition's replicas applies.",
        ),
    long("hanzo.group.stuck.ms", "900000")
        .from(1000)
        .honoured()
        .doc("A group is stuck once a record has waited this long for a commit, if the group had a member in that time.")
        .note("Give all brokers the same value (docs/operations.md)."),
    string("hanzo.http.health.auth", "open")
        .one_of(&["open", "required"])
        .honoured()
        .doc("Whether /healthz and /readyz require authentication."),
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
        .doc("Whether /metrics requires authentication; auto: if Kafka clients must authenticate."),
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
        .doc("The format of the server's log: text or JSON.")
        .note("One event a line, on standard error."),
    string("hanzo.log.level", "info")
        .honoured()
        .doc("The server's log level.")
        .note("`off`, `error`, `warn`, `info`, `debug` or `trace`; also by target: `info,stream_server=debug`."),
    unset("hanzo.memory.bytes", ConfigType::Long)
        .from(16_777_216)
        .honoured()
        .doc("How much memory requests, responses and caches share; a quarter of the machine or container if not set.")
        .note("The server needs some memory in addition (docs/production.md)."),
    unset("hanzo.metadata.max.bytes", ConfigType::Long)
        .from(1)
        .honoured()
        .doc("How much memory topics, configurations, ACLs, quotas and users may take; a sixteenth of the machine or container if not set.")
        .note("The lowest value among the nodes counts (docs/reference/memory.md)."),
    boolean("hanzo.metrics.exporter.names", "false")
        .honoured()
        .doc("Whether `/metrics` also has the names of kafka_exporter and of the JMX exporter, for existing dashboards and alerts."),
    long("hanzo.metrics.max.series", "20000")
        .from(1)
        .honoured()
        .doc("How many series one metric may have; further ones are omitted.")
        .note("`hanzo_metrics_series_left_out` counts it."),
    boolean("hanzo.metrics.partition.labels", "true")
        .honoured()
        .doc("Whether metrics have a value for each partition, or a sum for each topic."),
    long("hanzo.mirror.bytes.per.second", "0")
        .from(0)
        .cluster_wide()
        .live()
        .doc("How fast each broker copies mirror topics from their source; 0 sets no limit."),
    string("hanzo.mirror.source.file", "")
        .honoured()
        .doc("A client properties file with `bootstrap.servers`, TLS and SASL of the cluster that mirror topics copy.")
        .note("Every broker needs it. A change of the file needs no restart (docs/mirror.md)."),
    long("hanzo.mirror.sync.interval.ms", "5000")
        .range(100, 3_600_000)
        .honoured()
        .doc("How often topics, their configuration, group offsets, ACLs and quotas are compared with a mirror's source."),
    unset("hanzo.oauth.groups.claim.name", ConfigType::String)
        .honoured()
        .doc("The token's claim that lists the user's groups. ACLs for Group:NAME then apply to their members.")
        .note("A nested claim is written with dots, such as realm_access.roles."),
    unset("hanzo.oauth.proxy", ConfigType::String)
        .honoured()
        .doc("The HTTP proxy for requests to the identity provider, such as http://proxy:3128.")
        .note("Without it no proxy is used, whatever the environment says."),
    boolean("hanzo.oauth.require.verified.email", "true")
        .honoured()
        .doc("Whether a token needs email_verified: true, where email is the user claim.")
        .note("Some providers omit that claim for an address that is not verified."),
    unset("hanzo.producer.state.max.bytes", ConfigType::Long)
        .from(16_384)
        .honoured()
        .doc("How much memory the sequence numbers of idempotent producers may take; half of `hanzo.memory.bytes` if not set.")
        .note("Idle producers are forgotten from half of it on (docs/reference/memory.md)."),
    long("hanzo.producer.state.min.idle.ms", "900000")
        .from(1000)
        .honoured()
        .doc("How long a leader remembers an idle producer even if memory is short. It rejects new producers instead.")
        .note("Keep it above the producers' `delivery.timeout.ms`: a forgotten producer's retry is stored twice."),
    list("hanzo.reassignment.throttles", "")
        .cluster_wide()
        .live()
        .doc("The topics and brokers that a reassignment has throttled, with their previous values.")
        .note("`cluster reassign` and the console maintain it."),
    string("hanzo.registry.listener", "localhost:8081")
        .honoured()
        .doc("The address for the schema registry, with https:// before it for TLS; empty turns it off.")
        .note(
            "In the container image the default is port 8081 on the host of `hanzo.http.listener`. If the port is in use, \
             the server does not start when this key is set, and warns when it is not (docs/registry.md).",
        ),
    unset("hanzo.replicas.max", ConfigType::Int)
        .from(1)
        .honoured()
        .doc("How many replicas this broker may hold; one for each 48 KiB of the machine or container if not set.")
        .note("New partitions that do not fit are refused (docs/reference/cluster.md)."),
    string("hanzo.rest.listener", "")
        .honoured()
        .doc("The address for produce over HTTP, with https:// before it for TLS; empty turns it off.")
        .note("By convention port 8082 (docs/rest.md)."),
    boolean("hanzo.rest.queues", "false").honoured()
        .doc("Whether the REST listener also lets HTTP workers consume records as a share group.")
        .note("See docs/http-queues.md."),
    long("hanzo.retention.grace.ms", "86400000")
        .from(0)
        .honoured()
        .doc("How long a record stays that has expired before it arrives; at most the topic's retention time.")
        .note("With 0 the next retention check deletes it, as in Kafka."),
    long("hanzo.scrub.bytes.per.second", "8388608")
        .from(0)
        .honoured()
        .doc("How fast a broker verifies its segments in the background; 0 turns the scrub off.")
        .note("The object store is scrubbed at a sixteenth of this rate (docs/storage.md)."),
    long("hanzo.set.aside.max.bytes", "10737418240")
        .from(0)
        .honoured()
        .doc("How much each log directory keeps of records that truncation, recovery or repair have set aside.")
        .note("Above it, and when the disk is full, the oldest files are deleted whose records this broker's log holds again."),
    boolean("hanzo.share.kafka.defaults", "false")
        .honoured()
        .doc("Whether share groups have Kafka's defaults: they get aborted records, have no backoff, and drop a record at its delivery limit.")
        .note("A group's own keys override it. Give all brokers the same value."),
    long("hanzo.start.wait.ms", "60000")
        .from(0)
        .honoured()
        .doc("How long startup retries after a transient problem.")
        .note(
            "Transient problems are a host name in `listeners` that does not resolve, an address that this machine \
             does not have, and a data directory that another process uses.",
        ),
    string("hanzo.store.checksum", "auto")
        .one_of(&["auto", "sha256"])
        .honoured()
        .doc("The checksum of uploads to S3.")
        .note("`auto`: over HTTPS, the cheaper CRC64NVME with an unsigned payload, if the store verifies it. `sha256`: never."),
    string("hanzo.store.credentials", "environment")
        .one_of(&["environment", "platform"])
        .honoured()
        .doc("How the broker authenticates to the bucket.")
        .note("`environment`: keys such as AWS_ACCESS_KEY_ID. `platform`: the identity of the workload or the machine."),
    string("hanzo.store.encryption", "default")
        .one_of(&["default", "AES256", "aws:kms", "aws:kms:dsse"])
        .honoured()
        .doc("The server-side encryption that each write to S3 requests; default leaves it to the bucket."),
    unset("hanzo.store.encryption.kms.key.id", ConfigType::String)
        .honoured()
        .doc("The id, ARN or alias of the KMS key for server-side encryption."),
    unset("hanzo.store.endpoint", ConfigType::String)
        .honoured()
        .doc("The address of a server other than the cloud's own, beginning with https:// or http://."),
    string("hanzo.store.region", "us-east-1").honoured().doc("The region of an S3 bucket."),
    long("hanzo.store.request.timeout.ms", "30000")
        .range(100, 3_600_000)
        .honoured()
        .doc("How long a request to the object store may be silent before it fails. In a directory, each 8 MiB get this time."),
    unset("hanzo.store.url", ConfigType::String)
        .honoured()
        .doc("The object store for the archive, tiered storage and backups: s3://, az:// or gs://BUCKET/PREFIX, or file:///DIRECTORY.")
        .note("See docs/object-storage.md."),
    boolean("hanzo.upgrade.accept.subnet.acls", "false")
        .honoured()
        .doc("Whether the migration of metadata below `hanzo.version` 5 may put stored ACLs into force that allow a subnet.")
        .note("Without it, a start or a restore names them and exits (docs/upgrade.md)."),
];
