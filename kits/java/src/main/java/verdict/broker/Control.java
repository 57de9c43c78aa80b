package verdict.broker;

import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse;
import java.net.http.HttpResponse.BodyHandlers;
import java.time.Duration;
import java.util.Map;

/** The HTTP client for a broker's control API. */
final class Control {
    /** Longer than the slowest control request, which is a restart. */
    private static final Duration REQUEST_TIMEOUT = Duration.ofSeconds(60);

    /** Connects directly to the broker, ignoring any system proxy. */
    private static final HttpClient CLIENT =
            HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).proxy(HttpClient.Builder.NO_PROXY).build();

    private final String url;

    Control(String url) {
        this.url = url;
    }

    /** Sends a GET request and returns the parsed JSON response. {@code extraWait} extends the timeout. */
    Object get(String path, Duration extraWait) {
        return Json.read(request("GET", path, null, extraWait));
    }

    /** Sends a POST request and returns the parsed JSON response. */
    Map<String, Object> post(String path, Map<String, Object> body) {
        return Json.object(Json.read(request("POST", path, body, Duration.ZERO)));
    }

    /** Sends a request and returns the response body. */
    String request(String method, String path, Map<String, Object> body, Duration extraWait) {
        HttpRequest request = HttpRequest.newBuilder(URI.create(url + path))
                .timeout(REQUEST_TIMEOUT.plus(extraWait))
                .method(method, body == null ? BodyPublishers.noBody() : BodyPublishers.ofString(Json.write(body)))
                .build();
        HttpResponse<String> response;
        try {
            response = CLIENT.send(request, BodyHandlers.ofString());
        } catch (IOException error) {
            throw new VerdictException("no response from the broker", error);
        } catch (InterruptedException error) {
            Thread.currentThread().interrupt();
            throw new VerdictException("interrupted while waiting for the broker", error);
        }
        if (response.statusCode() >= 400) {
            throw new VerdictException(String.valueOf(Json.object(Json.read(response.body())).get("error")));
        }
        return response.body();
    }
}
