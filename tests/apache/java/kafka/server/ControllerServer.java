package kafka.server;

import java.util.concurrent.CompletableFuture;
import kafka.network.SocketServer;
import kafka.raft.KafkaRaftManager;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.metadata.UserScramCredentialRecord;
import org.apache.kafka.controller.Controller;
import org.apache.kafka.metadata.KafkaConfigSchema;
import org.apache.kafka.metadata.bootstrap.BootstrapMetadata;
import org.apache.kafka.server.authorizer.Authorizer;
import org.apache.kafka.server.common.ApiMessageAndVersion;
import scala.Option;
import standin.MetadataViews;
import standin.Node;
import standin.SecurityViews;

/** Stands in for Kafka's controller. Of the bootstrap metadata only the users apply: a new cluster has our own feature levels. */
public class ControllerServer {
    private final SharedServer shared;
    private final Node node;
    private final CompletableFuture<Integer> firstPort = new CompletableFuture<>();

    public ControllerServer(SharedServer shared, KafkaConfigSchema schema, BootstrapMetadata bootstrap) {
        this.shared = shared;
        node = shared.node;
        for (ApiMessageAndVersion record : bootstrap.records()) {
            if (record.message() instanceof UserScramCredentialRecord credential) {
                node.scramUsers.add(credential.name());
            }
        }
    }

    public void startup() {
        node.startController();
        firstPort.complete(node.controllerPort());
    }

    public void shutdown() {
        node.stop();
    }

    public void awaitShutdown() {
        node.awaitStopped();
    }

    public SharedServer sharedServer() {
        return shared;
    }

    public String clusterId() {
        return node.clusterId;
    }

    public KafkaConfig config() {
        return node.config;
    }

    public CompletableFuture<Integer> socketServerFirstBoundPortFuture() {
        return firstPort;
    }

    public SocketServer socketServer() {
        return MetadataViews.socketServer(node);
    }

    public Controller controller() {
        return MetadataViews.controller(node);
    }

    public KafkaRaftManager<?> raftManager() {
        return MetadataViews.raftManager();
    }

    public Option<Plugin<Authorizer>> authorizerPlugin() {
        return SecurityViews.authorizer(node);
    }
}
