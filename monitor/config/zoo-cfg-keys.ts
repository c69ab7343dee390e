/**
 * The zoo.cfg settings that Kelp supports, rejects or ignores. ZooKeeper turns an unknown key into
 * the Java property `zookeeper.<key>`, so keys are accepted with or without that prefix.
 */
import { TLS_MODES, type TlsSettings } from "../../cluster/auth/keyring.ts";
import { trimTrailing } from "../../cluster/base/bytes.ts";
import { validatePath } from "../../cluster/zookeeper/protocol/path.ts";
import { MAX_REQUEST_BYTES } from "../message/limits.ts";
import { parsePort } from "./zoo-cfg-server.ts";

export interface Setting<T> {
  readonly default: T;
  /** Describes valid values, completing "expected ...". */
  readonly expects: string;
  parse(text: string): T | undefined;
}

const MAX_INT = 2 ** 31 - 1;
/**
 * Default interval between scans for empty containers and expired TTL znodes (ZooKeeper's
 * znode.container.checkIntervalMs).
 */
export const REAP_INTERVAL_MS = 60_000;
const MIN_REAP_INTERVAL_MS = 1_000;

function integer(options: {
  readonly min: number;
  readonly max?: number;
  readonly default: number;
}): Setting<number> {
  const max = options.max ?? MAX_INT;
  const parse = (text: string): number | undefined => {
    const value = /^[+-]?\d{1,10}$/.test(text) ? Number(text) : Number.NaN;
    return value >= options.min && value <= max ? value : undefined;
  };
  return { default: options.default, expects: `a number from ${options.min} to ${max}`, parse };
}

function text(fallback: string | undefined, expects: string): Setting<string | undefined> {
  return { default: fallback, expects, parse: (value) => (value === "" ? undefined : value) };
}

function flag(fallback: boolean): Setting<boolean> {
  const parse = (value: string): boolean | undefined =>
    new Map([
      ["true", true],
      ["false", false],
    ]).get(value.toLowerCase());
  return { default: fallback, expects: "true or false", parse };
}

/**
 * ZooKeeper skips ACL checks only for "yes". "true" would leave them enabled there, so it is
 * rejected here.
 */
const skipAcl: Setting<boolean> = {
  default: false,
  expects: "yes or no",
  parse: (value) => (value === "yes" ? true : value === "no" ? false : undefined),
};

const port: Setting<number | undefined> = {
  default: undefined,
  expects: "a port from 1 to 65535",
  parse: parsePort,
};

const portOrAny: Setting<number | undefined> = {
  default: undefined,
  expects: `${port.expects}, or 0 for any free port`,
  parse: (text) => (text === "0" ? 0 : parsePort(text)),
};

const requestBytes = integer({ min: 1024, max: MAX_REQUEST_BYTES, default: 0xfffff });
/** Maximum request size. Unlike ZooKeeper, Kelp puts an upper limit on this setting. */
const juteMaxBuffer: Setting<number> = {
  ...requestBytes,
  expects: `${requestBytes.expects}, because a request has to fit into one message between monitors`,
};

/** A session timeout. As in ZooKeeper, -1 selects the default. */
const timeoutMs = integer({ min: -1, default: -1 });

function splitList(value: string): string[] {
  return value
    .split(",")
    .map((item) => item.trim())
    .filter((item) => item);
}

const commandList: Setting<ReadonlySet<string>> = {
  default: new Set(["srvr"]),
  expects: "a comma-separated list of four-letter commands, or *",
  parse: (value) => new Set(splitList(value)),
};
const schemeList: Setting<readonly string[]> = {
  default: [],
  expects: "a comma-separated list of digest, sasl, x509 or ip",
  parse: (value) => {
    const schemes = splitList(value);
    return schemes.every((name) => ["digest", "sasl", "x509", "ip"].includes(name))
      ? schemes
      : undefined;
  },
};
const digest: Setting<string | undefined> = {
  default: undefined,
  expects: "super:<base64 of SHA-1>, as DigestAuthenticationProvider prints it",
  parse: (value) => (/^[^:]+:[A-Za-z0-9+/]+=*$/.test(value) ? value : undefined),
};

