//! Which keys start-up acts on. Types, defaults and meanings are the rows of `stream_metadata::config_def`;
//! docs/configuration.md describes the same keys.

use stream_metadata::config_def::{self, ConfigKey};

/// Keys that start-up reads into the configuration, sorted.
pub(crate) const READ_KEYS: &[&str] = &[
    "add.partitions.to.txn.retry.backoff.max.ms",
    "advertised.listeners",
    "allow.everyone.if.no.acl.found",
    "authorizer.class.name",
    "auto.create.topics.enable",
    "auto.leader.rebalance.enable",
    "broker.id",
    "broker.rack",
    "broker.session.timeout.ms",
    "config.providers",
    "connection.failed.authentication.delay.ms",
    "connections.max.idle.ms",
    "connections.max.reauth.ms",
    "controlled.shutdown.enable",
    "controller.listener.names",
    "controller.quorum.voters",
    "controller.quota.window.num",
    "controller.quota.window.size.seconds",
    "default.replication.factor",
    "delegation.token.expiry.check.interval.ms",
    "delegation.token.expiry.time.ms",
    "delegation.token.max.lifetime.ms",
    "delegation.token.secret.key",
    "delete.topic.enable",
    "fetch.max.bytes",
    "group.initial.rebalance.delay.ms",
    "group.max.session.timeout.ms",
    "group.max.size",
    "group.min.session.timeout.ms",
    "hanzo.allow.unsecured",
    "hanzo.archive.url",
    "hanzo.audit.topic",
    "hanzo.backup.interval.ms",
    "hanzo.capture.dead.letter.topic",
    "hanzo.capture.linger.ms",
    "hanzo.capture.listener",
    "hanzo.capture.tokens",
    "hanzo.capture.topic",
    "hanzo.capture.trusted.proxies",
    "hanzo.catalog.enforce",
    "hanzo.catalog.file",
    "hanzo.cluster.id",
    "hanzo.console",
    "hanzo.console.hosts",
    "hanzo.console.path.prefix",
    "hanzo.console.trusted.proxies",
    "hanzo.disk.reserve.bytes",
    "hanzo.disk.timeout.ms",
    "hanzo.drained.brokers",
    "hanzo.flush.policy",
    "hanzo.http.health.auth",
    "hanzo.http.listener",
    "hanzo.http.metrics.auth",
    "hanzo.http.metrics.users",
    "hanzo.journal.bytes",
    "hanzo.log.format",
    "hanzo.log.level",
    "hanzo.memory.bytes",
    "hanzo.metrics.max.series",
    "hanzo.metrics.partition.labels",
    "hanzo.registry.listener",
    "hanzo.rest.listener",
    "hanzo.set.aside.max.bytes",
    "hanzo.start.wait.ms",
    "hanzo.store.credentials",
    "hanzo.store.endpoint",
    "hanzo.store.region",
    "hanzo.store.request.timeout.ms",
    "hanzo.store.url",
    "inter.broker.listener.name",
    "leader.imbalance.check.interval.seconds",
    "listener.security.protocol.map",
    "listeners",
    "log.cleaner.backoff.ms",
    "log.cleaner.enable",
    "log.cleaner.threads",
    "log.dir",
    "log.dirs",
    "log.flush.offset.checkpoint.interval.ms",
    "log.retention.check.interval.ms",
    "max.connection.creation.rate",
    "max.connections",
    "max.connections.per.ip",
    "max.connections.per.ip.overrides",
    "max.incremental.fetch.session.cache.slots",
    "node.id",
    "num.partitions",
    "offset.metadata.max.bytes",
    "offsets.retention.check.interval.ms",
    "offsets.retention.minutes",
    "offsets.topic.num.partitions",
    "offsets.topic.replication.factor",
    "offsets.topic.segment.bytes",
    "process.roles",
    "producer.id.expiration.ms",
    "queued.max.request.bytes",
    "quota.window.num",
    "quota.window.size.seconds",
    "remote.log.storage.system.enable",
    "replica.fetch.max.bytes",
    "replica.fetch.response.max.bytes",
    "replica.fetch.wait.max.ms",
    "replica.lag.time.max.ms",
    "replica.selector.class",
    "sasl.enabled.mechanisms",
    "sasl.jaas.config",
    "sasl.mechanism.controller.protocol",
    "sasl.mechanism.inter.broker.protocol",
    "sasl.oauthbearer.allow.unverified.audience",
    "sasl.oauthbearer.allow.unverified.issuer",
    "sasl.oauthbearer.clock.skew.seconds",
    "sasl.oauthbearer.expected.audience",
    "sasl.oauthbearer.expected.issuer",
    "sasl.oauthbearer.jwks.endpoint.refresh.ms",
    "sasl.oauthbearer.jwks.endpoint.url",
    "sasl.oauthbearer.scope.claim.name",
    "sasl.oauthbearer.sub.claim.name",
    "sasl.server.max.receive.size",
    "security.inter.broker.protocol",
    "socket.listen.backlog.size",
    "socket.request.max.bytes",
    "ssl.allow.dn.changes",
    "ssl.allow.san.changes",
    "ssl.cipher.suites",
    "ssl.client.auth",
    "ssl.enabled.protocols",
    "ssl.endpoint.identification.algorithm",
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.principal.mapping.rules",
    "ssl.protocol",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
    "super.users",
    "transaction.max.timeout.ms",
    "transaction.remove.expired.transaction.cleanup.interval.ms",
    "transaction.state.log.min.isr",
    "transaction.state.log.num.partitions",
    "transaction.state.log.replication.factor",
    "transaction.state.log.segment.bytes",
    "transactional.id.expiration.ms",
];

/// Whether this broker does what the key says.
pub(crate) fn is_honoured(name: &str) -> bool {
    config_def::broker_key(name).is_some_and(|key| key.honoured)
}

/// Every key that is honoured, sorted: those of start-up and the defaults of topics' keys.
pub(crate) fn honoured_keys() -> impl Iterator<Item = &'static ConfigKey> {
    config_def::broker_keys().iter().filter(|key| key.honoured)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_calls_honoured_what_is_read_and_what_topics_inherit() {
        for name in READ_KEYS {
            assert!(is_honoured(name), "{name} is read and its row says otherwise");
        }
        for key in config_def::topic_keys().iter().filter(|key| key.honoured) {
            for synonym in key.synonyms {
                assert!(is_honoured(synonym.name), "{} gives {} its value", synonym.name, key.name);
            }
        }
        assert!(READ_KEYS.is_sorted());
    }
}
