package kafka.server;

import java.time.Duration;
import kafka.network.SocketServer;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.security.token.delegation.internals.DelegationTokenCache;
import org.apache.kafka.coordinator.group.GroupCoordinator;
import org.apache.kafka.metadata.BrokerState;
import org.apache.kafka.metadata.MetadataCache;
import org.apache.kafka.security.CredentialProvider;
import org.apache.kafka.server.authorizer.Authorizer;
import org.apache.kafka.storage.internals.log.LogManager;
import scala.Option;

/** What a test may ask of a broker. Whatever else Kafka's has ends the test with a NoSuchMethodError that names it. */
public interface KafkaBroker {
    void startup();

    void shutdown();

    void shutdown(Duration timeout);

    void awaitShutdown();

    boolean isShutdown();

    BrokerState brokerState();

    String clusterId();

    KafkaConfig config();

    int boundPort(ListenerName listener);

    SocketServer socketServer();

    MetadataCache metadataCache();

    Option<Plugin<Authorizer>> authorizerPlugin();

    KafkaApis dataPlaneRequestProcessor();

    GroupCoordinator groupCoordinator();

    CredentialProvider credentialProvider();

    DelegationTokenCache tokenCache();

    ReplicaManager replicaManager();

    LogManager logManager();
}
