/**
 * The keeper runs keepalived for as long as its agent renews a lease. Under systemd, it is the only
 * part of Kelp that may configure the network (invariant N13).
 *
 *   agent (kelp) --- Unix socket ---> keeper (kelp-address) ---> keepalived
 *
 * The lease outlasts a restart of the agent, but a hung agent loses the address. The keeper exits
 * when the lease ends, and the next request starts another.
 *
 * The keeper does not authenticate requests. Under systemd, the socket's permissions admit only the
 * user kelp. keeper-client.ts describes the requests.
 */
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { readFile, rm, writeFile } from "node:fs/promises";
import { connect, createServer, isIP, type Socket } from "node:net";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as delay } from "node:timers/promises";
import { promisify } from "node:util";
import { messageOf } from "../../cluster/base/error.ts";
import { usageError } from "../../cluster/base/operation-error.ts";
import { SerialQueue } from "../../cluster/base/waiters.ts";
import { ipOf } from "../../cluster/coordination/endpoint.ts";
import { holdsIp } from "../../cluster/net/floating-ip.ts";
import { lockDirectory } from "../layout/lock.ts";
import { planVrrp, type VrrpPlan } from "./keepalived-config.ts";
import { CLEANUP_FILE, type KeeperRequest, LEASE_MS, OK, SOCKET_FILE } from "./keeper-client.ts";

const MAX_CONNECTIONS = 16;
const MAX_REQUEST_LENGTH = 4_096;
const COMMAND_TIMEOUT_MS = 5_000;
/** keepalived releases the address at once, and exits a second later. */
const STOP_TIMEOUT_MS = 2_000;
/** After an unexpected exit, renewals fail until keepalived has run for this long. */
const STABLE_MS = 5_000;
/** Long enough for two ARP requests. */
const PROBE_MS = 1_200;
const PINGS_PER_WATCHDOG_TIMEOUT = 4;
const DISCARD_PORT = 9;
/** The bits of CAP_NET_ADMIN and CAP_NET_RAW in a capability mask. */
const NETWORK_CAPABILITIES = 0x3000n;
const SYSTEMD_SOCKET_FD = 3;
const CONFIG_FILE = "keepalived.conf";

/** A running keepalived process. It runs one VRRP instance per address. */
interface Instance {
  plan: VrrpPlan;
  /** The IPs that the host had at the last renewal. */
  held: readonly string[];
  readonly process: ChildProcess;
  readonly exited: Promise<unknown>;
}

/** Starts serving requests. Without systemd, returns at once if another keeper has the lock. */
export async function runKeeper(directory: string): Promise<void> {
  const { LISTEN_PID, WATCHDOG_USEC } = process.env;
  // With socket activation, systemd passes the listening socket and runs only one keeper.
  const isActivated = LISTEN_PID === `${process.pid}`;
  if (!isActivated) {
    const hasLock = await lockDirectory(directory);
    if (!hasLock) return;
  }
  const path = join(directory, SOCKET_FILE);
  const keeper = new Keeper(directory);
  await keeper.removeAddresses();
  await rm(path, { force: true });
  const server = createServer({ allowHalfOpen: true }, (socket) => keeper.serve(socket));
  server.maxConnections = MAX_CONNECTIONS;
  await once(server.listen(isActivated ? { fd: SYSTEMD_SOCKET_FD } : { path }), "listening");
  server.on("error", () => {});
  process.on("SIGTERM", keeper.exit);
  const ping = () => void run("systemd-notify", "WATCHDOG=1").catch(logError);
  const pingMs = Number(WATCHDOG_USEC) / 1_000 / PINGS_PER_WATCHDOG_TIMEOUT;
  if (isActivated && pingMs > 0) setInterval(ping, pingMs);
}

class Keeper {
  readonly #directory: string;
  readonly #queue = new SerialQueue();
  /** The timer that ends the lease, and with it this process. */
  #lease = setTimeout(() => this.exit(), LEASE_MS);
  #instance: Instance | undefined;
  /** The last log message of each VRRP instance. */
  readonly #lastMessages = new Map<string | undefined, string>();
  #crashedAtMs = Number.NEGATIVE_INFINITY;

  constructor(directory: string) {
    this.#directory = directory;
  }

  /** Stops keepalived and exits, after the requests that are already queued. */
  readonly exit = (): void => {
    void this.#queue.run(() => this.#stop().finally(() => process.exit()));
  };

