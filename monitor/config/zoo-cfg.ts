/**
 * Reads a standard zoo.cfg as a monitor's configuration. All errors are reported together, with
 * line and column. An unknown key is only a warning, since ZooKeeper accepts it too; an unknown
 * `kelp.` key is an error.
 *
 * Groups and weights are rejected, because ignoring them would change the quorums.
 */
import type { CertificatePaths } from "../../cluster/auth/certificate-files.ts";
import type { TlsSettings } from "../../cluster/auth/keyring.ts";
import { assert } from "../../cluster/base/assert.ts";
import { trimTrailing } from "../../cluster/base/bytes.ts";
import { configError } from "../../cluster/base/error.ts";
import { closestName } from "../../cluster/config/config-reader.ts";
import { type ConfigText, formatPosition, readEntries, type ZooCfgEntry } from "./properties.ts";
import {
  findIgnoreReason,
  isZooKey,
  type Setting,
  stripKeyPrefix,
  UNSUPPORTED_SECURITY_SETTINGS,
  ZOO_SETTINGS,
  type ZooKey,
} from "./zoo-cfg-keys.ts";
import { parseServer, parseServerId, type ServerLine } from "./zoo-cfg-server.ts";
import { ignoreSslSettings, readSslSettings, type SslSettings } from "./zoo-cfg-tls.ts";

type SettingValue<Key extends ZooKey> =
  (typeof ZOO_SETTINGS)[Key] extends Setting<infer T> ? T : never;

export interface ZooCfg {
  readonly dataDir: string;
  /** `kelp.dataDir`, or the `kelp` subdirectory of `dataDir`. */
  readonly storeDir: string;
  readonly dataLogDir: string;
  readonly tickTimeMs: number;
  readonly initLimit: number;
  readonly syncLimit: number;
  readonly minSessionTimeoutMs: number;
  readonly maxSessionTimeoutMs: number;
  readonly maxClientCnxns: number;
  readonly maxCnxns: number;
  readonly globalOutstandingLimit: number;
  readonly juteMaxBuffer: number;
  readonly reapIntervalMs: number;
  readonly commandWhitelist: ReadonlySet<string>;
  readonly superDigest: string | undefined;
  /** The file that lists the SASL users. If unset, SASL is disabled. */
  readonly jaasFile: string | undefined;
  readonly saslSuperUsers: ReadonlySet<string>;
  readonly allowSaslFailedClients: boolean;
  /** Clients must authenticate with one of these schemes. If unset, they need not. */
  readonly requiredSchemes: readonly string[] | undefined;
  /** Beyond loopback, clientPort admits only certificates from the cluster's CA. */
  readonly requiresCredential: boolean;
  /** Members are dialed at the addresses in this file and in their hellos (see peer-routes.ts). */
  readonly followsPeerAddresses: boolean;
  readonly skipAcl: boolean;
  readonly extendedTypes: boolean;
  readonly enforceQuota: boolean;
  readonly readOnlyMode: boolean;
  readonly quorumListenOnAllIps: boolean;
  readonly reconfigEnabled: boolean;
  readonly clusterKeyFile: string | undefined;
  readonly tls: TlsSettings["mode"];
  /** The znode that contains /kelp, or empty. */
  readonly chroot: string;
  readonly allowUnauthenticatedPeers: boolean;
  /** Size limit of the znode tree. 0 derives it from the heap size. */
  readonly maxTreeBytes: number;
  readonly http: HostPort | undefined;
  /** Listen address and path prefix of the AdminServer. If unset, none is started. */
  readonly adminServer: (HostPort & { readonly commandUrl: string }) | undefined;
  /** Listen address of the embedded controller. If unset, none is started. */
  readonly controller: HostPort | undefined;
  /** Listen address of the dashboard and the admin API, and their URL behind a reverse proxy. */
  readonly dashboard:
    | (HostPort & {
        readonly url: string | undefined;
        readonly certificate: CertificatePaths | undefined;
      })
    | undefined;
  /**
   * The client address from clientPort and clientPortAddress. A server line can specify it instead.
   */
  readonly client: HostPort | undefined;
  /** The TLS-only client address. If set, the x509 scheme is enabled. */
  readonly secureClient: (HostPort & SslSettings) | undefined;
  /** The certificate subject that bypasses all ACLs. */
  readonly x509SuperUser: string | undefined;
  /** The participants in ascending id order. Empty for a standalone monitor. */
  readonly servers: readonly ServerLine[];
  readonly observers: readonly ServerLine[];
  /** Warnings, formatted as `path:line:column: text`. */
  readonly warnings: readonly string[];
}

