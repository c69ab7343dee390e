package kelp;

import java.io.IOException;
import java.net.InetSocketAddress;
import java.util.Map;
import org.apache.zookeeper.server.NIOServerCnxnFactory;
import org.apache.zookeeper.server.ServerCnxn;
import org.apache.zookeeper.server.ZooKeeperServer;

/** As zookeeper.serverCnxnFactory, makes ZooKeeper's tests start a monitor instead of their server. */
public class KelpFactory extends NIOServerCnxnFactory {
  private InetSocketAddress address;
  private int maxConnections;
  private KelpMonitor monitor;

  @Override
  public void configure(InetSocketAddress address, int maxConnections, int backlog, boolean isSecure) {
    this.address = address;
    this.maxConnections = Math.max(maxConnections, 0);
  }

  @Override
  public void startup(ZooKeeperServer server, boolean startsServer) throws IOException {
    monitor = new KelpMonitor(Map.of(
        "dataDir", server.getTxnLogFactory().getSnapDir().getParent(),
        "clientPort", address.getPort(),
        "tickTime", server.getTickTime(),
        "maxClientCnxns", maxConnections));
  }

  @Override
  public void shutdown() {
    if (monitor != null) monitor.stop();
  }

  @Override
  public int getLocalPort() {
    return monitor.port;
  }

  @Override
  public InetSocketAddress getLocalAddress() {
    return address;
  }

  @Override
  public Iterable<ServerCnxn> getConnections() {
    throw new UnsupportedOperationException("the server's connections are not in this JVM");
  }
}
