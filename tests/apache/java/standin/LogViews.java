package standin;

import java.io.File;
import java.util.Collection;
import java.util.List;
import java.util.Optional;
import kafka.cluster.Partition;
import kafka.server.ReplicaManager;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.message.ListOffsetsRequestData;
import org.apache.kafka.common.message.ListOffsetsResponseData;
import org.apache.kafka.common.message.MetadataResponseData.MetadataResponsePartition;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.ListOffsetsRequest;
import org.apache.kafka.storage.internals.log.LogConfig;
import org.apache.kafka.storage.internals.log.LogManager;
import org.apache.kafka.storage.internals.log.UnifiedLog;
import scala.Option;

/** Answers the tests' questions about a broker's replicas with requests to it, and with a look at its directories. */
public final class LogViews {
    private LogViews() {}

    /** One search can miss a log that moves meanwhile to a directory which it has passed. */
    private static Optional<File> directory(Node node, TopicPartition name) {
        return findDirectory(node, name).or(() -> findDirectory(node, name));
    }

    private static Optional<File> findDirectory(Node node, TopicPartition name) {
        return node.config.logDirs().stream().map(parent -> new File(parent, name.toString()).getAbsoluteFile())
                .filter(File::isDirectory).findFirst();
    }

    /** Replica id -2 asks for the offsets of this very replica, even if it is a follower. */
    private static ListOffsetsResponseData.ListOffsetsPartitionResponse listOffset(Node node, TopicPartition name, int replica,
            long timestamp) {
        var partition = new ListOffsetsRequestData.ListOffsetsPartition().setPartitionIndex(name.partition()).setTimestamp(timestamp);
        var topic = new ListOffsetsRequestData.ListOffsetsTopic().setName(name.topic()).setPartitions(List.of(partition));
        ListOffsetsResponseData response = node.ask(new ListOffsetsRequestData().setReplicaId(replica).setTopics(List.of(topic)), 7);
        return response.topics().get(0).partitions().get(0);
    }

    private static long offset(Node node, TopicPartition name, int replica, long timestamp) {
        var response = listOffset(node, name, replica, timestamp);
        if (response.errorCode() != 0) {
            throw new IllegalStateException("ListOffsets with replica id " + replica + ": " + Errors.forCode(response.errorCode()));
        }
        return response.offset();
    }

    private static Optional<UnifiedLog> log(Node node, TopicPartition name) {
        return directory(node, name).map(directory -> View.of(UnifiedLog.class, new Object() {
            File dir() {
                return directory;
            }

            String parentDir() {
                return directory.getParent();
            }

            LogConfig config() {
                return new LogConfig(MetadataViews.topicKeys(node, name.topic(), true));
            }

            long logStartOffset() {
                return offset(node, name, ListOffsetsRequest.DEBUGGING_REPLICA_ID, ListOffsetsRequest.EARLIEST_TIMESTAMP);
            }

            long logEndOffset() {
                return offset(node, name, ListOffsetsRequest.DEBUGGING_REPLICA_ID, ListOffsetsRequest.LATEST_TIMESTAMP);
            }
        }));
    }

    private static Partition partition(Node node, TopicPartition name, MetadataResponsePartition state) {
        return View.of(Partition.class, new Object() {
            int getLeaderEpoch() {
                return state.leaderEpoch();
            }

            Option<Integer> leaderReplicaIdOpt() {
                return Option.apply(state.leaderId() < 0 ? null : state.leaderId());
            }

            Option<UnifiedLog> leaderLogIfLocal() {
                boolean leads = state.leaderId() == node.id()
                        && listOffset(node, name, ListOffsetsRequest.CONSUMER_REPLICA_ID, ListOffsetsRequest.EARLIEST_TIMESTAMP)
                                .errorCode() == 0;
                return Option.apply(leads ? log(node, name).orElse(null) : null);
            }
        });
    }

    public static LogManager logManager(Node node) {
        return View.of(LogManager.class, new Object() {
            Optional<UnifiedLog> getLog(TopicPartition name) {
                return log(node, name);
            }

            Optional<UnifiedLog> getLog(TopicPartition name, boolean isFuture) {
                if (isFuture) {
                    throw new NoSuchMethodError("LogManager.getLog() of a future replica");
                }
                return log(node, name);
            }

            Collection<File> liveLogDirs() {
                return node.config.logDirs().stream().map(File::new).toList();
            }
        });
    }

    public static ReplicaManager replicaManager(Node node) {
        return View.of(ReplicaManager.class, new Object() {
            Option<Partition> onlinePartition(TopicPartition name) {
                Optional<MetadataResponsePartition> state = node.isBroker()
                        ? MetadataViews.partition(node, name.topic(), name.partition()) : Optional.empty();
                return Option.apply(state.filter(found -> found.replicaNodes().contains(node.id()))
                        .map(found -> partition(node, name, found)).orElse(null));
            }

            Option<UnifiedLog> localLog(TopicPartition name) {
                // The directory exists a moment before the replica serves.
                return Option.apply(log(node, name).filter(log -> listOffset(node, name, ListOffsetsRequest.DEBUGGING_REPLICA_ID,
                        ListOffsetsRequest.EARLIEST_TIMESTAMP).errorCode() == 0).orElse(null));
            }

            LogManager logManager() {
                return LogViews.logManager(node);
            }

            Object metadataCache() {
                return MetadataViews.cache(node);
            }
        });
    }
}