export interface HostPort {
  readonly host: string;
  readonly port: number;
}

export interface LocalMember {
  /** The server id, or 0 for a standalone monitor without a myid file. */
  readonly id: number;
  /** The same object as `secureClient` if the server has no other client port. */
  readonly client: HostPort;
  readonly secureClient?: HostPort | undefined;
}

const ANY_HOST = "0.0.0.0";

interface ParseState {
  readonly entries: Map<ZooKey, ZooCfgEntry>;
  readonly values: Map<ZooKey, unknown>;
  readonly servers: Map<number, ServerLine>;
  /** The values of `superUser` and `superUser.SUFFIX`, by key. */
  readonly superUsers: Map<string, string>;
  readonly sslEntries: Map<string, ZooCfgEntry>;
  readonly problems: string[];
  readonly warnings: string[];
}

/** Returns the `dynamicConfigFile` path, which the caller reads and passes to `parseZooCfg`. */
export function findDynamicConfigFile(main: ConfigText): string | undefined {
  return readEntries(main).findLast(({ key }) => key === "dynamicConfigFile")?.value;
}

/** Throws CONFIG_INVALID with one line per problem. */
export function parseZooCfg(main: ConfigText, dynamic?: ConfigText): ZooCfg {
  const state: ParseState = {
    entries: new Map(),
    values: new Map(),
    servers: new Map(),
    superUsers: new Map(),
    sslEntries: new Map(),
    problems: [],
    warnings: [],
  };
  for (const entry of readEntries(main)) readEntry(state, entry);
  for (const entry of dynamic === undefined ? [] : readEntries(dynamic)) readEntry(state, entry);
  const cfg = buildConfig(state, main.path);
  if (state.problems.length > 0) throw configError(state.problems.join("\n"));
  assert(cfg !== undefined, "parsing must produce a configuration if it reports no problems");
  return cfg;
}

/** Returns the participants and the observers, in id order. */
export function listServers({ servers, observers }: ZooCfg): ServerLine[] {
  return [...servers, ...observers].sort((left, right) => left.id - right.id);
}

/** Returns the client address of servers whose line has none. */
export function defaultClientAddress({ client, secureClient }: ZooCfg): HostPort | undefined {
  return client ?? secureClient;
}

/**
 * Returns the address that the embedded controller publishes instead of its wildcard address: the
 * host of the member's server line. All members can then share one zoo.cfg.
 */
export function advertisedControllerAddress(cfg: ZooCfg, self: LocalMember): HostPort | undefined {
  const host = listServers(cfg).find(({ id }) => id === self.id)?.addresses[0]?.host;
  if (cfg.controller?.host !== ANY_HOST || host === undefined) return undefined;
  return { host, port: cfg.controller.port };
}

