package standin;

import java.io.UncheckedIOException;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.concurrent.CompletableFuture;
import kafka.network.SocketServer;
import kafka.raft.KafkaRaftManager;
import kafka.server.KafkaApis;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.message.DescribeConfigsRequestData;
import org.apache.kafka.common.message.DescribeConfigsResponseData;
import org.apache.kafka.common.message.DescribeQuorumResponseData;
import org.apache.kafka.common.message.ElectLeadersRequestData;
import org.apache.kafka.common.message.ElectLeadersResponseData;
import org.apache.kafka.common.message.MetadataResponseData.MetadataResponsePartition;
import org.apache.kafka.common.message.MetadataResponseData.MetadataResponseTopic;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.requests.DescribeConfigsResponse;
import org.apache.kafka.common.requests.DescribeQuorumRequest;
import org.apache.kafka.controller.Controller;
import org.apache.kafka.controller.ControllerRequestContext;
import org.apache.kafka.controller.ResultOrError;
import org.apache.kafka.coordinator.group.GroupCoordinator;
import org.apache.kafka.image.loader.MetadataLoader;
import org.apache.kafka.metadata.KRaftMetadataCache;
import org.apache.kafka.metadata.LeaderAndIsr;
import org.apache.kafka.metadata.LeaderRecoveryState;
import org.apache.kafka.raft.LogOffsetMetadata;
import org.apache.kafka.raft.RaftLog;

/** Answers the tests' questions about a node's metadata with requests to it. */
public final class MetadataViews {
    private MetadataViews() {}

    static Optional<MetadataResponseTopic> topic(Node node, String name) {
        return node.metadata(List.of(name)).topics().stream().filter(topic -> !topic.partitions().isEmpty()).findFirst();
    }

    static Optional<MetadataResponsePartition> partition(Node node, String topic, int index) {
        return topic(node, topic).flatMap(found -> found.partitions().stream().filter(each -> each.partitionIndex() == index).findFirst());
    }

    /** A topic's keys: all, or only those that are set on it. */
    static Properties topicKeys(Node node, String topic, boolean all) {
        var resource = new DescribeConfigsRequestData.DescribeConfigsResource()
                .setResourceType(ConfigResource.Type.TOPIC.id()).setResourceName(topic).setConfigurationKeys(null);
        DescribeConfigsResponseData response = node.ask(new DescribeConfigsRequestData().setResources(List.of(resource)), 4);
        Properties keys = new Properties();
        for (var key : response.results().get(0).configs()) {
            if (key.value() != null && (all || key.configSource() == DescribeConfigsResponse.ConfigSource.TOPIC_CONFIG.id())) {
                keys.setProperty(key.name(), key.value());
            }
        }
        return keys;
    }

    /** A broker answers an election of nothing when it has applied all that the controller had before. */
    static boolean catchUp(Node node) {
        try {
            ElectLeadersResponseData response = node.ask(new ElectLeadersRequestData().setTimeoutMs(5000), 2);
            return response.errorCode() == 0;
        } catch (UncheckedIOException unreachable) {
            return false;
        }
    }

    /**
     * The tests wait until a broker's offset has reached the controller's.
     * That is always 0 here, and a broker's is 0 once it has caught up.
     */
    public static MetadataLoader loader(Node node) {
        return View.of(MetadataLoader.class, new Object() {
            long lastAppliedOffset() {
                return !node.isBroker() || catchUp(node) ? 0 : -1;
            }
        });
    }

    public static KafkaRaftManager<?> raftManager() {
        return View.of(KafkaRaftManager.class, new Object() {
            RaftLog raftLog() {
                return View.of(RaftLog.class, new Object() {
                    LogOffsetMetadata endOffset() {
                        return new LogOffsetMetadata(1);
                    }
                });
            }
        });
    }

    public static SocketServer socketServer(Node node) {
        return View.of(SocketServer.class, new Object() {
            int boundPort(ListenerName listener) {
                return node.port(listener.value());
            }

            KafkaConfig config() {
                return node.config;
            }
        });
    }

