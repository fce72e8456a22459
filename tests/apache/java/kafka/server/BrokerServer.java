package kafka.server;

import java.time.Duration;
import kafka.network.SocketServer;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.security.token.delegation.internals.DelegationTokenCache;
import org.apache.kafka.coordinator.group.GroupCoordinator;
import org.apache.kafka.metadata.BrokerState;
import org.apache.kafka.metadata.KRaftMetadataCache;
import org.apache.kafka.security.CredentialProvider;
import org.apache.kafka.server.authorizer.Authorizer;
import org.apache.kafka.storage.internals.log.LogManager;
import scala.Option;
import standin.LogViews;
import standin.MetadataViews;
import standin.Node;
import standin.SecurityViews;

/** Stands in for Kafka's broker: it starts hanzo-stream, and asks it what the tests want to know. */
public class BrokerServer implements KafkaBroker {
    private final SharedServer shared;
    private final Node node;

    public BrokerServer(SharedServer shared) {
        this.shared = shared;
        node = shared.node;
    }

    public SharedServer sharedServer() {
        return shared;
    }

    @Override
    public void startup() {
        node.startBroker();
    }

    @Override
    public void shutdown() {
        node.stopBroker();
    }

    @Override
    public void shutdown(Duration timeout) {
        node.stopBroker();
    }

    @Override
    public void awaitShutdown() {
        node.awaitBrokerStopped();
    }

    @Override
    public boolean isShutdown() {
        return !node.isBroker();
    }

    @Override
    public BrokerState brokerState() {
        return node.isBroker() ? BrokerState.RUNNING : BrokerState.NOT_RUNNING;
    }

    @Override
    public String clusterId() {
        return node.clusterId;
    }

    @Override
    public KafkaConfig config() {
        return node.config;
    }

    @Override
    public int boundPort(ListenerName listener) {
        return node.port(listener.value());
    }

    @Override
    public SocketServer socketServer() {
        return MetadataViews.socketServer(node);
    }

    @Override
    public KRaftMetadataCache metadataCache() {
        return MetadataViews.cache(node);
    }

    @Override
    public Option<Plugin<Authorizer>> authorizerPlugin() {
        return SecurityViews.authorizer(node);
    }

    @Override
    public KafkaApis dataPlaneRequestProcessor() {
        return MetadataViews.apis(node);
    }

    @Override
    public GroupCoordinator groupCoordinator() {
        return MetadataViews.groupCoordinator(node);
    }

    @Override
    public CredentialProvider credentialProvider() {
        return SecurityViews.credentials(node);
    }

    @Override
    public DelegationTokenCache tokenCache() {
        return SecurityViews.tokens(node);
    }

    @Override
    public ReplicaManager replicaManager() {
        return LogViews.replicaManager(node);
    }

    @Override
    public LogManager logManager() {
        return LogViews.logManager(node);
    }
}
