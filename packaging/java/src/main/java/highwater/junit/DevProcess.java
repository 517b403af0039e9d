package highwater.junit;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.MILLISECONDS;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeoutException;

/// Runs `highwater dev` as a child that cannot outlive this process.
final class DevProcess {
    private static final int LOG_TAIL_LINES = 100;

    private final Process child;
    private final Duration timeout;
    private final ByteArrayOutputStream log = new ByteArrayOutputStream();
    private final Future<Long> logCopied;

    DevProcess(List<String> arguments, Duration timeout) {
        var command = new ArrayList<>(List.of(binary(), "dev", "--ready-file=-", "--exit-on-stdin-close"));
        command.addAll(arguments);
        try {
            child = new ProcessBuilder(command).start();
        } catch (IOException failure) {
            throw new BrokerException("cannot run the binary; set HIGHWATER_BIN", failure);
        }
        this.timeout = timeout;
        logCopied = inBackground("highwater-log", () -> child.getErrorStream().transferTo(log));
    }

    static String binary() {
        String given = System.getenv("HIGHWATER_BIN");
        return given == null || given.isEmpty() ? "highwater" : given;
    }

    /// Returns the JSON that the broker prints once it accepts requests.
    Map<String, Object> waitUntilReady() {
        String line;
        try {
            line = await(inBackground("highwater-ready", child.inputReader(UTF_8)::readLine));
        } catch (ExecutionException | InterruptedException | TimeoutException failure) {
            stop();
            throw new BrokerException("the broker was not ready within " + timeout + "\n" + log(), failure);
        }
        if (line == null) {
            stop();
            throw new BrokerException("the broker failed to start\n" + log());
        }
        return Json.object(Json.parse(line));
    }

    String log() {
        return log.toString(UTF_8);
    }

    String logTail() {
        List<String> lines = log().lines().toList();
        return String.join("\n", lines.subList(Math.max(0, lines.size() - LOG_TAIL_LINES), lines.size()));
    }

    void stop() {
        try {
            child.getOutputStream().close();
            await(child.onExit());
            await(logCopied);
        } catch (IOException | ExecutionException | InterruptedException | TimeoutException failure) {
            child.destroyForcibly();
            throw new BrokerException("killed the broker, which did not exit", failure);
        }
    }

    private <T> T await(Future<T> future) throws ExecutionException, InterruptedException, TimeoutException {
        return future.get(timeout.toMillis(), MILLISECONDS);
    }

    private static <T> Future<T> inBackground(String name, Callable<T> work) {
        var task = new FutureTask<>(work);
        Thread.ofPlatform().name(name).daemon().start(task);
        return task;
    }
}
