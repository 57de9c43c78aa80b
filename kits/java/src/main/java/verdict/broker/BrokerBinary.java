package verdict.broker;

import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;

/** Locates the {@code verdict} binary. */
final class BrokerBinary {
    private BrokerBinary() {}

    /**
     * Returns the binary named by the environment variable {@code VERDICT_BINARY}, or else the one bundled in the jar.
     * The bundled binary is unpacked into the user's cache directory once per build.
     */
    static Path find() {
        String override = System.getenv("VERDICT_BINARY");
        if (override != null && !override.isEmpty()) {
            return Path.of(override);
        }
        try {
            Path unpacked = cache().resolve("verdict").resolve(checksum()).resolve("verdict");
            if (!Files.isExecutable(unpacked)) {
                unpack(unpacked);
            }
            return unpacked;
        } catch (IOException error) {
            throw new UncheckedIOException("failed to unpack the broker; set VERDICT_BINARY instead", error);
        }
    }

    private static String checksum() throws IOException {
        try (InputStream sum = resource("program.sha256")) {
            return new String(sum.readAllBytes(), StandardCharsets.US_ASCII).strip();
        }
    }

    /** Uses an atomic rename, so that a concurrent process never sees a partial file. */
    private static void unpack(Path target) throws IOException {
        Files.createDirectories(target.getParent());
        Path temporary = Files.createTempFile(target.getParent(), "verdict", ".part");
        try (InputStream binary = resource("program")) {
            Files.copy(binary, temporary, StandardCopyOption.REPLACE_EXISTING);
            if (!temporary.toFile().setExecutable(true)) {
                throw new IOException("failed to make " + temporary + " executable");
            }
            Files.move(temporary, target, StandardCopyOption.ATOMIC_MOVE);
        } finally {
            Files.deleteIfExists(temporary);
        }
    }

    private static InputStream resource(String name) throws IOException {
        InputStream stream = BrokerBinary.class.getResourceAsStream(name);
        if (stream == null) {
            throw new IOException("this jar was built without a broker");
        }
        return stream;
    }

    private static Path cache() {
        String override = System.getenv("XDG_CACHE_HOME");
        return override != null && !override.isEmpty()
                ? Path.of(override)
                : Path.of(System.getProperty("user.home"), ".cache");
    }
}
