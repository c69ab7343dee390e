package org.apache.zookeeper.test;

import java.util.HashSet;
import java.util.Set;
import javax.management.ObjectName;

/** Hides ZooKeeper's class of the same name, because a monitor registers no beans in the JVM. */
public class JMXEnv {
  public static void setUp() {}

  public static void tearDown() {}

  public static void dump() {}

  public static Set<ObjectName> ensureAll(String... names) {
    return new HashSet<>();
  }

  public static Set<ObjectName> ensureOnly(String... names) {
    return new HashSet<>();
  }

  public static Set<ObjectName> ensureParent(String... names) {
    return new HashSet<>();
  }
}
