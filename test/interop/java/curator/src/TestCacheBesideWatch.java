package org.apache.curator.framework.recipes.cache;

import static org.awaitility.Awaitility.await;

import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.RetryOneTime;
import org.apache.curator.test.TestingServer;
import org.apache.zookeeper.Watcher;
import org.junit.jupiter.api.Test;

/** Kelp's addition to Curator's tests. On ZooKeeper 3.8, the one-shot watch freezes the cache. */
public class TestCacheBesideWatch {
  @Test
  public void testCacheKeepsUpdating() throws Exception {
    try (var server = new TestingServer();
        var client = CuratorFrameworkFactory.newClient(server.getConnectString(), new RetryOneTime(1));
        var cache = CuratorCache.build(client, "/services")) {
      client.start();
      client.create().forPath("/services");
      cache.start();
      client.create().forPath("/services/first");
      await().until(cache::size, size -> size == 2);

      client.checkExists().usingWatcher((Watcher) event -> {}).forPath("/services");
      for (int i = 0; i < 10; i++) client.create().forPath("/services/" + i);
      await().until(cache::size, size -> size == 12);
    }
  }
}
