package standin;

import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.nio.channels.ServerSocketChannel;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Properties;
import java.util.stream.Collectors;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.config.types.Password;
import org.apache.kafka.common.security.auth.KafkaPrincipalBuilder;
import org.apache.kafka.common.security.auth.PlaintextAuthenticationContext;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.server.ServerSocketFactory;

/** The test's configuration for one start of hanzo-stream. Everything in which the two differ is here. */
final class Settings {
    private static final String OWN_LISTENER = "STANDIN";
    private static final String OWN_USER = "stand-in";

    record Proxied(int port, int brokerPort, String user) {}

    final Properties keys = new Properties();
    /** The ports that the test knows, by listener. */
    final Map<String, Integer> ports = new LinkedHashMap<>();
    final List<Proxied> proxied = new ArrayList<>();
    /** Where and as whom the stand-ins ask the broker. The user is null on a plaintext listener. */
    int askPort;
    String askUser;

    private final List<String> controllerListeners;
    private final Map<String, Integer> listeners = new LinkedHashMap<>();
    private final Map<String, String> advertised = new LinkedHashMap<>();
    private final Map<String, String> protocols = new LinkedHashMap<>();

    Settings(Node node, boolean asBroker, Map<Integer, InetSocketAddress> voters, ServerSocketFactory sockets) throws IOException {
        KafkaConfig config = node.config;
        config.originals().forEach((key, value) -> {
            if (value != null) {
                keys.setProperty(key, text(value));
            }
        });
        controllerListeners = config.controllerListenerNames();
        config.effectiveListenerSecurityProtocolMap().forEach((name, protocol) -> protocols.put(name.value(), protocol.name));
        takePorts(sockets);
        if (!voters.isEmpty()) {
            keys.setProperty("controller.quorum.voters",
                    join(voters, (id, voter) -> id + "@localhost:" + (voter.getPort() == 0 ? controllerPort() : voter.getPort())));
        }
        replacePrincipalBuilder(node, asBroker);
        if (asBroker) {
            findListenerToAsk();
        } else {
            keys.setProperty("process.roles", "controller");
            listeners.keySet().retainAll(controllerListeners);
            advertised.clear();
        }
        if (hasAuthorizer()) {
            keys.merge("super.users", "User:" + OWN_USER, (theirs, ours) -> theirs.equals("") ? ours : theirs + ";" + ours);
        }
        writeListeners();
        placeData(config);
        // Kafka's helper for test certificates sets these to the JVM's default.
        keys.keySet().removeIf(key -> key.toString().matches("(.*\\.)?ssl\\.(key|trust)manager\\.algorithm"));
        // Its certificates have the host in the common name alone, which our nodes do not accept of each other.
        keys.putIfAbsent("ssl.endpoint.identification.algorithm", "");
        // Its tests expire records by giving them old timestamps.
        keys.setProperty("hanzo.retention.grace.ms", "0");
        // The tests expect Kafka's defaults where ours keep more: offsets, and the records of share groups.
        keys.putIfAbsent("offsets.retention.minutes", "10080");
        keys.setProperty("hanzo.share.kafka.defaults", "true");
        keys.putAll(Map.of("hanzo.cluster.id", node.clusterId, "hanzo.http.listener", "", "hanzo.registry.listener", "",
                "hanzo.allow.unsecured", "true", "hanzo.memory.bytes", String.valueOf(512 << 20)));
    }

    int controllerPort() {
        return ports.get(controllerListeners.get(0));
    }

    boolean hasSasl() {
        return listeners.keySet().stream().anyMatch(listener -> protocols.get(listener).startsWith("SASL_"));
    }

    private boolean hasAuthorizer() {
        return !keys.getProperty("authorizer.class.name", "").isEmpty();
    }

    /** The test kit has bound some ports already, and told the other nodes. They are released for the process. */
    private void takePorts(ServerSocketFactory sockets) throws IOException {
        for (Map.Entry<String, String> listener : addresses("listeners").entrySet()) {
            InetSocketAddress wanted = new InetSocketAddress(Integer.parseInt(listener.getValue().replaceFirst(".*:", "")));
            try (ServerSocketChannel socket = sockets.openServerSocket(listener.getKey(), wanted, -1, -1)) {
                ports.put(listener.getKey(), socket.socket().getLocalPort());
            }
        }
        listeners.putAll(ports);
        ports.forEach((name, port) -> advertised.put(name, "localhost:" + port));
        if (keys.containsKey("advertised.listeners")) {
            advertised.clear();
            addresses("advertised.listeners")
                    .forEach((name, address) -> advertised.put(name, address.replaceFirst(":0$", ":" + ports.get(name))));
        }
        advertised.keySet().removeAll(controllerListeners);
    }

    private Map<String, String> addresses(String key) {
        Map<String, String> addresses = new LinkedHashMap<>();
        for (String listener : keys.getProperty(key, "PLAINTEXT://:0").split(",")) {
            String[] parts = listener.trim().split("://");
            addresses.put(parts[0].toUpperCase(Locale.ROOT), parts[1]);
        }
        return addresses;
    }

