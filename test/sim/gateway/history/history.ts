/**
 * The `history` scenarios. In each round, writes of every kind race with restores, and with the
 * deletion and revival of their bucket. Splits, merges, expiry, garbage collection and crashes overlap
 * the rounds. The model is a list of checkpoints: what S3 clients read while no write was in flight.
 *
 * - A restore to a checkpoint equals the model, and so does its undo.
 * - Only a checkpoint that has expired, and has no hold, can be refused.
 * - The counters of each shard match its entries.
 * - Expiry leaves only the live versions, and nothing of a deleted bucket.
 */
import { isDeepStrictEqual } from "node:util";
import { assertDefined } from "../../../../cluster/base/assert.ts";
import { ClusterError } from "../../../../cluster/base/error.ts";
import { isOperationError } from "../../../../cluster/base/operation-error.ts";
import { randomBetween, randomChance, randomPick } from "../../../../cluster/base/prng.ts";
import { DAY_MS } from "../../../../cluster/base/units.ts";
import { BucketRestore, type RestoreRequest } from "../../../../gateway/history/restore.ts";
import {
  changeHistory,
  HOLD_MS,
  holdHistory,
  isDeleted,
  reviveBucket,
} from "../../../../gateway/history/retention.ts";
import type { Bucket } from "../../../../gateway/store/buckets.ts";
import { listNames } from "../../cluster/client.ts";
import { WALL_START_MS } from "../../engine/incarnation.ts";
import type { Scenario, Simulation, Workload } from "../../engine/simulation.ts";
import type { SimStreamNetwork } from "../../engine/stream-network.ts";
import { type Backend, FullCluster, MemoryCluster } from "../backend.ts";
import { GatewayPool, type Task, type TaskContext } from "./gateway-pool.ts";
import * as tasks from "./tasks.ts";

const ROUNDS = 4;
const WRITES_PER_ROUND = 6;
const MAX_CLEANUP_PASSES = 16;
/** OSDs accept a clock jump once heartbeats show it on the other hosts (invariant G20). */
const CLOCK_EXCHANGE_MS = 1_500;
const PAGE_SIZE = 1_000;
const MAX_BUCKETS = 10;
const FAULT_SETTINGS = {
  tolerates: ["crash", "pause", "partition", "reset"],
  intervalMs: { min: 4_000, max: 20_000 },
  convergeMs: 900_000,
} as const;

export function history(): Scenario {
  return {
    ...FAULT_SETTINGS,
    faultPhaseMs: { min: 20_000, max: 80_000 },
    name: "history",
    description: "restores of a bucket on an in-memory cluster",
    build: (simulation) => start(simulation, () => new MemoryCluster(simulation, WALL_START_MS)),
  };
}

export function historyOnCluster(): Scenario {
  return {
    ...FAULT_SETTINGS,
    faultPhaseMs: { min: 6_000, max: 12_000 },
    name: "history-cluster",
    description: "restores of a bucket on a full cluster",
    build: (simulation) => start(simulation, (streams) => new FullCluster(simulation, streams)),
  };
}

function start(
  simulation: Simulation,
  createBackend: (streams: SimStreamNetwork) => Backend,
): Workload {
  const streams = simulation.streamNetwork({ maxSegmentBytes: 64 << 10, resetsOnReboot: true });
  const pool = new GatewayPool(simulation, streams, createBackend(streams));
  let isDone = false;
  const create = (name: string): Promise<Model> =>
    pool.complete("setup", async ({ store, caller }) => {
      await caller.put(`/${name}`);
      const bucket = await store.buckets.get({ tenant: "", name });
      await changeHistory(store, bucket, () => ({ periodMs: tasks.PERIOD_MS }));
      return { bucket, checkpoints: [], fencedFailures: 0 };
    });
  const run = async () => {
    await new Driver(simulation, pool, await create("source"), await create("copy")).run();
    isDone = true;
  };
  run().catch((error: unknown) => simulation.reportCrash(error));
  return {
    isConverged: () => isDone,
    check: () =>
      simulation.recordSummary(Array.from(pool.counts, ([what, count]) => `${count} ${what}`)),
  };
}

interface Checkpoint {
  readonly atMs: number;
  readonly contents: tasks.Contents;
}