const urlPath: Setting<string> = {
  default: "/commands",
  expects: "a URL path such as /commands",
  parse: (value) => (/^\/[\w./-]*$/.test(value) ? trimTrailing(value, "/") : undefined),
};

/** As in ZooKeeper, the role in the server line takes precedence. */
const peerType: Setting<string> = {
  default: "participant",
  expects: "participant or observer",
  parse: (value) => ["participant", "observer"].find((role) => role === value.toLowerCase()),
};

const tlsMode: Setting<TlsSettings["mode"]> = {
  default: "auto",
  expects: "auto, always or off",
  parse: (value) => TLS_MODES.find((mode) => mode === value),
};

/** The path in the cluster's connect string. */
const chroot: Setting<string> = {
  default: "",
  expects: "a znode path such as /storage",
  parse: (value) => (value !== "/" && validatePath(value) === undefined ? value : undefined),
};

export const ZOO_SETTINGS = {
  dataDir: text(undefined, "a directory"),
  dataLogDir: text(undefined, "a directory"),
  dynamicConfigFile: text(undefined, "a file"),
  clientPort: port,
  clientPortAddress: text(undefined, "a local address"),
  clientPortListenBacklog: integer({ min: -1, default: -1 }),
  secureClientPort: port,
  secureClientPortAddress: text(undefined, "a local address"),
  tickTime: integer({ min: 1, default: 3000 }),
  initLimit: integer({ min: 1, default: 10 }),
  syncLimit: integer({ min: 1, default: 5 }),
  minSessionTimeout: timeoutMs,
  maxSessionTimeout: timeoutMs,
  maxClientCnxns: integer({ min: 0, default: 60 }),
  maxCnxns: integer({ min: 0, default: 0 }),
  globalOutstandingLimit: integer({ min: 1, default: 10_000 }),
  quorumListenOnAllIPs: flag(false),
  reconfigEnabled: flag(false),
  peerType,
  "4lw.commands.whitelist": commandList,
  "DigestAuthenticationProvider.superDigest": digest,
  "X509AuthenticationProvider.superUser": text(undefined, "a subject such as CN=admin,O=Example"),
  allowSaslFailedClients: flag(false),
  sessionRequireClientSASLAuth: flag(false),
  "enforce.auth.enabled": flag(false),
  "enforce.auth.schemes": schemeList,
  skipACL: skipAcl,
  extendedTypesEnabled: flag(false),
  enforceQuota: flag(false),
  "readonlymode.enabled": flag(false),
  "jute.maxbuffer": juteMaxBuffer,
  "admin.enableServer": flag(true),
  "admin.serverAddress": text(undefined, "a local address"),
  /** As in ZooKeeper, 0 selects any free port. */
  "admin.serverPort": integer({ min: 0, max: 65_535, default: 8080 }),
  "admin.commandURL": urlPath,
  "metricsProvider.httpHost": text("0.0.0.0", "a local address"),
  "metricsProvider.httpPort": port,
  "kelp.allowUnauthenticatedPeers": flag(false),
  "kelp.chroot": chroot,
  "kelp.clusterKeyFile": text(undefined, "the path of the cluster key file"),
  "kelp.controllerAddress": text(undefined, "a local address"),
  "kelp.controllerPort": port,
  "kelp.dashboardAddress": text(undefined, "a local address"),
  "kelp.dashboardCertFile": text(undefined, "the path of a PEM certificate"),
  "kelp.dashboardKeyFile": text(undefined, "the path of a PEM private key"),
  "kelp.dashboardPort": port,
  "kelp.dashboardUrl": text(undefined, "a URL such as https://kelp.example.com"),
  "kelp.dataDir": text(undefined, "a directory"),
  "kelp.httpAddress": text(undefined, "a local address"),
  "kelp.httpPort": portOrAny,
  "kelp.jaasFile": text(undefined, "the path of a JAAS file"),
  "kelp.maxTreeMiB": integer({ min: 0, default: 0 }),
  "kelp.requireCredential": flag(false),
  "kelp.tls": tlsMode,
  /** Has no prefix, because older builds refuse an unknown `kelp.` key after a rollback. */
  followPeerAddresses: flag(false),
  sslQuorum: flag(false),
  /** How often the leader deletes empty container znodes and expired TTL znodes. */
  "kelp.reapIntervalMs": integer({ min: MIN_REAP_INTERVAL_MS, default: REAP_INTERVAL_MS }),
} as const satisfies Readonly<Record<string, Setting<unknown>>>;

