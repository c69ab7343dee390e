/**
 * Runs Kelp monitors or Apache ZooKeeper servers as processes, in a temporary directory. Both kinds
 * get the same zoo.cfg. Any member can be killed and restarted.
 */
import { randomInt } from "node:crypto";
import { appendFile, mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { tcpNetwork } from "../../../cluster/net/tcp.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import {
  ZooKeeperClient,
  type ZooKeeperClientOptions,
} from "../../../cluster/zookeeper/client/client.ts";
import { freePorts } from "../free-ports.ts";
import { Daemon, type ProcessExit, spawnKelp } from "./daemon.ts";
import { serverMode } from "./four-letter-word.ts";
import type { NetHost } from "./net-hosts.ts";
import { KELP, type ServerKind } from "./server-kind.ts";
import { waitFor } from "./wait.ts";

const DEFAULT_SETTINGS = {
  tickTime: 2000,
  initLimit: 10,
  syncLimit: 5,
  "kelp.allowUnauthenticatedPeers": true,
};
const MAX_START_ATTEMPTS = 3;
const MODE_POLL_MS = 25;
/** Closing a session can hang if the servers are gone. */
const CLOSE_TIMEOUT_MS = 2_000;
/** A monitor must serve within this time of its start, on an idle machine. */
const MAX_STARTUP_MS = 5_000;
/** Duration of `kelp --help --all`, which loads every command, on an idle machine. */
const IDLE_HELP_MS = 500;

export interface EnsembleOptions {
  readonly size: 1 | 3 | 5;
  /** Defaults to Kelp. */
  readonly kind?: ServerKind;
  /** Additional zoo.cfg settings. */
  readonly settings?: Readonly<Record<string, string | number | boolean>>;
  /** Where to create the ensemble's directory. Defaults to the system's temporary directory. */
  readonly parent?: string | undefined;
  /** Overrides data directories, by member id. */
  readonly dataDirs?: ReadonlyMap<number, string>;
  /** One network namespace per member. Without them, members listen on loopback. */
  readonly hosts?: readonly NetHost[] | undefined;
}

export class Ensemble {
  readonly kind: ServerKind;
  readonly directory: string;
  readonly members: readonly Member[];
  readonly #clients: ZooKeeperClient[] = [];

  private constructor(kind: ServerKind, directory: string, members: readonly Member[]) {
    this.kind = kind;
    this.directory = directory;
    this.members = members;
  }

  /** Writes the configuration files without starting any member. */
  static async create(options: EnsembleOptions): Promise<Ensemble> {
    const { size, kind = KELP, parent = tmpdir() } = options;
    const directory = await mkdtemp(join(parent, "kelp-ensemble-"));
    const members: Member[] = [];
    for (let id = 1; id <= size; id++) {
      members.push(new Member(id, join(directory, `${id}`), await freePorts(3), options));
    }
    const settings = Object.entries({ ...DEFAULT_SETTINGS, ...options.settings });
    const lines = [
      ...settings.map(([key, value]) => `${key}=${value}`),
      ...(size === 1 ? [] : members.map(({ serverLine }) => serverLine)),
    ];
    for (const member of members) {
      await mkdir(join(directory, `${member.id}`));
      await mkdir(member.dataDir, { recursive: true });
      await writeFile(join(member.dataDir, "myid"), `${member.id}\n`);
      await member.writeConfig(lines);
    }
    return new Ensemble(kind, directory, members);
  }

  /** Creates an ensemble and waits until every member is serving. */
  static async start(options: EnsembleOptions): Promise<Ensemble> {
    for (let attempt = 1; ; attempt++) {
      const ensemble = await Ensemble.create(options);
      try {
        await ensemble.start();
        return ensemble;
      } catch (error) {
        await ensemble.close();
        // Another process may have taken a port between the probe and the bind.
        const isPortTaken = /address already in use|EADDRINUSE/i.test(String(error));
        if (!isPortTaken || attempt === MAX_START_ATTEMPTS) throw error;
      }
    }
  }

  get connectString(): string {
    return this.members.map(({ address }) => address).join(",");
  }

  member(id: number): Member {
    return assertDefined(this.members[id - 1], `member ${id}`);
  }

  /** Starts the stopped members and waits until all are serving. */
  async start(): Promise<void> {
    for (const member of this.members) member.start();
    await Promise.all(this.members.map((member) => member.untilServing()));
  }

  /** Returns the leader or the standalone server, waiting for an election if needed. */
  leader(): Promise<Member> {
    const findLeader = async () => {
      const modes = await Promise.all(this.members.map(({ port, host }) => serverMode(port, host)));
      return this.members[modes.findIndex((mode) => mode === "leader" || mode === "standalone")];
    };
    return waitFor("a leader is elected", findLeader, { intervalMs: MODE_POLL_MS });
  }

  /** Returns the leader and the two followers of a three-member ensemble. */
  async roles(): Promise<{ leader: Member; followers: readonly [Member, Member] }> {
    const leader = await this.leader();
    const followers = this.members.filter((member) => member !== leader);
    const follower = (index: number) => assertDefined(followers[index], "a follower");
    return { leader, followers: [follower(0), follower(1)] };
  }

