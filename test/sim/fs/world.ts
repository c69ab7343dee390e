/** The processes of one run: servers, and operators that create and check file systems. */

import { isClusterError, PgUnavailableError } from "../../../cluster/base/error.ts";
import { peerName } from "../../../cluster/base/ids.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import { randomBytes } from "../../../cluster/base/prng.ts";
import { Latch } from "../../../cluster/base/waiters.ts";
import { isZooKeeperError } from "../../../cluster/zookeeper/protocol/errors.ts";
import type { FileSystemEnvironment } from "../../../fs/catalog/environment.ts";
import { FileSystems } from "../../../fs/catalog/file-systems.ts";
import { DEFAULT_GROUP, type FileSystemRecord, type Settings } from "../../../fs/catalog/record.ts";
import type { FileSystem } from "../../../fs/core/file-system.ts";
import { ReadAheadBudget } from "../../../fs/core/read-ahead.ts";
import { createNfsService } from "../../../fs/nfs/procedures.ts";
import { createNfs4Service } from "../../../fs/nfs4/service.ts";
import type { Service } from "../../../fs/rpc/service.ts";
import type { StateTable } from "../../../fs/state/state-table.ts";
import { FileError } from "../../../fs/store/errors.ts";
import { PageCache } from "../../../fs/store/page-cache.ts";
import { createJobRunner } from "../../cluster/jobs/job-fixture.ts";
import { type SimEnv, type SimNode, sleep } from "../engine/process.ts";
import type { Simulation } from "../engine/simulation.ts";
import type { SimStreamNetwork } from "../engine/stream-network.ts";
import type { FileBackend, Member } from "./backend.ts";

export const CLIENT_LEASE_MS = 10_000;
const RETRY_MS = 500;

/** Whether injected faults explain an error. */
export function isExpected(error: unknown): boolean {
  if (error instanceof PgUnavailableError) return true;
  if (error instanceof FileError) return error.message.includes("unfound");
  if (isClusterError(error)) return error.code !== "STORE_CORRUPT";
  return error instanceof OperationError || isZooKeeperError(error);
}

export class World<Backend extends FileBackend = FileBackend> {
  readonly simulation: Simulation;
  readonly backend: Backend;
  readonly servers: Server[] = [];
  readonly counts = new Map<string, number>();
  readonly #streams: SimStreamNetwork;
  #time = 0;