  serve(socket: Socket): void {
    let text = "";
    socket.setEncoding("utf8").on("error", () => {});
    socket.setTimeout(LEASE_MS, () => socket.destroy());
    socket.on("data", (chunk) => {
      text += chunk;
      if (text.length > MAX_REQUEST_LENGTH) socket.destroy();
    });
    const respond = async (): Promise<void> => {
      const response = await this.#handle(text).then(() => OK, messageOf);
      socket.end(response);
    };
    socket.on("end", () => void this.#queue.run(respond));
  }

  async #handle(text: string): Promise<void> {
    const request: KeeperRequest = JSON.parse(text);
    // `exit` only joins the queue, so the response is sent before the process ends.
    if (request.type === "release") return await this.#stop().then(this.exit);
    // While keepalived is not running, any request postpones the exit. While it is running, only a
    // renewal whose plan was applied may extend the lease.
    if (this.#instance === undefined) this.#lease.refresh();
    const plan = planVrrp(request);
    if (request.type === "check") {
      await requireUsable(plan.ips);
      return await requireUnanswered(ipOf(plan.address), plan.device);
    }
    await this.#apply(plan);
    clearTimeout(this.#lease);
    this.#lease = setTimeout(this.exit, Math.min(request.leaseMs, LEASE_MS));
    if (performance.now() - this.#crashedAtMs < STABLE_MS)
      throw usageError("keepalived exited unexpectedly");
  }

  /**
   * Starts keepalived, or makes it reload a changed configuration. A change of the first address or
   * of the interface restarts it. Also resets the connections to IPs that have left this host since
   * the last renewal.
   */
  async #apply(plan: VrrpPlan): Promise<void> {
    const instance = this.#instance;
    if (instance?.plan.address !== plan.address || instance.plan.device !== plan.device) {
      await this.#stop();
      return await this.#start(plan);
    }
    const lost = instance.held.filter((ip) => !holdsIp(ip));
    instance.held = listManagedIps(instance).filter(holdsIp);
    await Promise.all(lost.map(resetConnections));
    if (instance.plan.config !== plan.config) {
      await this.#configure(plan, listManagedIps(instance));
      instance.plan = plan;
      instance.process.kill("SIGHUP");
    }
  }

  /**
   * Writes keepalived.conf and the cleanup file for `plan`. `managed` lists the IPs that keepalived
   * may have already. For the other IPs, it first checks that the host can use them, and kills any
   * sockets that are left over on them.
   */
  async #configure({ ips, device, config }: VrrpPlan, managed: readonly string[]): Promise<void> {
    const added = ips.filter((ip) => !managed.includes(ip));
    if (added.length > 0) await requireUsable(added);
    // An NFS client reconnects from the same port. A stale socket from an earlier time as the
    // holder would answer that client instead of resetting its connection.
    await Promise.all(added.map(killSockets)).catch(logError);
    // Use "flush": "delete" would end the batch at an address that the host lacks.
    const cleanup = [...managed, ...added].map((ip) => `address flush dev ${device} to ${ip}\n`);
    await writeFile(join(this.#directory, CLEANUP_FILE), cleanup.join(""));
    await writeFile(join(this.#directory, CONFIG_FILE), config);
  }

  async #start(plan: VrrpPlan): Promise<void> {
    await this.#configure(plan, []);
    const pathOf = (name: string) => join(this.#directory, name);
    const version = isIP(ipOf(plan.address));
    // Let servers bind an address before it arrives, so that no connection is refused afterwards.
    await writeFile(`/proc/sys/net/ipv${version}/ip_nonlocal_bind`, "1").catch(logError);
    // An IPv4 address that the host receives after the floating one is a secondary address.
    // Without this setting, the kernel would delete it together with the floating one.
    if (version === 4)
      await writeFile("/proc/sys/net/ipv4/conf/all/promote_secondaries", "1").catch(logError);
    const args = ["--vrrp", "--dont-fork", "--dont-respawn", "--log-console", "--no-syslog"];
    // From version 2.3 on, keepalived locks a PID file in /run for its BFD process, even with --vrrp.
    // The keeper's user cannot create that file, and keepalived then reports that it already runs.
    const hasBfd = await supportsBfd();
    if (hasBfd) args.push("--no_bfd");
    for (const option of ["pid", "vrrp_pid"]) {
      await rm(pathOf(option), { force: true });
      args.push(`--${option}=${pathOf(option)}`);
    }
    args.push(`--use-file=${pathOf(CONFIG_FILE)}`);
    // If the keeper is killed, the kernel signals keepalived, which releases the address.
    const child = spawn("setpriv", ["--pdeathsig", "TERM", "keepalived", ...args], {
      detached: true,
      // With NOTIFY_SOCKET, keepalived would report its own state as that of the unit.
      env: { ...process.env, NOTIFY_SOCKET: undefined },
      stdio: ["ignore", "ignore", "pipe"],
    });
    createInterface({ input: child.stderr }).on("error", logError).on("line", this.#log);
    // The VRRP subprocess shares the pipe, so "close" means that it has ended too.
    const exited = once(child, "close").catch(logError);
    this.#instance = { plan, held: [], process: child, exited };
    const onExit = async (): Promise<void> => {
      // Ignore an exit that #stop has requested: it clears #instance before it sends the signal.
      if (this.#instance?.process !== child) return;
      this.#crashedAtMs = performance.now();
      await this.#stop();
    };
    void exited.then(() => this.#queue.run(onExit)).catch(logError);
  }

  /** Stops keepalived, removes its addresses, and resets the connections to them. */
  async #stop(): Promise<void> {
    if (this.#instance === undefined) return;
    const { held, process: child, exited } = this.#instance;
    const ips = listManagedIps(this.#instance);
    this.#instance = undefined;
    const served = ips.filter((ip) => held.includes(ip) || holdsIp(ip));
    child.kill("SIGTERM");
    const killGroup = (): void => {
      if (child.pid) process.kill(-child.pid, "SIGKILL");
    };
    const timer = setTimeout(killGroup, STOP_TIMEOUT_MS);
    await exited;
    clearTimeout(timer);
    await this.removeAddresses(ips);
    await Promise.all(served.map(resetConnections));
  }

  /**
   * Removes the addresses in the cleanup file, which a killed keepalived may have left behind.
   * Usually there are none. `ips` does not select what is removed: a failure, such as a missing
   * file, is ignored unless the host still has one of `ips`.
   */
  async removeAddresses(ips: readonly string[] = []): Promise<void> {
    const path = join(this.#directory, CLEANUP_FILE);
    await run("ip", "-batch", path).catch((error: unknown) => {
      if (ips.some(holdsIp)) throw error;
    });
    await rm(path, { force: true });
  }

  /**
   * Forwards a line of keepalived's log, unless it repeats the previous one of the same VRRP
   * instance. A sole candidate would otherwise log each of its own advertisements.
   */
  readonly #log = (line: string): void => {
    // Compare lines without their timestamp.
    const message = line.slice(line.indexOf(": "));
    const name = /^: \((kelp\d*)\)/.exec(message)?.[1];
    if (message !== this.#lastMessages.get(name)) process.stderr.write(`${line}\n`);
    this.#lastMessages.set(name, message);
  };
}

/** Returns the planned IPs, and any that have left the plan but are not yet released. */
function listManagedIps({ plan, held }: Instance): string[] {
  return [...new Set([...plan.ips, ...held])];
}

/** Throws unless this process can run keepalived, and the host has none of `ips` yet. */
async function requireUsable(ips: readonly string[]): Promise<void> {
  const [, mask = "0"] =
    /^CapEff:\t(\w+)$/m.exec(await readFile("/proc/self/status", "utf8")) ?? [];
  if ((BigInt(`0x${mask}`) & NETWORK_CAPABILITIES) !== NETWORK_CAPABILITIES)
    throw usageError("Kelp may not configure the network; run it with kelp agent --systemd");
  await run("keepalived", "--version").catch((error: NodeJS.ErrnoException) => {
    if (error.code !== "ENOENT") throw error;
    throw usageError("keepalived is not installed; install the package keepalived");
  });
  // Refuse an IP that the host already has: as a backup, keepalived would remove it.
  const ip = ips.find(holdsIp);
  if (ip !== undefined) throw usageError(`${ip} is already in use on this host`);
}

/** A keepalived that was built without BFD rejects the options for it. */
async function supportsBfd(): Promise<boolean> {
  const options = { timeout: COMMAND_TIMEOUT_MS };
  const { stderr } = await promisify(execFile)("keepalived", ["--version"], options);
  return /^Config options:.* BFD\b/m.test(stderr);
}

/**
 * Throws if another machine has `ip`. This uses address resolution (ARP or NDP), which unlike a
 * ping also finds a machine that has a firewall.
 */
async function requireUnanswered(ip: string, device: string): Promise<void> {
  await run("ip", "neighbour", "flush", "to", ip, "dev", device);
  // The connection only makes the kernel resolve the address. Its outcome does not matter.
  const probe = connect(DISCARD_PORT, ip).on("error", () => {});
  await delay(PROBE_MS);
  probe.destroy();
  const words = (await run("ip", "neighbour", "show", "to", ip, "dev", device)).split(" ");
  if (words.includes("lladdr"))
    throw usageError(`${ip} is already in use by ${words[words.indexOf("lladdr") + 1]}`);
}

/**
 * Resets the TCP connections to an IP that has left this host. A client that waits for a response
 * sends nothing, so it would not notice the move otherwise.
 *
 * The kernel sends resets only from a local address, so the IP is added to loopback for a moment.
 * Its short lifetime removes it even if the deletion is never reached.
 */
async function resetConnections(ip: string): Promise<void> {
  const target = [`${ip}/${isIP(ip) === 4 ? 32 : 128}`, "dev", "lo"];
  try {
    await run("ip", "address", "replace", ...target, "valid_lft", "2", "preferred_lft", "0");
    await killSockets(ip);
    await run("ip", "address", "delete", ...target);
  } catch (error) {
    logError(error);
  }
}

function killSockets(ip: string): Promise<string> {
  return run("ss", "--kill", "--tcp", "--numeric", "src", `[${ip}]`);
}

async function run(file: string, ...args: string[]): Promise<string> {
  const options = { timeout: COMMAND_TIMEOUT_MS, maxBuffer: Number.POSITIVE_INFINITY };
  return (await promisify(execFile)(file, args, options)).stdout;
}

function logError(error: unknown): void {
  process.stderr.write(`${messageOf(error)}\n`);
}