interface Model {
  readonly bucket: Bucket;
  readonly checkpoints: Checkpoint[];
  fencedFailures: number;
  heldFromMs?: number | undefined;
}

interface Restore extends Checkpoint, Pick<RestoreRequest, "path" | "targetPath" | "deletesNewer"> {
  readonly source: Model;
  readonly target: Model;
}

function latestOf({ checkpoints }: Model): Checkpoint {
  return assertDefined(checkpoints.at(-1), "a checkpoint");
}

function predict({ contents, path, target, targetPath, deletesNewer }: Restore): tasks.Contents {
  const kept = Object.entries(latestOf(target).contents).filter(
    ([key]) => !deletesNewer || !key.startsWith(targetPath),
  );
  const restored = Object.entries(contents)
    .filter(([key]) => key.startsWith(path))
    .map(([key, content]) => [targetPath + key.slice(path.length), content]);
  return Object.fromEntries([...kept, ...restored]);
}

class Driver {
  readonly #simulation: Simulation;
  readonly #pool: GatewayPool;
  readonly #source: Model;
  readonly #copy: Model;
  readonly #jobs: Promise<unknown>[] = [];
  #horizonMs = 0;
  #clockOffsetMs = 0;

  constructor(simulation: Simulation, pool: GatewayPool, source: Model, copy: Model) {
    this.#simulation = simulation;
    this.#pool = pool;
    this.#source = source;
    this.#copy = copy;
  }