/** Returns a ZooKeeper connect string for the ensemble, with this member first. */
export function buildConnectString(cfg: ZooCfg, self: LocalMember): string {
  const { servers, chroot } = cfg;
  const ownAddress = {
    host: self.client.host === ANY_HOST ? "127.0.0.1" : self.client.host,
    port: self.client.port,
  };
  const others = servers
    .filter(({ id }) => id !== self.id)
    .flatMap((server) => {
      const configured = server.client ?? defaultClientAddress(cfg);
      const [address] = server.addresses;
      if (configured === undefined || address === undefined) return [];
      // A server with a wildcard client address is reachable at its peer host.
      const hasExplicitHost = server.client !== undefined && server.client.host !== ANY_HOST;
      return [{ host: hasExplicitHost ? configured.host : address.host, port: configured.port }];
    });
  return [ownAddress, ...others]
    .map(({ host, port }) => (host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`))
    .join(",")
    .concat(chroot);
}

/**
 * Determines which server this process is. `myid.text` is undefined if `dataDir/myid` does not
 * exist.
 */
export function identifyMember(
  cfg: ZooCfg,
  myid: { readonly path: string; readonly text: string | undefined },
): LocalMember {
  const text = myid.text?.split(/\r?\n/)[0]?.trim();
  const id = text === undefined ? undefined : parseServerId(text);
  if (text !== undefined && id === undefined) {
    throw configError(
      `${myid.path}:1:1: invalid server id "${text}"; expected the N of a server.N line`,
    );
  }
  if (cfg.servers.length === 0) return { id: id ?? 0, ...resolveClientPorts(cfg, undefined) };
  if (id === undefined) {
    const ids = listServers(cfg)
      .map((server) => server.id)
      .join(", ");
    throw configError(`${myid.path} is missing; create it with this server's id (one of ${ids})`);
  }
  const line = listServers(cfg).find((server) => server.id === id);
  if (line !== undefined) return { id, ...resolveClientPorts(cfg, line) };
  throw configError(`${myid.path}:1:1: zoo.cfg has no server.${id} line; add it or correct the id`);
}

/** Clients learn addresses from the server lines, so a line may name either port. */
function resolveClientPorts(cfg: ZooCfg, line: ServerLine | undefined): Omit<LocalMember, "id"> {
  if (cfg.secureClient === undefined)
    return { client: resolveClientAddress("clientPort", cfg.client, line) };
  const { host, port } = cfg.secureClient;
  const [secureLine, plainLine] =
    line?.client?.port === port ? [line, undefined] : [undefined, line];
  const secureClient = resolveClientAddress("secureClientPort", { host, port }, secureLine);
  if (cfg.client === undefined && plainLine?.client === undefined)
    return { client: secureClient, secureClient };
  return { client: resolveClientAddress("clientPort", cfg.client, plainLine), secureClient };
}

function resolveClientAddress(
  key: "clientPort" | "secureClientPort",
  configured: HostPort | undefined,
  line: ServerLine | undefined,
): HostPort {
  const fromServerLine = line?.client;
  if (fromServerLine === undefined && configured === undefined) {
    throw configError(
      "no client port is configured; set clientPort=2181 or append ;2181 to the server line",
    );
  }
  const isConflicting =
    fromServerLine !== undefined &&
    configured !== undefined &&
    (fromServerLine.port !== configured.port ||
      (configured.host !== ANY_HOST && configured.host !== fromServerLine.host));
  if (isConflicting) {
    throw configError(
      `${key} (${configured.host}:${configured.port}) conflicts with server.${line?.id} (${fromServerLine.host}:${fromServerLine.port}); ` +
        "make them equal or remove one",
    );
  }
  return fromServerLine ?? (configured as HostPort);
}

function readEntry(state: ParseState, entry: ZooCfgEntry): void {
  const key = stripKeyPrefix(entry.key);
  const server = /^server\.(.*)$/.exec(key)?.[1];
  if (server !== undefined) readServer(state, entry, server);
  else if (/^(?:group|weight)\b/.test(key)) {
    const reason = "quorum groups and weights are not supported";
    state.problems.push(
      `${formatPosition(entry.position)}: ${entry.key}: ${reason}; remove the line`,
    );
  } else if (isZooKey(key)) readSetting(state, entry, key);
  else if (/^superUser(?:\.|$)/.test(key)) state.superUsers.set(key, entry.value);
  else if (key.startsWith("ssl.")) state.sslEntries.set(key, entry);
  else readUnknownKey(state, entry, key);
}

function readServer(state: ParseState, entry: ZooCfgEntry, idText: string): void {
  const id = parseServerId(idText);
  if (id === undefined) {
    state.problems.push(
      `${formatPosition(entry.position)}: ${entry.key}: invalid server id "${idText}"; expected a number`,
    );
    return;
  }
  if (state.servers.has(id)) {
    state.problems.push(
      `${formatPosition(entry.position)}: server.${id} is defined twice; remove one line`,
    );
    return;
  }
  const server = parseServer(id, entry.value);
  if ("problem" in server) {
    const { path, line, column } = entry.valuePosition;
    const position = formatPosition({ path, line, column: column + server.offset });
    state.problems.push(`${position}: ${entry.key} ${server.problem}`);
    return;
  }
  state.servers.set(id, server);
}

function readSetting(state: ParseState, entry: ZooCfgEntry, key: ZooKey): void {
  const earlier = state.entries.get(key);
  if (earlier !== undefined) {
    const where = `${earlier.position.line}:${earlier.position.column}`;
    state.warnings.push(
      `${formatPosition(entry.position)}: ${entry.key} replaces the value at ${where}`,
    );
  }
  const setting: Setting<unknown> = ZOO_SETTINGS[key];
  state.entries.set(key, entry);
  const value = setting.parse(entry.value);
  if (value === undefined) {
    const valueText = key.endsWith("superDigest") ? "" : ` is "${entry.value.slice(0, 100)}",`;
    state.problems.push(
      `${formatPosition(entry.valuePosition)}: ${entry.key}${valueText} expected ${setting.expects}`,
    );
    return;
  }
  state.values.set(key, value);
}

function readUnknownKey(state: ParseState, entry: ZooCfgEntry, key: string): void {
  const position = formatPosition(entry.position);
  const unsupported = UNSUPPORTED_SECURITY_SETTINGS.get(key);
  if (unsupported !== undefined && entry.value.toLowerCase() !== "false") {
    state.problems.push(`${position}: ${entry.key}: ${unsupported}; set ${entry.key}=false`);
    return;
  }
  const suggestion = closestName(key, Object.keys(ZOO_SETTINGS));
  const hint = suggestion === undefined ? "" : `; did you mean ${suggestion}?`;
  if (key.startsWith("kelp.")) {
    state.problems.push(`${position}: unknown setting ${entry.key}${hint}`);
    return;
  }
  const reason = unsupported ?? findIgnoreReason(key) ?? `unknown setting${hint}`;
  state.warnings.push(`${position}: ${entry.key} is ignored: ${reason}`);
}

function getSetting<Key extends ZooKey>(state: ParseState, key: Key): SettingValue<Key> {
  const value = state.values.has(key) ? state.values.get(key) : ZOO_SETTINGS[key].default;
  return value as SettingValue<Key>;
}

/** Applies defaults and cross-checks. Returns undefined if dataDir is missing. */
function buildConfig(state: ParseState, path: string): ZooCfg | undefined {
  const dataDir = getSetting(state, "dataDir");
  if (!state.entries.has("dataDir")) {
    state.problems.push(
      `${path}: dataDir is missing; set it, for example dataDir=/var/lib/zookeeper`,
    );
  }
  const tickTimeMs = getSetting(state, "tickTime");
  const minTimeout = getSetting(state, "minSessionTimeout");
  const maxTimeout = getSetting(state, "maxSessionTimeout");
  const minSessionTimeoutMs = minTimeout < 0 ? 2 * tickTimeMs : minTimeout;
  const maxSessionTimeoutMs = maxTimeout < 0 ? 20 * tickTimeMs : maxTimeout;
  if (minSessionTimeoutMs > maxSessionTimeoutMs) {
    state.problems.push(
      `${path}: minSessionTimeout (${minSessionTimeoutMs}) is greater than maxSessionTimeout ` +
        `(${maxSessionTimeoutMs}); raise maxSessionTimeout`,
    );
  }
  const client = readListenAddress(state, "clientPortAddress", "clientPort");
  const { servers, observers } = splitServersByRole(state, path);
  if (dataDir === undefined) return undefined;
  const logDir = state.entries.get("dataLogDir");
  if (logDir !== undefined && logDir.value !== dataDir) {
    const reason = "the log is kept in the store, which kelp.dataDir can relocate";
    state.warnings.push(`${formatPosition(logDir.position)}: dataLogDir is not used: ${reason}`);
  }
  return {
    dataDir,
    storeDir: getSetting(state, "kelp.dataDir") ?? `${trimTrailing(dataDir, "/")}/kelp`,
    dataLogDir: getSetting(state, "dataLogDir") ?? dataDir,
    tickTimeMs,
    initLimit: getSetting(state, "initLimit"),
    syncLimit: getSetting(state, "syncLimit"),
    minSessionTimeoutMs,
    maxSessionTimeoutMs,
    maxClientCnxns: getSetting(state, "maxClientCnxns"),
    maxCnxns: getSetting(state, "maxCnxns"),
    globalOutstandingLimit: getSetting(state, "globalOutstandingLimit"),
    juteMaxBuffer: getSetting(state, "jute.maxbuffer"),
    reapIntervalMs: getSetting(state, "kelp.reapIntervalMs"),
    commandWhitelist: getSetting(state, "4lw.commands.whitelist"),
    superDigest: getSetting(state, "DigestAuthenticationProvider.superDigest"),
    jaasFile: getSetting(state, "kelp.jaasFile"),
    saslSuperUsers: new Set(state.superUsers.values()),
    allowSaslFailedClients: getSetting(state, "allowSaslFailedClients"),
    requiredSchemes: readRequiredSchemes(state, path),
    requiresCredential: getSetting(state, "kelp.requireCredential"),
    followsPeerAddresses: getSetting(state, "followPeerAddresses"),
    skipAcl: getSetting(state, "skipACL"),
    extendedTypes: getSetting(state, "extendedTypesEnabled"),
    enforceQuota: getSetting(state, "enforceQuota"),
    readOnlyMode: getSetting(state, "readonlymode.enabled"),
    quorumListenOnAllIps: getSetting(state, "quorumListenOnAllIPs"),
    reconfigEnabled: getSetting(state, "reconfigEnabled"),
    clusterKeyFile: getSetting(state, "kelp.clusterKeyFile"),
    tls: readTlsMode(state, path),
    chroot: getSetting(state, "kelp.chroot"),
    allowUnauthenticatedPeers: getSetting(state, "kelp.allowUnauthenticatedPeers"),
    maxTreeBytes: getSetting(state, "kelp.maxTreeMiB") * 2 ** 20,
    http:
      readListenAddress(state, "kelp.httpAddress", "kelp.httpPort") ??
      readListenAddress(state, "metricsProvider.httpHost", "metricsProvider.httpPort"),
    adminServer: readAdminServer(state),
    controller: readControllerAddress(state, path),
    dashboard: readDashboard(state, path),
    client,
    secureClient: readSecureClient(state, path),
    x509SuperUser: getSetting(state, "X509AuthenticationProvider.superUser"),
    servers,
    observers,
    warnings: state.warnings,
  };
}

function readListenAddress(
  state: ParseState,
  hostKey:
    | "clientPortAddress"
    | "secureClientPortAddress"
    | "kelp.controllerAddress"
    | "kelp.dashboardAddress"
    | "kelp.httpAddress"
    | "metricsProvider.httpHost",
  portKey:
    | "clientPort"
    | "secureClientPort"
    | "kelp.controllerPort"
    | "kelp.dashboardPort"
    | "kelp.httpPort"
    | "metricsProvider.httpPort",
): HostPort | undefined {
  const port = getSetting(state, portKey);
  const host = getSetting(state, hostKey) ?? ANY_HOST;
  if (port !== undefined) return { host, port };
  if (state.entries.has(portKey)) return undefined; // The invalid port is already reported.
  const entry = state.entries.get(hostKey);
  if (entry !== undefined) {
    const problem = `${hostKey} is set but ${portKey} is not; set both or neither`;
    state.problems.push(`${formatPosition(entry.position)}: ${problem}`);
  }
  return undefined;
}

function readSecureClient(state: ParseState, path: string): ZooCfg["secureClient"] {
  const address = readListenAddress(state, "secureClientPortAddress", "secureClientPort");
  if (address === undefined) {
    ignoreSslSettings(state);
    return undefined;
  }
  if (address.port === getSetting(state, "clientPort")) {
    state.problems.push(
      `${path}: clientPort and secureClientPort are both ${address.port}; change or remove one`,
    );
  }
  const hasClusterKey = state.entries.has("kelp.clusterKeyFile");
  return { ...address, ...readSslSettings(state, { path, hasClusterKey }) };
}

/** As in ZooKeeper, `sessionRequireClientSASLAuth` overrides `enforce.auth.*`. */
function readRequiredSchemes(state: ParseState, path: string): readonly string[] | undefined {
  const requiresSasl = getSetting(state, "sessionRequireClientSASLAuth");
  if (!requiresSasl && !getSetting(state, "enforce.auth.enabled")) return undefined;
  const schemes = requiresSasl ? ["sasl"] : getSetting(state, "enforce.auth.schemes");
  if (schemes.length === 0) {
    state.problems.push(
      `${path}: enforce.auth.enabled requires enforce.auth.schemes; set it to sasl or digest`,
    );
  }
  if (schemes.includes("sasl") && !state.entries.has("kelp.jaasFile")) {
    state.problems.push(`${path}: clients must use SASL, but it is disabled; set kelp.jaasFile`);
  }
  if (schemes.includes("x509") && !state.entries.has("secureClientPort")) {
    state.problems.push(`${path}: clients must use x509, but it is disabled; set secureClientPort`);
  }
  const openScheme = schemes.find((scheme) => scheme !== "sasl" && scheme !== "x509");
  if (openScheme !== undefined) {
    state.warnings.push(
      `${path}: enforce.auth.schemes includes ${openScheme}, in which any client can obtain an ` +
        "identity; list only sasl or x509 to keep unknown clients out",
    );
  } else if (!state.entries.has("kelp.clusterKeyFile")) {
    state.warnings.push(
      `${path}: Kelp's daemons do not use ${schemes.join(" or ")} and will be rejected; set kelp.clusterKeyFile to admit them`,
    );
  }
  return schemes;
}

/** Unlike ZooKeeper, Kelp starts the AdminServer only if zoo.cfg enables it or gives it a port. */
function readAdminServer(state: ParseState): ZooCfg["adminServer"] {
  const { entries } = state;
  const isRequested = entries.has("admin.enableServer") || entries.has("admin.serverPort");
  if (!isRequested || !getSetting(state, "admin.enableServer")) return undefined;
  return {
    host: getSetting(state, "admin.serverAddress") ?? ANY_HOST,
    port: getSetting(state, "admin.serverPort"),
    commandUrl: getSetting(state, "admin.commandURL"),
  };
}

/** ZooKeeper's `sslQuorum=true` is accepted only if peers will in fact always use TLS. */
function readTlsMode(state: ParseState, path: string): TlsSettings["mode"] {
  const mode = getSetting(state, "kelp.tls");
  if (mode === "always" && !state.entries.has("kelp.clusterKeyFile")) {
    state.problems.push(`${path}: kelp.tls=always requires kelp.clusterKeyFile`);
  }
  const hasCertificates = mode !== "off" && state.entries.has("kelp.clusterKeyFile");
  if (getSetting(state, "kelp.requireCredential") && !hasCertificates) {
    state.problems.push(
      `${path}: kelp.requireCredential requires kelp.clusterKeyFile, and kelp.tls=auto or always`,
    );
  }
  if (getSetting(state, "sslQuorum") && mode !== "always") {
    state.problems.push(`${path}: sslQuorum requires kelp.tls=always, which uses the cluster's CA`);
  }
  return mode;
}

/** The embedded controller uses the monitor's key, so it requires kelp.clusterKeyFile. */
function readControllerAddress(state: ParseState, path: string): HostPort | undefined {
  const host = "kelp.controllerAddress";
  const controller = readListenAddress(state, host, "kelp.controllerPort");
  const entry = state.entries.get("kelp.controllerPort");
  if (entry !== undefined && !state.entries.has("kelp.clusterKeyFile")) {
    const problem =
      "kelp.controllerPort requires kelp.clusterKeyFile, the key shared with OSDs and operators";
    state.problems.push(`${formatPosition(entry.position)}: ${problem}`);
  }
  if (controller?.host === ANY_HOST && state.servers.size === 0) {
    const problem = `the controller needs an address that other daemons can reach; set ${host}=<local address>`;
    state.problems.push(
      `${entry === undefined ? path : formatPosition(entry.position)}: ${problem}`,
    );
  }
  return controller;
}

function readDashboard(state: ParseState, path: string): ZooCfg["dashboard"] {
  const address = readListenAddress(state, "kelp.dashboardAddress", "kelp.dashboardPort");
  const text = getSetting(state, "kelp.dashboardUrl");
  const url = text === undefined ? undefined : parseOrigin(text);
  if (text !== undefined && url === undefined) {
    const expected = "a URL without a path, such as https://kelp.example.com";
    state.problems.push(`${path}: kelp.dashboardUrl must be ${expected}, got "${text}"`);
  }
  if (address !== undefined && !state.entries.has("kelp.controllerPort")) {
    state.problems.push(`${path}: kelp.dashboardPort requires kelp.controllerPort`);
  }
  const certFile = getSetting(state, "kelp.dashboardCertFile");
  const keyFile = getSetting(state, "kelp.dashboardKeyFile");
  const certificate = certFile && keyFile ? { certFile, keyFile } : undefined;
  if (certificate === undefined && (certFile ?? keyFile) !== undefined) {
    const keys = "kelp.dashboardCertFile and kelp.dashboardKeyFile";
    state.problems.push(`${path}: ${keys} must be set together`);
  }
  return address && { ...address, url, certificate };
}

/** Returns undefined unless the text is an HTTP or HTTPS URL without a path. */
export function parseOrigin(text: string): string | undefined {
  const isOrigin = /^https?:\/\/[^/?#@]+\/?$/i.test(text) && URL.canParse(text);
  return isOrigin ? new URL(text).origin : undefined;
}

function splitServersByRole(
  state: ParseState,
  path: string,
): { servers: readonly ServerLine[]; observers: readonly ServerLine[] } {
  const all = [...state.servers.values()].sort((left, right) => left.id - right.id);
  const servers = all.filter(({ role }) => role === "participant");
  const observers = all.filter(({ role }) => role === "observer");
  if (servers.length === 0 && observers.length > 0) {
    state.problems.push(`${path}: all servers are observers; make them participants`);
  }
  if (getSetting(state, "peerType") === "observer" && observers.length === 0) {
    state.warnings.push(
      `${path}: peerType=observer has no effect; append :observer to this server's line`,
    );
  }
  if (servers.length > 0 && servers.length % 2 === 0) {
    const fewer = servers.length - 1;
    state.warnings.push(
      `${path}: ${servers.length} servers tolerate no more failures than ${fewer}; use an odd number`,
    );
  }
  return { servers, observers };
}
