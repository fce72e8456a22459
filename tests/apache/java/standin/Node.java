package standin;

import java.io.File;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.io.Writer;
import java.net.InetSocketAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.message.MetadataRequestData;
import org.apache.kafka.common.message.MetadataResponseData;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.server.ServerSocketFactory;

/** One node of a test's cluster, as a process of hanzo-stream. */
public final class Node {
    private static final List<Node> ALL = new CopyOnWriteArrayList<>();
    private static final int SECONDS = 60;
    /** Set when the body of the test has ended. Nothing looks at a node after that, so it is killed instead of stopped. */
    static volatile boolean testIsOver;

    public final KafkaConfig config;
    public final String clusterId;
    /** The users with which the test has formatted this controller. */
    public final Set<String> scramUsers = new TreeSet<>();
    private final CompletableFuture<Map<Integer, InetSocketAddress>> voters;
    private final ServerSocketFactory sockets;
    private final List<LoginProxy> proxies = new ArrayList<>();
    private volatile Settings settings;
    private volatile Process process;
    private volatile Path log;
    private volatile boolean runsBroker;
    private volatile boolean serves;

    public Node(KafkaConfig config, String clusterId, CompletableFuture<Map<Integer, InetSocketAddress>> voters,
            ServerSocketFactory sockets) {
        this.config = config;
        this.clusterId = clusterId;
        this.voters = voters;
        this.sockets = sockets;
        ALL.add(this);
    }

    /** Kills what a case has left running, and returns the lines in which a node panicked. */
    static List<String> killAll() {
        List<String> panics = new ArrayList<>();
        for (Node node : ALL) {
            node.end(true);
            node.logLines().stream().filter(line -> line.contains("panicked at")).forEach(panics::add);
        }
        ALL.clear();
        return panics;
    }

    int id() {
        return config.nodeId();
    }

    private boolean hasRole(String role) {
        return config.getList("process.roles").contains(role);
    }

    private boolean isAlive() {
        return process != null && process.isAlive();
    }

    public boolean isBroker() {
        return serves && isAlive();
    }

    public int port(String listener) {
        Integer port = settings == null ? null : settings.ports.get(listener);
        if (port == null) {
            throw new KafkaException("node " + id() + " does not listen on " + listener);
        }
        return port;
    }

    public int controllerPort() {
        return settings.controllerPort();
    }

    public void startController() {
        launch(hasRole("broker"));
        awaitController();
    }

    private void awaitController() {
        awaitStart(() -> {
            try (Connection connection = new Connection(controllerPort(), null)) {
                return true;
            } catch (IOException notYet) {
                return false;
            }
        });
    }

    public void startBroker() {
        launch(true);
        awaitStart(() -> {
            try {
                return metadata(List.of()).brokers().find(id()) != null;
            } catch (UncheckedIOException notYet) {
                return false;
            }
        });
        serves = true;
    }

    /** Kafka can stop the broker of a combined node alone. Here the node starts again as a controller, which fences its broker. */
    public synchronized void stopBroker() {
        if (!runsBroker) {
            return;
        }
        boolean wasAlive = isAlive();
        stop();
        if (wasAlive && hasRole("controller") && !isTornDown()) {
            launch(false);
            awaitController();
            await(() -> brokers().isEmpty() || metadata(List.of()).brokers().find(id()) == null, "fence its broker");
        }
    }

    public void stop() {
        end(isTornDown());
    }

    public void awaitBrokerStopped() {
        await(() -> !runsBroker || !isAlive(), "stop");
    }

    public void awaitStopped() {
        await(() -> !isAlive(), "stop");
    }

    /** The test kit stops nodes on its own threads only when it closes. */
    private static boolean isTornDown() {
        return testIsOver || Thread.currentThread().getName().startsWith("kafka-cluster-test-kit-");
    }

    private synchronized void launch(boolean asBroker) {
        if (isAlive() && (runsBroker || !asBroker)) {
            return;
        }
        end(false);
        try {
            // A controller whose port is not known yet is the only voter.
            settings = new Settings(this, asBroker, voters.getNow(Map.of(id(), new InetSocketAddress(0))), sockets);
            removeKafkasBootstrap();
            log = Path.of(System.getProperty("standin.logs"), "node-" + id() + ".log");
            Path file = log.resolveSibling("node-" + id() + ".properties");
            try (Writer writer = Files.newBufferedWriter(file)) {
                settings.keys.store(writer, null);
            }
            ProcessBuilder command = new ProcessBuilder(System.getProperty("standin.binary"), "server", "--config", file.toString());
            String jaas = System.getProperty("java.security.auth.login.config");
            if (jaas != null) {
                command.environment().put("KAFKA_OPTS", "-Djava.security.auth.login.config=" + jaas);
            }
            declareUsers(command.environment());
            process = command.redirectErrorStream(true).redirectOutput(ProcessBuilder.Redirect.appendTo(log.toFile())).start();
            runsBroker = asBroker;
            for (Settings.Proxied proxy : settings.proxied) {
                proxies.add(new LoginProxy(proxy.port(), proxy.brokerPort(), proxy.user()));
            }
        } catch (IOException failure) {
            throw new UncheckedIOException(failure);
        }
    }

