/**
 * The port on which a monitor, controller or gateway offers the admin API and the dashboard.
 *
 * The daemon only accepts connections. On the first one it starts a child process (main.ts), and it
 * passes every socket to that process, as inetd does. HTTP requests therefore cannot delay Paxos or
 * crash the daemon, and a dashboard that is never opened uses no memory. If the child exits or
 * hangs, the next connection starts a new one.
 */

import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { hostname } from "node:os";
import { CertificateFiles } from "../../cluster/auth/certificate-files.ts";
import {
  type CertificateChoice,
  toCertificateHosts,
} from "../../cluster/auth/https-certificate.ts";
import type { Keyring, TlsSettings } from "../../cluster/auth/keyring.ts";
import { AdaptiveTimeout } from "../../cluster/base/adaptive-timeout.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import type { Log, LogLevel } from "../../cluster/base/log.ts";
import { registerDaemon } from "../../cluster/coordination/registration.ts";
import { formatAddress, isLoopbackHost, parseAddress } from "../../cluster/net/address.ts";
import { ConnectionTable } from "../../cluster/net/connection-table.ts";
import { type FloatingIp, listenOnFloatingIp } from "../../cluster/net/floating-ip.ts";
import { locateEntryPoint } from "../../cluster/runtime/installation.ts";
import type { Metrics } from "../../cluster/runtime/metrics.ts";
import type { Shutdown } from "../../cluster/runtime/shutdown.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";

/** Connections that have been accepted but not yet passed to the child. */
const MAX_WAITING_CONNECTIONS = 256;
/** The child is killed if it takes no connection for this long while one is waiting. */
const MIN_CHILD_TIMEOUT_MS = 30_000;
/** A child that is still starting gets the maximum, because its successor would be no faster. */
const MAX_CHILD_TIMEOUT_MS = 8 * MIN_CHILD_TIMEOUT_MS;
/** How long the child may take to release its volume locks when the daemon shuts down. */
export const CHILD_DRAIN_MS = 3_000;
const CHILD_MODULE = locateEntryPoint("admin/daemon/main.js");

export interface AdminSettings {
  /** The name of the daemon, such as "mon.1". */
  readonly name: string;
  readonly coordinator: string;
  /** The contents of a key file. */
  readonly clusterKeys: string;
  readonly tls: TlsSettings;
  /** `host:port`. Port 0 picks a free port. */
  readonly listen: string;
  /** The origin at which browsers reach this port through a reverse proxy. */
  readonly publicUrl?: string | undefined;
  /** Undefined means plain HTTP. */
  readonly https: CertificateChoice | undefined;
  readonly logLevel: LogLevel;
}

export interface AdminPortOptions extends Omit<AdminSettings, "clusterKeys" | "tls" | "https"> {
  /** The port's certificate. If undefined, `chooseCertificate` selects one or plain HTTP. */
  readonly https?: CertificateChoice | undefined;
  readonly floatingIp?: FloatingIp | undefined;
  /** Must have the cluster key. */
  readonly keyring: Keyring;
  /** The daemon's metrics, for `GET /v1/metrics`. */
  readonly metrics?: Pick<Metrics, "expose">;
  readonly log: Log;
  readonly shutdown: Shutdown;
}

export type ToChild =
  | { readonly type: "start"; readonly settings: AdminSettings }
  | { readonly type: "connection" }
  | {
      readonly type: "metrics";
      readonly page?: Awaited<ReturnType<Metrics["expose"]>> | undefined;
    };
/**
 * "ready": the child can take connections. "accepted": it has taken the last one that was sent.
 * "readMetrics": it asks for a "metrics" message.
 */
export type FromChild = { readonly type: "ready" | "readMetrics" | "accepted" };

/**
 * Returns the port's certificate, or undefined for plain HTTP. An explicit `https` wins.
 *
 * Otherwise the port uses the cluster's CA, because it carries secrets, unless it is on loopback or
 * behind a proxy. The TLS modes `always` and `off` override both conditions.
 */
export function chooseCertificate(
  options: Pick<AdminPortOptions, "https" | "keyring" | "listen" | "publicUrl">,
): CertificateChoice | undefined {
  const { https, keyring, listen, publicUrl } = options;
  if (https !== undefined) return https;
  const { mode } = keyring.tls;
  const isExposed = publicUrl === undefined && !isLoopbackHost(parseAddress(listen).host);
  return mode === "always" || (mode === "auto" && isExposed) ? "cluster" : undefined;
}

