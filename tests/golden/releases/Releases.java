import java.lang.reflect.Method;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;

/**
 * Prints src/kafka/api_table/releases.tsv from the clients of each release.
 * Usage: java Releases.java slf4j-api.jar kafka-clients-2.1.1.jar kafka-clients-2.2.2.jar ...
 */
public class Releases {
    public static void main(String[] jars) throws Exception {
        URL logging = Path.of(jars[0]).toUri().toURL();
        for (String jar : List.of(jars).subList(1, jars.length)) {
            URL[] path = {logging, Path.of(jar).toUri().toURL()};
            Class<?> keys = new URLClassLoader(path).loadClass("org.apache.kafka.common.protocol.ApiKeys");
            List<String> ranges = new ArrayList<>();
            for (Object api : keys.getEnumConstants()) {
                int newest = newestStable(api);
                if (isOfBrokers(api) && newest >= 0) {
                    ranges.add(keys.getField("id").get(api) + ":" + newest);
                }
            }
            String release = jar.replaceAll(".*-(\\d+\\.\\d+)\\.\\d+\\.jar", "$1");
            System.out.println(release + "\t" + String.join(" ", ranges));
        }
    }

    static int newestStable(Object api) throws Exception {
        try {
            Method stable = api.getClass().getMethod("latestVersion", boolean.class);
            return (Short) stable.invoke(api, false);
        } catch (NoSuchMethodException before35) {
            return (Short) api.getClass().getMethod("latestVersion").invoke(api);
        }
    }

    /** With ZooKeeper or with KRaft. */
    static boolean isOfBrokers(Object api) throws Exception {
        try {
            Object type = api.getClass().getField("messageType").get(api);
            Collection<?> listeners = (Collection<?>) type.getClass().getMethod("listeners").invoke(type);
            return listeners.stream().anyMatch(listener -> listener.toString().endsWith("BROKER"));
        } catch (NoSuchFieldException | NoSuchMethodException before28) {
            return true;
        }
    }
}