export type ZooKey = keyof typeof ZOO_SETTINGS;

/**
 * Security settings that Kelp does not implement. Ignoring them would give less protection than the
 * file asks for, so enabling one is an error.
 */
export const UNSUPPORTED_SECURITY_SETTINGS: ReadonlyMap<string, string> = new Map([
  ["quorum.auth.serverRequireSasl", "peers do not use SASL; use kelp.clusterKeyFile"],
  ["quorum.auth.learnerRequireSasl", "peers do not use SASL; use kelp.clusterKeyFile"],
  ["admin.forceHttps", "the AdminServer does not support TLS"],
]);

/** Ignored key prefixes, with the reason to log. The first match applies. */
const IGNORED_PREFIXES: readonly (readonly [start: string, reason: string])[] = [
  ["autopurge.", "Kelp has no snapshot or log files to purge"],
  ["snapCount", "Kelp writes no snapshot files"],
  ["snapSizeLimitInKb", "Kelp writes no snapshot files"],
  ["snapshot.", "Kelp writes no snapshot files"],
  ["preAllocSize", "LevelDB manages the log files"],
  ["forceSync", "Kelp always syncs a write before acknowledging it"],
  ["fsync.", "Kelp always syncs a write before acknowledging it"],
  ["authProvider.", "kelp.jaasFile enables the sasl scheme, and secureClientPort enables x509"],
  ["kerberos.", "Kerberos is not supported"],
  ["sasl", "SASL users are read from the Server section of kelp.jaasFile"],
  ["java.security.auth.login.config", "name the JAAS file with kelp.jaasFile"],
  ["quorum.auth.", "peers do not use SASL; use kelp.clusterKeyFile"],
  ["quorum.cnxn", "Kelp has no quorum connection threads"],
  ["localSessions", "sessions are local in read-only mode, and global otherwise"],
  ["standaloneEnabled", "a single server is an ensemble of one"],
  ["electionAlg", "Kelp uses Paxos for leader election"],
  ["leaderServes", "the leader always serves clients"],
  ["cnxTimeout", "Kelp's transport has its own timeouts"],
  ["multiAddress.", "multiple addresses per server are always accepted"],
  ["observerMasterPort", "observers always follow the leader"],
  ["syncEnabled", "observers always sync their log"],
  ["metricsProvider.", "Prometheus metrics are served on kelp.httpPort"],
  ["serverCnxnFactory", "Kelp has a single connection implementation"],
  ["jvm.", "there is no JVM"],
  ["version", "the version of the membership is kept in the store"],
];

export function findIgnoreReason(key: string): string | undefined {
  return IGNORED_PREFIXES.find(([start]) => key.startsWith(start))?.[1];
}

/** Removes the `zookeeper.` prefix. */
export function stripKeyPrefix(key: string): string {
  return key.startsWith("zookeeper.") ? key.slice("zookeeper.".length) : key;
}

export function isZooKey(key: string): key is ZooKey {
  return Object.hasOwn(ZOO_SETTINGS, key);
}
