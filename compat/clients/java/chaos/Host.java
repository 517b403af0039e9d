import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;

/**
 * Runs many pipelines in one JVM, until its standard input is closed. Prints its loopback port.
 *
 * <p>A connection stands for one process of {@code python/chaos_pipelines.py}: its first line has
 * the arguments, and the rest is the standard input and output.
 */
final class Host {
    private static final int BACKLOG = 256;

    static void main() throws IOException {
        var listener = new ServerSocket(0, BACKLOG, InetAddress.ofLiteral("127.0.0.1"));
        Thread.ofPlatform().daemon().start(() -> accept(listener));
        System.out.println(listener.getLocalPort());
        System.in.readAllBytes();
        System.exit(0);
    }

    private static void accept(ServerSocket listener) {
        try {
            while (true) {
                var connection = listener.accept();
                Thread.ofPlatform().start(() -> serve(connection));
            }
        } catch (IOException error) {
            error.printStackTrace();
            System.exit(1);
        }
    }

    private static void serve(Socket connection) {
        try (connection) {
            var input = new BufferedReader(new InputStreamReader(connection.getInputStream()));
            var output = new PrintStream(connection.getOutputStream(), true);
            var app = application(input, output);
            try {
                Pipelines.run(app);
                output.println("done " + String.join(" ", app.database()));
            } catch (Exception error) {
                output.println(error + ", caused by " + error.getCause());
            }
            // Closing with unread input would reset the connection.
            connection.shutdownOutput();
            input.skip(Long.MAX_VALUE);
        } catch (IOException error) {
            error.printStackTrace();
        }
    }

    private static Application application(BufferedReader input, PrintStream output)
            throws IOException {
        var arguments = List.of(input.readLine().split(" "));
        var settings = new HashMap<String, String>();
        for (var setting : arguments.subList(2, arguments.size())) {
            var pair = setting.split("=", 2);
            settings.put(pair[0], pair[1]);
        }
        var name = arguments.getFirst();
        var isMistaken = arguments.get(1).equals("mistaken");
        return new Application(name, isMistaken, settings, input, output, new ArrayList<>());
    }
}
