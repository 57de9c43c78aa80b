package verdict.broker;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;

/** A {@code verdict serve} process with the control API enabled. It uses free ports and persists no data. */
final class BrokerProcess implements AutoCloseable {
    /** Startup normally takes a few milliseconds, so a broker that exceeds this limit is stuck. */
    private static final int START_TIMEOUT_S = 30;

    private static final int STOP_TIMEOUT_S = 10;

    /** The URL of the control API. */
    final String control;

    private final Process process;
    private final Path log;
    private volatile boolean started;

    BrokerProcess(int brokers, Map<String, String> settings) {
        List<String> command = new ArrayList<>(List.of(BrokerBinary.find().toString(), "serve", "--ephemeral"));
        // The stdin pipe closes when this JVM exits for any reason, which stops the broker.
        command.addAll(List.of("--listen", "127.0.0.1:0", "--control", "127.0.0.1:0", "--until-stdin-closes"));
        if (brokers != 1) {
            command.addAll(List.of("--brokers", Integer.toString(brokers)));
        }
        settings.forEach((name, value) -> command.addAll(List.of("-o", name + "=" + value)));
        try {
            log = Files.createTempFile("verdict", ".log");
            log.toFile().deleteOnExit();
            process = new ProcessBuilder(command).redirectError(log.toFile()).start();
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
        CompletableFuture.delayedExecutor(START_TIMEOUT_S, TimeUnit.SECONDS).execute(this::killUnlessStarted);
        BufferedReader stdout = process.inputReader(StandardCharsets.UTF_8);
        readAddress(stdout, "verdict listens on ");
        control = readAddress(stdout, "control on ");
        started = true;
    }

    private void killUnlessStarted() {
        if (!started) {
            process.destroyForcibly();
        }
    }

    private String readAddress(BufferedReader stdout, String prefix) {
        String line = null;
        try {
            line = stdout.readLine();
        } catch (IOException error) {
            // Treat a read error as the end of the output.
        }
        if (line == null || !line.startsWith(prefix)) {
            String stderr = log();
            close();
            throw new VerdictException(
                    "verdict failed to start: expected \"" + prefix + "...\", got " + line + "\n" + stderr);
        }
        return line.substring(prefix.length()).split(" ")[0];
    }

    /** Returns the broker's log so far. */
    String log() {
        try {
            return Files.readString(log);
        } catch (IOException error) {
            return error.toString();
        }
    }

    @Override
    public void close() {
        process.destroy();
        try {
            process.waitFor(STOP_TIMEOUT_S, TimeUnit.SECONDS);
        } catch (InterruptedException error) {
            Thread.currentThread().interrupt();
        }
        process.destroyForcibly();
        log.toFile().delete();
    }
}
