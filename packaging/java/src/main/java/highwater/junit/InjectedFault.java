package highwater.junit;

import java.time.Duration;
import java.util.Map;

/// A [Fault] that a broker has.
public final class InjectedFault {
    private final long id;
    private final Client client;

    InjectedFault(long id, Client client) {
        this.id = id;
        this.client = client;
    }

    /// Its `id` in [Controls#faults].
    public long id() {
        return id;
    }

    /// The number of requests that it has disturbed or counted so far.
    public long fired() {
        return Json.number(client.get("/faults/" + id), "fired");
    }

    /// Waits until it has fired that often.
    public void waitUntilFired(long times, Duration timeout) {
        client.waitFor("fired", Map.of("fault", id, "times", times), timeout);
    }

    /// Removes the fault and ends its delays.
    public void remove() {
        client.delete("/faults/" + id);
    }
}
