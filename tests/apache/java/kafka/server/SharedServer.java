package kafka.server;

import java.net.InetSocketAddress;
import java.util.Collection;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.image.loader.MetadataLoader;
import org.apache.kafka.metadata.properties.MetaPropertiesEnsemble;
import org.apache.kafka.server.ServerSocketFactory;
import standin.MetadataViews;
import standin.Node;

/** What the broker and the controller of one node share: here, the process. */
public class SharedServer {
    final Node node;
    private final MetaPropertiesEnsemble directories;

    public SharedServer(KafkaConfig config, MetaPropertiesEnsemble directories, Time time, Metrics metrics,
            CompletableFuture<Map<Integer, InetSocketAddress>> voters, Collection<InetSocketAddress> bootstrapServers,
            FaultHandlerFactory faults, ServerSocketFactory sockets) {
        this.directories = directories;
        node = new Node(config, directories.clusterId().orElseThrow(), voters, sockets);
        metrics.close();
    }

    public MetaPropertiesEnsemble metaPropsEnsemble() {
        return directories;
    }

    public MetadataLoader loader() {
        return MetadataViews.loader(node);
    }

    public void stopForBroker() {
        node.stopBroker();
    }

    public void stopForController() {
        node.stop();
    }
}