    /**
     * On plaintext listeners a builder is asked once for each listener's user, and a proxy logs in as that.
     * Any other builder is refused.
     */
    private void replacePrincipalBuilder(Node node, boolean asBroker) {
        String name = keys.getProperty("principal.builder.class");
        if (name == null || !listeners.keySet().stream().allMatch(listener -> "PLAINTEXT".equals(protocols.get(listener)))) {
            return;
        }
        keys.remove("principal.builder.class");
        if (node.controllers().stream().anyMatch(controller -> controller.config.originals().containsKey("principal.builder.class"))) {
            keys.setProperty("sasl.mechanism.controller.protocol", "PLAIN");
            controllerListeners.forEach(listener -> requireLogin(listener, OWN_USER));
        }
        if (!asBroker) {
            return;
        }
        for (String listener : advertised.keySet()) {
            var context = new PlaintextAuthenticationContext(InetAddress.getLoopbackAddress(), listener);
            Proxied proxy = new Proxied(ports.get(listener), Ports.next(), builder(name).build(context).getName());
            proxied.add(proxy);
            listeners.put(listener, proxy.brokerPort());
            requireLogin(listener, proxy.user());
        }
        addOwnListener(true);
        keys.remove("security.inter.broker.protocol");
        keys.setProperty("inter.broker.listener.name", OWN_LISTENER);
        keys.setProperty("sasl.mechanism.inter.broker.protocol", "PLAIN");
    }

    private static KafkaPrincipalBuilder builder(String name) {
        try {
            return Utils.newInstance(name, KafkaPrincipalBuilder.class);
        } catch (ClassNotFoundException missing) {
            throw new IllegalStateException(missing);
        }
    }

    /** One of the test's listeners if that is open to all, or else one more. */
    private void findListenerToAsk() {
        if (askPort != 0) {
            return;
        }
        for (String listener : advertised.keySet()) {
            if (!hasAuthorizer() && "PLAINTEXT".equals(protocols.get(listener)) && listeners.containsKey(listener)) {
                askPort = listeners.get(listener);
                return;
            }
        }
        addOwnListener(hasAuthorizer());
    }

    private void addOwnListener(boolean withLogin) {
        askPort = Ports.next();
        listeners.put(OWN_LISTENER, askPort);
        advertised.put(OWN_LISTENER, "localhost:" + askPort);
        protocols.put(OWN_LISTENER, "PLAINTEXT");
        if (withLogin) {
            askUser = OWN_USER;
            requireLogin(OWN_LISTENER, OWN_USER);
        }
    }

    private void requireLogin(String listener, String user) {
        String prefix = "listener.name." + listener.toLowerCase(Locale.ROOT);
        protocols.put(listener, "SASL_PLAINTEXT");
        keys.setProperty(prefix + ".sasl.enabled.mechanisms", "PLAIN");
        keys.setProperty(prefix + ".plain.sasl.jaas.config", "org.apache.kafka.common.security.plain.PlainLoginModule required "
                + "username=\"%1$s\" password=\"%2$s\" user_%1$s=\"%2$s\";".formatted(user, Connection.PASSWORD));
    }

    private void writeListeners() {
        keys.setProperty("listeners", join(listeners, (name, port) -> name + "://localhost:" + port));
        keys.setProperty("listener.security.protocol.map", join(protocols, (name, protocol) -> name + ":" + protocol));
        keys.remove("advertised.listeners");
        if (!advertised.isEmpty()) {
            keys.setProperty("advertised.listeners", join(advertised, (name, address) -> name + "://" + address));
        }
    }

    /** The metadata log is always in the first log directory, and the object store takes the place of a plugin that stores nothing. */
    private void placeData(KafkaConfig config) {
        keys.remove("metadata.log.dir");
        if (!config.getList("process.roles").contains("broker")) {
            keys.remove("log.dir");
            keys.setProperty("log.dirs", config.metadataLogDir());
        }
        String plugin = keys.getProperty("remote.log.storage.manager.class.name", "");
        if (plugin.endsWith("NoOpRemoteStorageManager")) {
            keys.remove("remote.log.storage.manager.class.name");
            keys.remove("remote.log.metadata.manager.class.name");
            keys.setProperty("hanzo.store.url", "file://" + Path.of(System.getProperty("java.io.tmpdir"), "store"));
            keys.setProperty("hanzo.backup.continuous", "false");
        } else if (!plugin.isEmpty()) {
            throw new UnsupportedOperationException("the test watches a plugin in the broker's JVM: " + plugin);
        }
    }

    private static <K, V> String join(Map<K, V> entries, java.util.function.BiFunction<K, V, String> format) {
        return entries.entrySet().stream().map(entry -> format.apply(entry.getKey(), entry.getValue())).collect(Collectors.joining(","));
    }

    private static String text(Object value) {
        if (value instanceof Password password) {
            return password.value();
        }
        if (value instanceof Collection<?> items) {
            return items.stream().map(Settings::text).collect(Collectors.joining(","));
        }
        return value instanceof Class<?> type ? type.getName() : value.toString();
    }
}
