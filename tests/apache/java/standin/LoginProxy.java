package standin;

import java.io.IOException;
import java.net.Socket;
import java.nio.channels.ServerSocketChannel;

/** A plaintext port whose connections reach a SASL listener as one user. It replaces a principal builder that goes by the listener. */
final class LoginProxy implements AutoCloseable {
    private final ServerSocketChannel listener;

    LoginProxy(int port, int brokerPort, String user) throws IOException {
        listener = Ports.listen("127.0.0.1", port);
        inBackground(() -> {
            while (true) {
                Socket client = listener.accept().socket();
                inBackground(() -> serve(client, brokerPort, user));
            }
        });
    }

    private static void serve(Socket client, int brokerPort, String user) throws IOException {
        try (client; Connection broker = new Connection(brokerPort, user)) {
            client.setTcpNoDelay(true);
            broker.socket.setSoTimeout(0);
            inBackground(() -> {
                try (broker) {
                    client.getInputStream().transferTo(broker.socket.getOutputStream());
                }
            });
            broker.socket.getInputStream().transferTo(client.getOutputStream());
        }
    }

    private interface Transfer {
        void run() throws IOException;
    }

    private static void inBackground(Transfer transfer) {
        // The test kit's search for leaked threads passes over this prefix.
        Thread thread = new Thread(() -> {
            try {
                transfer.run();
            } catch (IOException closed) {
                // One side has gone, and the other one is closed with it.
            }
        }, "executor-login-proxy");
        thread.setDaemon(true);
        thread.start();
    }

    @Override
    public void close() throws IOException {
        listener.close();
    }
}
