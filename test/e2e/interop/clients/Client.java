import static java.nio.charset.StandardCharsets.UTF_8;

import io.grpc.*;
import io.grpc.netty.NettyChannelBuilder;
import java.io.*;
import java.util.*;
import java.util.concurrent.*;
import java.util.zip.InflaterInputStream;

/** Makes the calls that package interop asks for, with grpc-java. */
public class Client {
    static final Map<String, ClientCall<byte[], byte[]>> calls = new ConcurrentHashMap<>();

    static final MethodDescriptor.Marshaller<byte[]> BYTES = new MethodDescriptor.Marshaller<>() {
        public InputStream stream(byte[] message) {
            return new ByteArrayInputStream(message);
        }

        public byte[] parse(InputStream message) {
            try {
                return message.readAllBytes();
            } catch (IOException e) {
                throw new UncheckedIOException(e);
            }
        }
    };

    public static void main(String[] args) throws IOException {
        Channel channel = NettyChannelBuilder.forTarget(args[0]).usePlaintext().build();
        var input = new BufferedReader(new InputStreamReader(System.in), 1 << 16);
        for (String line; (line = input.readLine()) != null; ) {
            String[] words = line.split(" ", -1);
            var call = calls.get(words[0]);
            if (words[1].equals("start")) {
                start(channel, words);
            } else if (call != null) {
                switch (words[1]) {
                    case "send" -> call.sendMessage(unpack(words[2]));
                    case "close" -> call.halfClose();
                    case "cancel" -> {
                        calls.remove(words[0]);
                        call.cancel("cancelled", null);
                    }
                }
            }
        }
    }

    static void start(Channel channel, String[] words) {
        String number = words[0];
        var method = MethodDescriptor.newBuilder(BYTES, BYTES).setFullMethodName(words[2].substring(1))
            .setType(words[3].equals("unary") ? MethodDescriptor.MethodType.UNARY : MethodDescriptor.MethodType.BIDI_STREAMING);
        var options = CallOptions.DEFAULT.withCompression(words[5]);
        if (!words[4].equals("0")) {
            options = options.withDeadlineAfter(Long.parseLong(words[4]), TimeUnit.MILLISECONDS);
        }
        var metadata = new Metadata();
        for (int i = 6; i < words.length; i++) {
            String[] field = words[i].split(":", -1);
            byte[] value = Base64.getDecoder().decode(field[1]);
            if (field[0].endsWith("-bin")) {
                metadata.put(Metadata.Key.of(field[0], Metadata.BINARY_BYTE_MARSHALLER), value);
            } else {
                metadata.put(Metadata.Key.of(field[0], Metadata.ASCII_STRING_MARSHALLER), new String(value, UTF_8));
            }
        }
        var call = channel.newCall(method.build(), options);
        calls.put(number, call);
        call.start(new ClientCall.Listener<>() {
            public void onHeaders(Metadata header) {
                System.out.println(number + " header" + fieldsOf(header));
            }

            public void onMessage(byte[] message) {
                System.out.println(number + " message " + encode(message));
                call.request(1);
            }

            public void onClose(Status status, Metadata trailer) {
                calls.remove(number);
                String text = status.getDescription() + (status.getCause() == null ? "" : ": " + status.getCause());
                System.out.println(number + " end " + status.getCode().value() + " " + encode(text.getBytes(UTF_8)) + fieldsOf(trailer));
            }
        }, metadata);
        call.request(1);
    }

    static String fieldsOf(Metadata metadata) {
        var fields = new StringBuilder();
        for (String name : metadata.keys()) {
            if (name.endsWith("-bin")) {
                fields.append(" " + name + ":" + encode(metadata.get(Metadata.Key.of(name, Metadata.BINARY_BYTE_MARSHALLER))));
            } else if (!name.startsWith(":")) {
                fields.append(" " + name + ":" + encode(metadata.get(Metadata.Key.of(name, Metadata.ASCII_STRING_MARSHALLER)).getBytes(UTF_8)));
            }
        }
        return fields.toString();
    }

    static byte[] unpack(String text) throws IOException {
        try (var plain = new InflaterInputStream(new ByteArrayInputStream(Base64.getDecoder().decode(text)))) {
            return plain.readAllBytes();
        }
    }

    static String encode(byte[] value) {
        return Base64.getEncoder().encodeToString(value);
    }
}