/** Resolves with the URL of the bound address. Rejects with CANNOT_LISTEN or CONFIG_INVALID. */
export async function openAdminPort(options: AdminPortOptions): Promise<string> {
  const { listen, floatingIp, log, shutdown } = options;
  const { host } = parseAddress(listen);
  let https = chooseCertificate(options);
  // Read the certificate's files now, to report a mistake at startup. The child starts later, and
  // falls back on these contents if the files are unusable by then.
  if (typeof https === "object") {
    const files = await CertificateFiles.open(https);
    https = { ...https, fallback: await files.current() };
  }
  let child: AdminChild | undefined;
  const timeout = new AdaptiveTimeout(MIN_CHILD_TIMEOUT_MS, MAX_CHILD_TIMEOUT_MS);
  // Under --systemd, the supervisor passes on a socket that outlives this process (invariant N8).
  // That socket is bound to all addresses, so connections are dropped unless they are for the
  // host's own address or a floating one.
  const { KELP_DASHBOARD_FD } = process.env;
  const socketOptions = { pauseOnConnect: true, noDelay: true };
  const server = createServer(socketOptions, (socket) => {
    socket.on("error", () => {});
    const floating = [floatingIp, ...(floatingIp?.extras ?? [])].map((each) => each?.current);
    const isServedAddress = [host, ...floating].includes(socket.localAddress ?? "");
    if (KELP_DASHBOARD_FD && !isServedAddress) {
      socket.destroy();
      return;
    }
    if (child === undefined || child.hasExited)
      child = new AdminChild({ ...options, https }, timeout);
    child.pass(socket);
  });
  // Errors after binding come from accept(), such as EMFILE. Ignore them; the client retries.
  server.on("error", () => {});
  const endpoint = KELP_DASHBOARD_FD ? { fd: Number(KELP_DASHBOARD_FD) } : parseAddress(listen);
  await once(server.listen(endpoint), "listening").catch((cause: Error) => {
    const message = `cannot listen on ${listen} for the admin API: ${cause.message}`;
    throw new ClusterError("CANNOT_LISTEN", message, { cause });
  });
  const closeFloating = listenOnFloatingIp(server, floatingIp, { log, ...socketOptions });
  const close = async (): Promise<void> => {
    server.close();
    void closeFloating?.();
    await child?.drain();
  };
  shutdown.register({ name: "admin port", phase: "stop accepting", close });
  const { address, port } = server.address() as AddressInfo;
  const scheme = https === undefined ? "http" : "https";
  return `${scheme}://${formatAddress(KELP_DASHBOARD_FD ? host : address, port)}`;
}

/** Lists the port in the coordinator, where gateways and `kelp dashboard` look for it. */
export function registerDashboard(
  client: ZooKeeperClient,
  { name, publicUrl }: Pick<AdminSettings, "name" | "publicUrl">,
  { url, shutdown, fail }: { url: string; shutdown: Shutdown; fail(error: unknown): void },
): void {
  const daemon = {
    address: url.slice(url.indexOf("//") + 2),
    publicUrl: publicUrl ?? url,
    nonce: process.pid,
    host: hostname(),
    version: "",
    uuid: name,
  };
  const registration = registerDaemon({ client, kind: "dashboard", name, daemon, onFailure: fail });
  shutdown.register({ name: "dashboard", phase: "drain", close: () => registration.stop() });
}