    /** Kafka's formatter keeps no passwords, but those of its tests are all of one form. */
    private void declareUsers(Map<String, String> environment) {
        List<String> users = controllers().stream().flatMap(node -> node.scramUsers.stream()).toList();
        if (!users.isEmpty() && settings.hasSasl()) {
            environment.put("KAFKA_CLIENT_USERS", String.join(",", users));
            environment.put("KAFKA_CLIENT_PASSWORDS", String.join("-secret,", users) + "-secret");
        }
    }

    /** The tests format the directories with Kafka's formatter. Its metadata would make them look like a Kafka's that must be adopted. */
    private void removeKafkasBootstrap() throws IOException {
        for (String directory : settings.keys.getProperty("log.dirs", settings.keys.getProperty("log.dir", "")).split(",")) {
            Files.deleteIfExists(Path.of(directory, "bootstrap.checkpoint"));
            File metadata = new File(directory, "__cluster_metadata-0");
            if (List.of("00000000000000000000-0000000000.checkpoint").equals(metadata.isDirectory() ? List.of(metadata.list()) : null)) {
                Utils.delete(metadata);
            }
        }
    }

    private synchronized void end(boolean kill) {
        serves = false;
        if (process != null) {
            if (kill) {
                process.destroyForcibly();
            } else {
                process.destroy();
            }
            if (!exits()) {
                process.destroyForcibly();
                throw new IllegalStateException("node " + id() + " did not stop within " + SECONDS + " s");
            }
        }
        runsBroker = false;
        proxies.forEach(proxy -> Utils.closeQuietly(proxy, "proxy"));
        proxies.clear();
    }

    /** Also waits if a timeout has interrupted the test's thread. */
    private boolean exits() {
        try {
            return process.waitFor(SECONDS, TimeUnit.SECONDS);
        } catch (InterruptedException interrupted) {
            boolean hasExited = exits();
            Thread.currentThread().interrupt();
            return hasExited;
        }
    }

    private void awaitStart(BooleanSupplier isReady) {
        Process started = process;
        await(() -> {
            if (!started.isAlive()) {
                List<String> lines = logLines();
                throw new IllegalStateException("hanzo-stream exited with " + started.exitValue() + ": "
                        + String.join(" ", lines.subList(Math.max(0, lines.size() - 2), lines.size())));
            }
            return isReady.getAsBoolean();
        }, "start");
    }

    void await(BooleanSupplier condition, String what) {
        long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(SECONDS);
        while (!condition.getAsBoolean()) {
            if (System.nanoTime() > deadline || Thread.currentThread().isInterrupted()) {
                throw new IllegalStateException("node " + id() + " did not " + what + " in time");
            }
            Utils.sleep(15);
        }
    }

    private List<String> logLines() {
        try {
            return log == null ? List.of() : Files.readAllLines(log);
        } catch (IOException failure) {
            throw new UncheckedIOException(failure);
        }
    }

    List<Node> controllers() {
        return ALL.stream().filter(node -> node.clusterId.equals(clusterId) && node.hasRole("controller")).toList();
    }

    /** The brokers of this node's cluster that serve. */
    List<Node> brokers() {
        return ALL.stream().filter(node -> node.clusterId.equals(clusterId) && node.isBroker()).toList();
    }

    /** The broker of this node's cluster that has this id: the one that serves, or else one that has stopped. */
    Optional<Node> broker(int id) {
        return ALL.stream().filter(node -> node.clusterId.equals(clusterId) && node.hasRole("broker") && node.id() == id)
                .filter(node -> node.settings != null).max(Comparator.comparing(Node::isBroker));
    }

    /** A controller or a stopped broker cannot be asked, so another broker answers for it. */
    <T extends ApiMessage> T ask(ApiMessage request, int version) {
        Node asked = runsBroker && isAlive() ? this : brokers().stream().findFirst().orElse(this);
        try (Connection connection =
                new Connection(asked.settings.askPort != 0 ? asked.settings.askPort : controllerPort(), asked.settings.askUser)) {
            return connection.ask(request, version);
        } catch (IOException failure) {
            throw new UncheckedIOException("node " + asked.id() + " does not answer", failure);
        }
    }

    /** Of these topics, or of all if null. */
    MetadataResponseData metadata(List<String> topics) {
        MetadataRequestData request = new MetadataRequestData().setAllowAutoTopicCreation(false);
        request.setTopics(topics == null
                ? null : topics.stream().map(name -> new MetadataRequestData.MetadataRequestTopic().setName(name)).toList());
        return ask(request, 12);
    }
}