  /** Returns a client of the given members, which is closed with the ensemble. */
  client(members = this.members, options: Partial<ZooKeeperClientOptions> = {}): ZooKeeperClient {
    const client = createZooKeeperClient(members.map(({ address }) => address).join(","), options);
    this.#clients.push(client);
    return client;
  }

  /** Closes all clients, waiting for them only if a server is running. */
  async closeClients(): Promise<void> {
    const closing = Promise.all(this.#clients.splice(0).map((client) => client.close()));
    if (!this.members.some(({ isRunning }) => isRunning)) return;
    await Promise.race([closing, delay(CLOSE_TIMEOUT_MS, undefined, { ref: false })]);
  }

  async close(): Promise<void> {
    await this.closeClients();
    await Promise.all(this.members.map((member) => member.kill()));
    await rm(this.directory, { recursive: true, force: true });
  }
}

export class Member {
  readonly id: number;
  readonly host: string;
  readonly port: number;
  readonly peerPort: number;
  /** The client address, as host:port. */
  readonly address: string;
  /** This member's `server.N` line in zoo.cfg. */
  readonly serverLine: string;
  readonly configFile: string;
  readonly dataDir: string;
  /** The LevelDB directory of a Kelp monitor. */
  readonly storeDir: string;
  readonly #command: readonly string[];
  readonly #namespace: string | undefined;
  #daemon: Daemon | undefined;

  constructor(
    id: number,
    directory: string,
    [port = 0, peerPort = 0, electionPort = 0]: readonly number[],
    { kind = KELP, dataDirs, hosts }: EnsembleOptions,
  ) {
    this.id = id;
    this.host = hosts?.[id - 1]?.address ?? "127.0.0.1";
    this.port = port;
    this.peerPort = peerPort;
    this.address = `${this.host}:${port}`;
    this.serverLine = `server.${id}=${this.host}:${peerPort}:${electionPort}`;
    this.configFile = join(directory, "zoo.cfg");
    this.dataDir = dataDirs?.get(id) ?? join(directory, "data");
    this.storeDir = join(this.dataDir, "kelp");
    this.#command = [...kind.command, this.configFile];
    this.#namespace = hosts?.[id - 1]?.namespace;
  }

  /** The current or most recent process. */
  get daemon(): Daemon {
    return assertDefined(this.#daemon, `the process of member ${this.id}`);
  }

  get isRunning(): boolean {
    return this.#daemon?.isRunning === true;
  }

  /** Replaces zoo.cfg with the data directory, the client address and these lines. */
  async writeConfig(lines: readonly string[]): Promise<void> {
    const client = [`clientPort=${this.port}`, `clientPortAddress=${this.host}`];
    await writeFile(
      this.configFile,
      [`dataDir=${this.dataDir}`, ...client, ...lines, ""].join("\n"),
    );
  }

  /** Appends a line to zoo.cfg, overriding any earlier value of its key. */
  async addLine(line: string): Promise<void> {
    await appendFile(this.configFile, `${line}\n`);
  }

  /** Spawns the process unless it is running. Does not wait for it to serve. */
  start({ maxOpenFiles }: { readonly maxOpenFiles?: number } = {}): void {
    if (this.isRunning) return;
    const limit =
      maxOpenFiles === undefined ? [] : ["sh", "-c", `ulimit -n ${maxOpenFiles}; exec "$@"`, "sh"];
    this.#daemon = new Daemon([...limit, ...this.#command], { namespace: this.#namespace });
  }

  /** Waits until the server accepts clients, and returns its mode. */
  untilServing(timeoutMs?: number): Promise<string> {
    const options = { timeoutMs, intervalMs: MODE_POLL_MS };
    const probe = () => serverMode(this.port, this.host);
    return this.daemon.until(`member ${this.id} is serving`, probe, options);
  }

  /** Waits until stderr matches. */
  async untilLogged(pattern: string | RegExp): Promise<void> {
    const { daemon } = this;
    await daemon.until(
      `member ${this.id} logs ${pattern}`,
      () => daemon.stderr.search(pattern) >= 0,
    );
  }

  async kill(signal?: NodeJS.Signals): Promise<void> {
    await this.#daemon?.kill(signal);
  }

  /** Runs `kelp monitor rejoin`. */
  rejoin(): Promise<ProcessExit> {
    return spawnKelp(["monitor", "rejoin", "--config", this.configFile]).waitForExit();
  }
}

export function createZooKeeperClient(
  servers: string,
  options: Partial<ZooKeeperClientOptions> = {},
): ZooKeeperClient {
  const seed = randomInt(2 ** 32);
  return new ZooKeeperClient({ servers, network: tcpNetwork, clock: realClock, seed, ...options });
}

/** The time within which a monitor must serve, scaled by the current machine load. */
export async function servingDeadlineMs(): Promise<number> {
  const startMs = performance.now();
  await spawnKelp(["--help", "--all"]).waitForExit();
  return MAX_STARTUP_MS * Math.max(1, (performance.now() - startMs) / IDLE_HELP_MS);
}
