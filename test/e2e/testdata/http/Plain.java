import java.net.URI;
import java.net.http.*;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse.BodyHandlers;
import java.util.Arrays;

/** Appends, reads and follows with Java's own client. The argument is the URL of a topic's records. */
class Plain {
    public static void main(String[] args) throws Exception {
        var http = HttpClient.newHttpClient();
        var records = HttpRequest.newBuilder(URI.create(args[0]));
        byte[] value = {0, -1, 13, 10};
        var tail = http.send(records.copy().header("Accept", "text/event-stream").build(), BodyHandlers.ofLines());
        http.send(records.copy().header("Logd-Key", "k").POST(BodyPublishers.ofByteArray(value)).build(), BodyHandlers.discarding());
        var read = http.send(HttpRequest.newBuilder(URI.create(args[0] + "/0")).build(), BodyHandlers.ofByteArray());
        if (!Arrays.equals(value, read.body())) throw new AssertionError(read);
        tail.body().filter(line -> line.contains("\"key\":\"k\"")).findFirst().orElseThrow();
        var refused = http.send(records.POST(BodyPublishers.ofByteArray(new byte[2 << 20])).build(), BodyHandlers.ofString());
        System.out.println(refused.statusCode() + " " + refused.body().replaceAll("(?s).*\"reason\":\"(\\w+).*", "$1"));
    }
}