/** One child process, and the connections that are waiting to be passed to it. */
class AdminChild {
  /** True once the child takes no more connections, even if it is still shutting down. */
  hasExited = false;
  readonly #process: ChildProcess;
  /** Sockets that the child has not accepted yet, oldest first. */
  readonly #sockets = new Set<Socket>();
  /** The same sockets without `#sending`. The table closes one when too many are waiting. */
  readonly #waiting = new ConnectionTable<Socket>({
    capacity: MAX_WAITING_CONNECTIONS,
    close: (socket) => this.#closeSocket(socket),
  });
  readonly #log: Log;
  /** The socket in flight. Only one is sent at a time, because Node's queue allows no eviction. */
  #sending: Socket | undefined;
  #isReady = false;
  readonly #timeout: AdaptiveTimeout;
  #watchdog: NodeJS.Timeout | undefined;

  constructor(options: AdminPortOptions, timeout: AdaptiveTimeout) {
    const { name, coordinator, keyring, listen, publicUrl, https, logLevel, metrics, log } =
      options;
    this.#log = log;
    this.#timeout = timeout;
    this.#process = fork(CHILD_MODULE, {
      // Linux may divide the CPU between sessions, and the child must not use up the daemon's share.
      detached: true,
      execArgv: [],
      serialization: "advanced",
      stdio: ["ignore", "ignore", "inherit", "ipc"],
    });
    this.#process.on("error", (error) => this.#fail(error));
    this.#process.on("exit", (code, signal) => this.#fail(signal ?? code));
    this.#process.on("message", (message: FromChild) => this.#onMessage(message, metrics));
    const { credential } = keyring;
    const clusterKeys = keyring.exportClusterKeys();
    const ownHosts = [parseAddress(listen).host, publicUrl && new URL(publicUrl).hostname];
    // The Helm chart passes the name of its Service.
    const { KELP_DASHBOARD_HOST: alias } = process.env;
    const hosts = toCertificateHosts([...(keyring.tls.hosts ?? []), ...ownHosts, alias]);
    // A daemon with a credential always uses TLS. The child gets the cluster key instead of the
    // credential, so it needs the mode "always" to do the same.
    const tls: TlsSettings = { ...keyring.tls, hosts, ...(credential && { mode: "always" }) };
    this.#send({
      type: "start",
      settings: { name, coordinator, clusterKeys, tls, listen, publicUrl, https, logLevel },
    });
  }

  pass(socket: Socket): void {
    this.#sockets.add(socket);
    this.#waiting.add(socket, socket.remoteAddress);
    if (this.#sockets.size === 1) this.#restartWatchdog();
    this.#sendNext();
  }

  #onMessage(message: FromChild, metrics: AdminPortOptions["metrics"]): void {
    switch (message.type) {
      case "accepted":
        // The child has its own descriptor for the socket, so the connection stays open.
        if (this.#sending !== undefined) this.#closeSocket(this.#sending);
        this.#sending = undefined;
        this.#sendNext();
        this.#restartWatchdog();
        return;
      case "ready":
        this.#isReady = true;
        this.#sendNext();
        this.#restartWatchdog();
        return;
      case "readMetrics":
        Promise.resolve(metrics?.expose()).then(
          (page) => this.#send({ type: "metrics", page }),
          () => this.#send({ type: "metrics", page: undefined }),
        );
        return;
    }
  }

  #closeSocket(socket: Socket): void {
    socket.destroy();
    this.#sockets.delete(socket);
  }

  #sendNext(): void {
    const [socket] = this.#sockets;
    if (!this.#isReady || this.#sending !== undefined || socket === undefined) return;
    this.#sending = socket;
    this.#waiting.delete(socket);
    this.#send({ type: "connection" }, socket);
  }

  /**
   * Asks the child to exit, and kills it after CHILD_DRAIN_MS. The delay lets it release its volume
   * locks, so that their next holders need not blocklist it.
   */
  async drain(): Promise<void> {
    if (this.#isReady && !this.hasExited && this.#process.connected) {
      this.hasExited = true;
      this.#process.disconnect();
      await once(this.#process, "exit", { signal: AbortSignal.timeout(CHILD_DRAIN_MS) }).catch(() =>
        this.#log.warn("the admin API process did not exit in time; killing it"),
      );
    }
    this.#kill();
  }

  #kill(): void {
    this.hasExited = true;
    clearTimeout(this.#watchdog);
    this.#process.kill("SIGKILL");
    for (const socket of this.#sockets.values()) socket.destroy();
  }

  #restartWatchdog(): void {
    clearTimeout(this.#watchdog);
    if (this.#sockets.size === 0) return;
    const timeout = this.#timeout;
    const timeoutMs = this.#isReady ? timeout.currentMs(performance.now()) : timeout.maxMs;
    this.#watchdog = setTimeout(() => {
      // Count the timeout as a slow response, so that the next child gets more time. A killed child
      // cannot show that it was only slow.
      timeout.observe(timeoutMs, performance.now());
      this.#fail("not responding");
    }, timeoutMs).unref();
  }

  #fail(reason: unknown): void {
    if (!this.hasExited) this.#log.error("the admin API process ended", { reason });
    this.#kill();
  }

  /** Ignores errors: a send fails only if the child has ended, which `#fail` handles. */
  #send(message: ToChild, socket?: Socket): void {
    if (!this.#process.connected) return;
    // Without keepOpen, Node takes the socket and never closes it if the child dies first.
    this.#process.send(message, socket, { keepOpen: true }, () => {});
  }
}
