package org.apache.kafka.server;

import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.channels.ServerSocketChannel;
import standin.Ports;

/** Where the test kit gets the sockets that it binds in advance. These are on loopback, and no outgoing connection can take their ports. */
public interface ServerSocketFactory {
    ServerSocketFactory INSTANCE = (listener, address, backlog, bufferBytes) -> Ports.reserve(address.getPort());

    ServerSocketChannel openServerSocket(String listener, InetSocketAddress address, int backlog, int bufferBytes) throws IOException;
}
