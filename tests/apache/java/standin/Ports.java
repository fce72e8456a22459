package standin;

import java.io.IOException;
import java.net.BindException;
import java.net.InetSocketAddress;
import java.net.StandardSocketOptions;
import java.nio.channels.ServerSocketChannel;
import java.util.concurrent.atomic.AtomicInteger;

/** Ports below the ephemeral range, in turn. The JVM has a network namespace to itself, so a released port stays free. */
public final class Ports {
    private static final int FIRST = 10_000;
    private static final int COUNT = 10_000;
    private static final AtomicInteger TAKEN = new AtomicInteger();

    private Ports() {}

    static int next() {
        return FIRST + TAKEN.getAndIncrement() % COUNT;
    }

    /**
     * A socket that only carries a port number: this one, or the next if it is 0. It is on another address of loopback than the nodes,
     * because a process that is being started holds a copy of it for a moment after it was closed.
     */
    public static ServerSocketChannel reserve(int port) throws IOException {
        return listen("127.0.0.2", port == 0 ? next() : port);
    }

    static ServerSocketChannel listen(String host, int port) throws IOException {
        ServerSocketChannel channel = ServerSocketChannel.open().setOption(StandardSocketOptions.SO_REUSEADDR, true);
        try {
            return channel.bind(new InetSocketAddress(host, port), 256);
        } catch (BindException taken) {
            channel.close();
            throw taken;
        }
    }
}