  constructor(simulation: Simulation, createBackend: (streams: SimStreamNetwork) => Backend) {
    this.simulation = simulation;
    this.#streams = simulation.streamNetwork({ maxSegmentBytes: 64 << 10, resetsOnReboot: true });
    this.backend = createBackend(this.#streams);
  }

  /** Returns the next logical time, which also serves as a unique ID. */
  tick(): number {
    return ++this.#time;
  }

  readonly newId = (): string => `id${this.tick()}`;

  count(what: string): void {
    this.counts.set(what, (this.counts.get(what) ?? 0) + 1);
  }

  sleep(durationMs: number): Promise<void> {
    return new Promise((resolve) => this.simulation.scheduler.after(durationMs, resolve));
  }

  startProcess(role: string, boot: (env: SimEnv<never>) => Promise<void>): SimNode {
    const name = peerName(`client.${role}${this.tick()}`);
    return this.simulation.process({ name, streams: this.#streams, boot });
  }

  startServer(cacheBytes?: number): Server {
    const server = new Server(this, cacheBytes);
    this.servers.push(server);
    return server;
  }

  /** Runs a command in a new process, and repeats it after crashes and expected errors. */
  runCommand<T>(command: (environment: FileSystemEnvironment) => Promise<T>): Promise<T> {
    let isDone = false;
    return new Promise((resolve) => {
      this.startProcess("operator", async (env) => {
        const { environment } = await this.backend.connect(env, this.newId);
        while (!isDone) {
          try {
            resolve(await command(environment));
            isDone = true;
          } catch (error) {
            if (!isExpected(error)) throw error;
            env.log.warn("command failed", { error });
            await sleep(env, RETRY_MS);
          }
        }
      });
    });
  }

  createFileSystem(name: string, settings: Partial<Settings> = {}): Promise<FileSystemRecord> {
    return this.runCommand(async (environment) => {
      const fileSystems = new FileSystems(environment);
      return (await fileSystems.catalog.read(name)) ?? fileSystems.create(name, { settings });
    });
  }
}

export class Server {
  readonly node: SimNode;
  readonly #world: World;
  readonly #services = new WeakMap<object, Service[]>();
  #running: { env: SimEnv<never>; member: Member; stopping: Latch; stopped: Latch } | undefined;

  constructor(world: World, cacheBytes: number | undefined) {
    this.#world = world;
    this.node = world.startProcess("server", (env) => this.#serve(env, new PageCache(cacheBytes)));
  }

  get state(): StateTable | undefined {
    return this.node.isRunning ? this.#running?.member.exports?.currentState : undefined;
  }

  /** The time by this server's own clock. */
  get nowMs(): number {
    return this.#running?.env.clock.nowMs() ?? 0;
  }

  /** The programs that an NfsServer would serve. Undefined unless the server listens. */
  get services(): Service[] | undefined {
    const exports = this.#running?.member.exports;
    if (this.#running === undefined || exports === undefined) return undefined;
    const { clock, prng } = this.#running.env;
    const options = { exports, clock, serverOwner: DEFAULT_GROUP };
    const services = this.#services.get(exports) ?? [
      createNfsService(exports),
      createNfs4Service({ randomBytes: (size) => randomBytes(prng, size), ...options }),
    ];
    this.#services.set(exports, services);
    return services;
  }

  /**
   * Also asks the server to open the file system. That does not count as a use, so it closes often.
   * A paused server keeps its file systems open, even after it has been replaced.
   */
  findOpen(name: string): FileSystem | undefined {
    if (!this.node.isRunning) return undefined;
    const served = this.#running?.member.exports?.list().find((each) => each.name === name);
    if (served && !served.openFileSystem) this.deliver(0, () => served.openInBackground());
    return served?.openFileSystem;
  }

  /** Runs `action` within the process, so a pause delays it and a crash drops it. */
  deliver(delayMs: number, action: () => void): void {
    this.#running?.env.clock.after(delayMs, action);
  }

  /** Releases the file systems, as a clean shutdown does, and joins the election again. */
  async restart(): Promise<void> {
    if (this.#running === undefined) return;
    this.deliver(0, this.#running.stopping.release);
    await this.#running.stopped.released;
  }

  async #serve(env: SimEnv<never>, cache: PageCache): Promise<void> {
    const { backend, newId } = this.#world;
    this.#running?.stopped.release();
    this.#running = undefined;
    const { environment, join } = await backend.connect(
      { ...env, log: this.#watchLog(env) },
      newId,
    );
    const readAhead = new ReadAheadBudget();
    for (;;) {
      const member = join({
        environment,
        jobs: createJobRunner(env.clock, { log: environment.log }),
        cache,
        readAhead,
        leaseMs: () => CLIENT_LEASE_MS,
        name: newId(),
        group: DEFAULT_GROUP,
      });
      this.#running = { env, member, stopping: new Latch(), stopped: new Latch() };
      await this.#running.stopping.released;
      await member.stop();
      this.#running.stopped.release();
    }
  }

  /** A server logs the errors of its tenures and continues, which would hide a bug. */
  #watchLog({ log }: SimEnv<never>): SimEnv<never>["log"] {
    return {
      ...log,
      info: (message, fields) => {
        log.info(message, fields);
        if (message.startsWith("blocklisting")) this.#world.count("evictions");
      },
      warn: (message, fields = {}) => {
        log.warn(message, fields);
        const { error } = fields;
        // A full pool or a quota can refuse a write that has already been answered.
        if (error instanceof FileError && (error.code === "NOSPC" || error.code === "DQUOT"))
          this.#world.count("dropped writes");
        else if (error instanceof Error && !isExpected(error))
          this.#world.simulation.reportCrash(error);
      },
    };
  }
}
