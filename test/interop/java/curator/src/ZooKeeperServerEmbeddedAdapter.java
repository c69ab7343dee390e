package org.apache.curator.test;

import kelp.KelpMonitor;

/** Hides Curator's class of the same name, so that TestingServer and TestingCluster start monitors. */
public class ZooKeeperServerEmbeddedAdapter implements ZooKeeperMainFace {
  private KelpMonitor monitor;

  @Override
  public void start(QuorumPeerConfigBuilder config) {
    try {
      monitor = new KelpMonitor(config.buildProperties());
    } catch (Exception error) {
      throw new FailedServerStartException(error);
    }
  }

  @Override
  public int getClientPort() {
    return monitor.port;
  }

  @Override
  public void kill() {
    close();
  }

  @Override
  public void close() {
    if (monitor != null) monitor.stop();
  }
}
