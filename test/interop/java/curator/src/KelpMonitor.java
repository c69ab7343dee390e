package kelp;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Collectors;
import org.apache.zookeeper.server.quorum.QuorumPeerConfig;

/** A monitor that runs in monitor-host.ts, which describes the protocol. */
public class KelpMonitor {
  /** The number of stopped monitors that had a client session. */
  static final AtomicInteger USED_COUNT = new AtomicInteger();

  /** ZooKeeper reads these settings from system properties, with the prefix "zookeeper.". */
  private static final List<String> PROPERTIES = List.of(
      "DigestAuthenticationProvider.superDigest", "extendedTypesEnabled", "skipACL", "enforceQuota");
  private static final int MIN_REAP_INTERVAL_MS = 1000;

  private final Socket socket;
  private final BufferedReader responses;
  public final int port;

  public KelpMonitor(Map<?, ?> zooCfg) throws IOException {
    var settings = new LinkedHashMap<Object, Object>();
    for (String key : PROPERTIES) {
      String value = System.getProperty("zookeeper." + key);
      if (value != null) settings.put(key, value);
    }
    int reapIntervalMs = Integer.getInteger("znode.container.checkIntervalMs", 60_000);
    settings.put("kelp.reapIntervalMs", Math.max(MIN_REAP_INTERVAL_MS, reapIntervalMs));
    settings.put("reconfigEnabled", QuorumPeerConfig.isReconfigEnabled());
    settings.putAll(zooCfg);
    String request = settings.entrySet().stream()
        .map(entry -> entry.getKey() + "=" + entry.getValue())
        .collect(Collectors.joining("\t", "", "\n"));

    socket = new Socket(InetAddress.getLoopbackAddress(), Integer.getInteger("kelp.hostPort"));
    responses = new BufferedReader(new InputStreamReader(socket.getInputStream()));
    socket.getOutputStream().write(request.getBytes(StandardCharsets.UTF_8));
    String response = String.valueOf(responses.readLine());
    if (!response.startsWith("port ")) {
      socket.close();
      throw new IOException("the monitor did not start: " + response);
    }
    port = Integer.parseInt(response.substring("port ".length()));
  }

  public synchronized void stop() {
    if (socket.isClosed()) return;
    try (socket) {
      socket.shutdownOutput();
      if ("used".equals(responses.readLine())) USED_COUNT.incrementAndGet();
    } catch (IOException error) {
      throw new UncheckedIOException(error);
    }
  }
}