    public static KRaftMetadataCache cache(Node node) {
        return View.of(KRaftMetadataCache.class, new Object() {
            boolean contains(String topic) {
                return topic(node, topic).isPresent();
            }

            Optional<Integer> numPartitions(String topic) {
                return topic(node, topic).map(found -> found.partitions().size());
            }

            Properties topicConfig(String topic) {
                return topicKeys(node, topic, false);
            }

            boolean hasAliveBroker(int id) {
                return node.metadata(List.of()).brokers().find(id) != null;
            }

            Optional<LeaderAndIsr> getLeaderAndIsr(String topic, int index) {
                return partition(node, topic, index)
                        .map(found -> new LeaderAndIsr(found.leaderId(), found.leaderEpoch(), found.isrNodes(),
                                LeaderRecoveryState.RECOVERED, 0));
            }

            Optional<org.apache.kafka.common.Node> getAliveBrokerNode(int id, ListenerName listener) {
                return node.broker(id).filter(broker -> hasAliveBroker(id))
                        .map(broker -> new org.apache.kafka.common.Node(id, "localhost", broker.port(listener.value())));
            }

            Optional<org.apache.kafka.common.Node> getPartitionLeaderEndpoint(String topic, int index, ListenerName listener) {
                return partition(node, topic, index)
                        .map(found -> getAliveBrokerNode(found.leaderId(), listener).orElse(org.apache.kafka.common.Node.noNode()));
            }

            Map<Integer, org.apache.kafka.common.Node> getPartitionReplicaEndpoints(TopicPartition name, ListenerName listener) {
                Map<Integer, org.apache.kafka.common.Node> replicas = new HashMap<>();
                for (int id : partition(node, name.topic(), name.partition()).map(MetadataResponsePartition::replicaNodes)
                        .orElse(List.of())) {
                    getAliveBrokerNode(id, listener).ifPresent(address -> replicas.put(id, address));
                }
                return replicas;
            }
        });
    }

    public static KafkaApis apis(Node node) {
        return View.of(KafkaApis.class, new Object() {
            int brokerId() {
                return node.id();
            }

            boolean isConsumerGroupProtocolEnabled() {
                return true;
            }

            Object metadataCache() {
                return cache(node);
            }

            Object authorizerPlugin() {
                return SecurityViews.authorizer(node);
            }
        });
    }

    /** The tests create the offsets topic themselves, with these keys. */
    public static GroupCoordinator groupCoordinator(Node node) {
        return View.of(GroupCoordinator.class, new Object() {
            Map<String, String> groupMetadataTopicConfigs() {
                String segmentBytes = node.config.getInt("offsets.topic.segment.bytes").toString();
                return Map.of("cleanup.policy", "compact", "compression.type", "producer", "segment.bytes", segmentBytes);
            }
        });
    }

    public static Controller controller(Node node) {
        return View.of(Controller.class, new Object() {
            boolean isActive() {
                try {
                    DescribeQuorumResponseData quorum =
                            node.ask(DescribeQuorumRequest.singletonRequest(new TopicPartition("__cluster_metadata", 0)), 1);
                    return quorum.errorCode() == 0 && quorum.topics().get(0).partitions().get(0).leaderId() == node.id();
                } catch (UncheckedIOException unreachable) {
                    return false;
                }
            }

            CompletableFuture<Void> waitForReadyBrokers(int count) {
                node.await(() -> count == 0 || !node.brokers().isEmpty()
                        && node.metadata(List.of()).brokers().size() >= count, "see its brokers");
                return CompletableFuture.completedFuture(null);
            }

            CompletableFuture<Map<String, Uuid>> findAllTopicIds(ControllerRequestContext context) {
                catchUp(node);
                Map<String, Uuid> ids = new HashMap<>();
                node.metadata(null).topics().forEach(topic -> ids.put(topic.name(), topic.topicId()));
                return CompletableFuture.completedFuture(ids);
            }

            CompletableFuture<Map<String, ResultOrError<Uuid>>> findTopicIds(ControllerRequestContext context, Collection<String> names) {
                Map<String, Uuid> all = findAllTopicIds(context).join();
                Map<String, ResultOrError<Uuid>> ids = new HashMap<>();
                names.stream().filter(all::containsKey).forEach(name -> ids.put(name, new ResultOrError<>(all.get(name))));
                return CompletableFuture.completedFuture(ids);
            }
        });
    }
}
