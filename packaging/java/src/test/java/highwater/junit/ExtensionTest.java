package highwater.junit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;
import static org.junit.platform.engine.discovery.DiscoverySelectors.selectClass;

import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.ProxySelector;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;
import org.junit.platform.launcher.listeners.SummaryGeneratingListener;

/// Surefire skips the static classes, so only these tests run them.
class ExtensionTest {
    private static final Set<Path> DIRECTORIES = new HashSet<>();

    static class Lifetimes {
        @RegisterExtension static TestBroker shared = TestBroker.builder().build();
        @RegisterExtension TestBroker own = TestBroker.builder().strict().build();

        @Test
        void outer() {
            DIRECTORIES.addAll(List.of(shared.dataDir().orElseThrow(), own.dataDir().orElseThrow()));
        }

        @Nested
        class Inner {
            @Test
            void inner() {
                outer();
            }
        }
    }

    static class Loses {
        @RegisterExtension TestBroker broker = TestBroker.builder().topics("orders").strict().build();

        @Test
        void loses() throws Exception {
            broker.produce("orders", NewRecord.of("lost"));
            var reset = List.of("group", "reset-offsets", "late", "--topic=orders", "--to-latest", "--execute");
            assertEquals(0, ContractTest.spawn(broker, reset).waitFor());
        }
    }

    static class Fails {
        @RegisterExtension TestBroker broker = TestBroker.builder().topics("orders").build();

        @Test
        void fails() {
            broker.produce("orders", NewRecord.of("recovered"));
            broker.crash();
            broker.restart(); // Logs the recovery.
            broker.records("orders", 1, Duration.ofSeconds(30));
            fail("on purpose");
        }
    }

    @Test
    void staticBrokerServesItsClassAndTheOtherOneTest() {
        assertEquals(List.of(), failuresOf(Lifetimes.class));
        assertEquals(3, DIRECTORIES.size());
        assertFalse(DIRECTORIES.stream().anyMatch(Files::exists));
    }

    @Test
    void strictFailsATestThatLosesRecords() {
        Throwable failure = failuresOf(Loses.class).getFirst();
        assertEquals("strict: groups have skipped 1 record(s)", failure.getMessage());
        assertTrue(failure.getSuppressed()[0].getMessage().contains("0 of 1 delivered"));
    }

    @Test
    void failedTestGetsTheReportAndTheLog() {
        String text = failuresOf(Fails.class).getFirst().getSuppressed()[0].getMessage();
        assertTrue(text.contains("no group has read a topic\nlog of the broker:"), text);
    }

    @Test
    void controlsIgnoreTheDefaultProxy() throws IOException {
        ProxySelector before = ProxySelector.getDefault();
        try (var refusing = new Socket()) {
            refusing.bind(new InetSocketAddress("127.0.0.1", 0));
            ProxySelector.setDefault(ProxySelector.of((InetSocketAddress) refusing.getLocalSocketAddress()));
            try (var broker = TestBroker.builder().build().start()) {
                assertTrue(broker.isRunning());
            }
        } finally {
            ProxySelector.setDefault(before);
        }
    }

    private static List<Throwable> failuresOf(Class<?> tests) {
        var listener = new SummaryGeneratingListener();
        var request = LauncherDiscoveryRequestBuilder.request().selectors(selectClass(tests)).build();
        LauncherFactory.create().execute(request, listener);
        return listener.getSummary().getFailures().stream().map(failure -> failure.getException()).toList();
    }
}
