/** The servers that an `Ensemble` can run, and zoo.cfg presets for them. */
import { existsSync } from "node:fs";
import { libraryPath } from "../java-libraries.ts";
import { KELP_SCRIPT } from "../kelp-script.ts";

export interface ServerKind {
  readonly name: string;
  /** The command line, to which the path of zoo.cfg is appended. */
  readonly command: readonly string[];
}

const JAVA = "/usr/bin/java";
/** Includes the jars that the server needs and that Debian's zookeeper.jar does not reference. */
const CLASS_PATH = [
  "zookeeper",
  "slf4j-simple",
  "servlet-api",
  "netty-all",
  "netty-codec",
  "netty-handler",
  "netty-resolver",
  "netty-transport-native-unix-common",
].map((name) => `/usr/share/java/${name}.jar`);

const QUICK_START = ["-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"];

export const KELP: ServerKind = {
  name: "Kelp",
  command: [process.execPath, KELP_SCRIPT, "monitor", "--config"],
};
/** With JVM options that favour startup time, for tests. */
export const APACHE = apache(CLASS_PATH, QUICK_START);
/** The release that the monitors follow, from Maven Central. Debian's is older. */
export const APACHE_REFERENCE = apache([libraryPath("zookeeper", "*")], QUICK_START);
/** With upstream's JVM options, for benchmarks. */
export const APACHE_AS_SHIPPED = apache(CLASS_PATH, ["-Xmx1000m"]);

/** For `interopTool`. `zooinspector` is the only command that the package installs in PATH. */
export const APACHE_TOOL = { command: "zooinspector", debianPackage: "zookeeper" };

/** Digest credentials of the superuser in `INTEROP_SETTINGS`, which bypass all ACLs. */
export const SUPER_CREDENTIALS = "super:test";
export const SUPER_DIGEST = "super:D/InIHSb7yEEbrWz8b9l71RjZJU=";

/** Enables the optional features. Disables fsync, because these tests do not cut power. */
export const INTEROP_SETTINGS = {
  maxClientCnxns: 0,
  "4lw.commands.whitelist": "*",
  extendedTypesEnabled: true,
  "DigestAuthenticationProvider.superDigest": SUPER_DIGEST,
  forceSync: "no",
};

export const BENCH_SETTINGS = { ...INTEROP_SETTINGS, forceSync: "yes" };

/** Lowers the minimum session timeout to 400 ms, so that expiry tests are quick. */
export const SHORT_SESSION_SETTINGS = {
  tickTime: 200,
  initLimit: 100,
  syncLimit: 50,
  maxSessionTimeout: 20_000,
  extendedTypesEnabled: true,
};

/** Returns why Apache ZooKeeper cannot run here, or undefined if it can. */
export function checkApacheInstalled(): string | undefined {
  const missing = [JAVA, ...CLASS_PATH].filter((file) => !existsSync(file));
  if (missing.length === 0) return undefined;
  return `missing ${missing.join(", ")}: run apt-get install zookeeper libslf4j-java`;
}

function apache(classPath: readonly string[], jvmOptions: readonly string[]): ServerKind {
  const command = [
    // Kill the JVM even if this process dies without running its exit handlers.
    ...["setpriv", "--pdeathsig", "KILL"],
    ...[JAVA, ...jvmOptions, "-cp", classPath.join(":")],
    "-Djava.awt.headless=true",
    "-Dzookeeper.admin.enableServer=false",
    "-Dzookeeper.jmx.log4j.disable=true",
    // Disable container reaping, which would consume a zxid at an arbitrary moment.
    "-Dznode.container.checkIntervalMs=2000000000",
    "org.apache.zookeeper.server.quorum.QuorumPeerMain",
  ];
  return { name: "Apache ZooKeeper", command };
}
