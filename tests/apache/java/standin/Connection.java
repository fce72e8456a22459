package standin;

import java.io.DataInputStream;
import java.io.IOException;
import java.net.InetAddress;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import org.apache.kafka.common.message.SaslAuthenticateRequestData;
import org.apache.kafka.common.message.SaslAuthenticateResponseData;
import org.apache.kafka.common.message.SaslHandshakeRequestData;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.RequestHeader;
import org.apache.kafka.common.requests.RequestUtils;

/** One request at a time to a port of loopback. Kafka's clients would do, but the tests fail if they find a client's thread. */
final class Connection implements AutoCloseable {
    static final String PASSWORD = "stand-in-secret";

    final Socket socket;

    /** Logs in with PLAIN, unless the user is null. */
    Connection(int port, String user) throws IOException {
        socket = new Socket(InetAddress.getLoopbackAddress(), port);
        try {
            socket.setTcpNoDelay(true);
            socket.setSoTimeout(30_000);
            if (user != null) {
                logIn(user);
            }
        } catch (IOException failure) {
            socket.close();
            throw failure;
        }
    }

    private void logIn(String user) throws IOException {
        ask(new SaslHandshakeRequestData().setMechanism("PLAIN"), 1);
        byte[] token = ("\0" + user + "\0" + PASSWORD).getBytes(StandardCharsets.UTF_8);
        SaslAuthenticateResponseData response = ask(new SaslAuthenticateRequestData().setAuthBytes(token), 2);
        if (response.errorCode() != 0) {
            throw new IOException(user + " cannot log in: " + response.errorMessage());
        }
    }

    @SuppressWarnings("unchecked")
    <T extends ApiMessage> T ask(ApiMessage request, int version) throws IOException {
        RequestHeader header = new RequestHeader(ApiKeys.forId(request.apiKey()), (short) version, "stand-in", 0);
        ByteBuffer body = RequestUtils.serialize(header.data(), header.headerVersion(), request, (short) version);
        socket.getOutputStream().write(ByteBuffer.allocate(4 + body.remaining()).putInt(body.remaining()).put(body).array());
        DataInputStream input = new DataInputStream(socket.getInputStream());
        byte[] response = new byte[input.readInt()];
        input.readFully(response);
        return (T) AbstractResponse.parseResponse(ByteBuffer.wrap(response), header).data();
    }

    @Override
    public void close() throws IOException {
        socket.close();
    }
}
