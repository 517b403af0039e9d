package highwater.junit;

import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse;
import java.net.http.HttpResponse.BodyHandlers;
import java.time.Duration;
import java.util.HashMap;
import java.util.Map;

/// The HTTP client of the control API, which docs/reference/controls.yaml describes.
final class Client {
    private final HttpClient http =
            HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).proxy(HttpClient.Builder.NO_PROXY).build();
    private final URI url;
    private final Duration timeout;

    Client(String url, Duration timeout) {
        this.url = URI.create(url);
        this.timeout = timeout;
    }

    Object get(String path) {
        return send("GET", path, "", timeout);
    }

    Object post(String path, Map<String, ?> body) {
        return send("POST", path, Json.write(body), timeout);
    }

    void delete(String path) {
        send("DELETE", path, "", timeout);
    }

    Object waitFor(String name, Map<String, ?> fields, Duration limit) {
        Map<String, Object> body = new HashMap<>(fields);
        body.put("timeout_ms", limit.toMillis());
        return send("POST", "/wait/" + name, Json.write(body), timeout.plus(limit));
    }

    void close() {
        http.shutdownNow();
    }

    private Object send(String method, String path, String body, Duration limit) {
        var request = HttpRequest.newBuilder(url.resolve(path)).method(method, BodyPublishers.ofString(body));
        HttpResponse<String> response;
        Object result;
        try {
            response = http.send(request.timeout(limit).build(), BodyHandlers.ofString());
            result = Json.parse(response.body());
        } catch (IOException | InterruptedException | IllegalArgumentException failure) {
            throw new BrokerException(method + " " + url.resolve(path) + " failed", failure);
        }
        if (response.statusCode() != 200) {
            throw new BrokerException((String) Json.object(result).get("error"));
        }
        return result;
    }
}