  async run(): Promise<void> {
    const [pool, source] = [this.#pool, this.#source];
    const unversionedRounds = this.#simulation.choose("unversioned rounds", 0, ROUNDS);
    await pool.complete("setup", (context) => tasks.put(context, "/source/b/2"));
    await pool.complete("setup", tasks.splitAtTransientKey);
    for (const key of tasks.KEYS)
      await pool.complete("setup", (context) => tasks.put(context, `/source/${key}`));
    for (const model of [source, this.#copy]) await this.#addCheckpoint(model);
    this.#horizonMs = latestOf(source).atMs;
    pool.startFaults();
    for (let round = 0; round < ROUNDS; round++) {
      this.#startJobs();
      await Promise.all([
        this.#writeConcurrently(round >= unversionedRounds),
        this.#chance(0.4) && this.#checkRestore(this.#drawRestore(this.#copy)),
      ]);
      if (this.#chance(0.2)) await this.#deleteSource();
      await this.#addCheckpoint(source);
      this.#startJobs();
      await pool.complete("revival", this.#revive);
      await this.#checkRestore(this.#drawRestore(source));
      await pool.complete("audit", (context) => tasks.auditIndex(context, [source.bucket]));
      await this.#advanceHorizon();
    }
    pool.counts.set("merges between restores", pool.counts.get("absorb calls") ?? 0);
    await Promise.all(this.#jobs);
    await this.#checkExpiry();
  }

  get #wallMs(): number {
    return Math.floor(WALL_START_MS + this.#simulation.scheduler.nowMs) + this.#clockOffsetMs;
  }

  #chance(probability: number): boolean {
    return randomChance(this.#simulation.prng, probability);
  }

  #pick<T>(choices: readonly T[]): T {
    return randomPick(this.#simulation.prng, choices);
  }

  async #attemptSoon(kind: string, task: Task): Promise<void> {
    await this.#pool.sleep(randomBetween(this.#simulation.prng, 0, this.#pick([5, 50, 500])));
    if (await this.#pool.attempt(kind, task)) this.#pool.count(`${kind} tasks`);
  }

  #startJobs(): void {
    const jobs: [string, number, Task][] = [
      ["split", 0.4, tasks.split],
      ["expiry", 0.7, (context) => tasks.expire(context, this.#horizonMs)],
      ["collection", 0.7, tasks.collect],
      ["sweep", 0.15, tasks.sweep],
    ];
    for (const [kind, chance, job] of jobs)
      if (this.#chance(chance)) this.#jobs.push(this.#attemptSoon(kind, job));
  }

  async #writeConcurrently(isVersioned: boolean): Promise<void> {
    const writes = Array.from({ length: WRITES_PER_ROUND }, () =>
      this.#pick(Object.entries(tasks.WRITES)),
    );
    if (this.#chance(0.2)) writes.push(["split", tasks.splitAtTransientKey]);
    const status = this.#pick(["Enabled", "Suspended"]);
    if (isVersioned)
      writes.push([`versioning ${status}`, (context) => tasks.setVersioning(context, status)]);
    const restore = this.#drawRestore(this.#source);
    if (this.#chance(0.25) && restore.atMs >= this.#horizonMs)
      writes.push(["restore", (context) => this.#restore(context, restore)]);
    if (this.#chance(0.15)) writes.push(["deletion", this.#delete], ["revival", this.#revive]);
    await Promise.all(writes.map(([kind, task]) => this.#attemptSoon(kind, task)));
  }

  readonly #delete: Task = (context) => tasks.deleteEverything(context, this.#source.bucket);

  readonly #revive: Task = async (context) => {
    const bucket = await tasks.open(context, this.#source.bucket);
    if (!isDeleted(bucket)) return;
    await reviveBucket(context.store, bucket, MAX_BUCKETS);
    this.#pool.count("revived buckets");
  };

  async #deleteSource(): Promise<void> {
    await this.#pool.complete("deletion", this.#delete);
    this.#startJobs();
    if (this.#chance(0.5)) return await this.#checkRestore(this.#drawRestore(this.#copy));
    await Promise.all([
      this.#attemptSoon("revival", this.#revive),
      this.#attemptSoon("revival", this.#revive).then(() =>
        this.#pool.attempt("deletion", this.#delete),
      ),
    ]);
  }

  /**
   * Raises the bucket's generation, so that no write of a failed task can commit later (invariant G1).
   * Also drops the holds that those tasks have left.
   */
  async #fence(model: Model): Promise<void> {
    await this.#pool.complete("fence", ({ store }) => {
      const untilMs = this.#wallMs + HOLD_MS;
      const holds = new Map([["model", { fromMs: model.heldFromMs ?? untilMs, untilMs }]]);
      return changeHistory(store, model.bucket, () => ({ holds }));
    });
    model.fencedFailures = this.#pool.failures;
  }

  async #addCheckpoint(model: Model, expected?: tasks.Contents): Promise<void> {
    const { bucket, checkpoints } = model;
    if (model.fencedFailures < this.#pool.failures) await this.#fence(model);
    const fromMs = this.#wallMs;
    const contents = await this.#pool.complete("read", (context) =>
      tasks.readContents(context, bucket),
    );
    checkpoints.push({
      atMs: randomBetween(this.#simulation.prng, fromMs, this.#wallMs),
      contents,
    });
    await this.#pool.sleep(1);
    if (expected === undefined || isDeepStrictEqual(contents, expected)) return;
    this.#simulation.reportViolation(
      `${bucket.name} differs from the model: ${JSON.stringify({ contents, expected }, undefined, 2)}`,
    );
  }

  async #advanceHorizon(): Promise<void> {
    const source = this.#source;
    const retained = source.checkpoints.filter(({ atMs }) => atMs >= this.#horizonMs);
    if (this.#chance(0.25)) {
      const { atMs } = this.#pick(retained);
      await this.#pool.complete("hold", ({ store }) =>
        holdHistory(store, source.bucket, "model", atMs),
      );
      source.heldFromMs = atMs;
    }
    this.#horizonMs = this.#pick(retained).atMs;
  }

  #drawRestore(target: Model): Restore {
    const source = this.#source;
    const { checkpoints, heldFromMs = Infinity } = source;
    const fromMs = this.#chance(0.25) ? 0 : Math.min(this.#horizonMs, heldFromMs);
    const checkpoint = this.#pick(checkpoints.filter(({ atMs }) => atMs >= fromMs));
    const path = this.#pick(["", "", "", "a/", "b/1"]);
    const targetPath = path === "a/" ? this.#pick(["a/", "b/"]) : path;
    return { ...checkpoint, source, target, path, targetPath, deletesNewer: this.#chance(0.5) };
  }

  async #checkRestore(restore: Restore, isUndo = false): Promise<void> {
    const { source, target, deletesNewer } = restore;
    const before = { ...latestOf(target), atMs: this.#wallMs - 1 };
    const isAccepted = await this.#pool.complete("restore", (context) =>
      this.#restore(context, restore),
    );
    await this.#addCheckpoint(target, isAccepted ? predict(restore) : undefined);
    if (!isAccepted) return this.#pool.count("refused restores");
    if (isUndo) return this.#pool.count("undone restores");
    this.#pool.count(
      `restores ${source === target ? "in place" : "elsewhere"} ${deletesNewer ? "with" : "without"} delete`,
    );
    if (restore.atMs < this.#horizonMs && restore.atMs >= (source.heldFromMs ?? Infinity))
      this.#pool.count("restores of held history");
    if (this.#chance(0.3))
      await this.#checkRestore(
        { ...before, source: target, target, path: "", targetPath: "", deletesNewer: true },
        true,
      );
  }

  /** Returns false if the time is refused because it has expired. */
  async #restore(context: TaskContext, request: Restore): Promise<boolean> {
    const { store } = context;
    const { atMs, path, targetPath, deletesNewer } = request;
    const source = await tasks.open(context, request.source.bucket);
    const target = await store.buckets.reload(request.target.bucket);
    store.log.debug(`restoring ${source.name}/${path} to ${target.name}/${targetPath}`, {
      atMs: atMs - WALL_START_MS,
      deletesNewer,
    });
    const onKey: RestoreRequest["onKey"] = ({ key, outcome, problem = "" }) => {
      this.#pool.count(`${outcome} keys`);
      if (outcome !== "failed") return;
      // A delayed operation of an earlier attempt can disturb the upload that they share.
      if (/upload|part/.test(problem)) throw new ClusterError("REMOTE_FAILED", problem);
      this.#simulation.reportViolation(`${key} was not restored: ${problem}`);
    };
    try {
      await new BucketRestore(store, { ...request, source, target, isDryRun: false, onKey }).run();
    } catch (error) {
      const hasExpired = atMs < Math.min(this.#horizonMs, request.source.heldFromMs ?? Infinity);
      if (hasExpired && isOperationError(error) && error.reason === "BEFORE_HISTORY") return false;
      throw error;
    }
    if (isDeleted(source)) this.#pool.count("restores from a deleted bucket");
    return true;
  }

  async #checkExpiry(): Promise<void> {
    const models = [this.#source, this.#copy];
    const buckets = models.map(({ bucket }) => bucket);
    await this.#expireUntilClean(async (context) => {
      const { client, stripes: data } = context.store;
      const { changes, stripes } = await tasks.auditIndex(context, buckets);
      const stored = await listNames(client, data.pool, PAGE_SIZE);
      const missing = stripes.filter((name) => !stored.includes(name));
      if (missing.length > 0) this.#simulation.reportViolation(`missing stripes: ${missing}`);
      return changes > 0
        ? [`${changes} changes`]
        : stored.filter((name) => !stripes.includes(name));
    });
    for (const model of models) {
      await this.#addCheckpoint(model, latestOf(model).contents);
      await this.#pool.complete("deletion", (context) =>
        tasks.deleteEverything(context, model.bucket),
      );
    }
    await this.#expireUntilClean(async ({ store: { client, pool, stripes } }) => [
      ...(await listNames(client, stripes.pool, PAGE_SIZE)),
      ...(await listNames(client, pool, PAGE_SIZE)).filter((name) =>
        buckets.some(({ id }) => name.includes(id)),
      ),
    ]);
  }

  async #expireUntilClean(findLeaks: Task<readonly string[]>): Promise<void> {
    const pool = this.#pool;
    let leaks: readonly string[] = [];
    for (let pass = 0; pass < MAX_CLEANUP_PASSES; pass++) {
      this.#clockOffsetMs += DAY_MS;
      pool.setClockOffset(this.#clockOffsetMs);
      await pool.sleep(CLOCK_EXCHANGE_MS);
      await pool.complete("expiry", (context) => tasks.expire(context, this.#wallMs));
      await pool.complete("sweep", tasks.sweep);
      await pool.complete("collection", tasks.collect);
      leaks = await pool.complete("audit", findLeaks);
      if (leaks.length === 0) return;
    }
    this.#simulation.reportViolation(`expiry has left ${leaks}`);
  }
}
