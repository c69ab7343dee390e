/** An in-memory remote whose requests take time, time out, lose their responses and arrive late. */
import { randomBytes } from "node:crypto";
import { deflateRawSync, inflateRawSync } from "node:zlib";
import {
  type ObjectStore,
  Repository,
  type RepositoryIo,
} from "../../../admin/repository/repository.ts";
import { S3Store, type StoredVersion } from "../../../admin/repository/s3-store.ts";
import { S3ClientError } from "../../../client/s3/client-error.ts";
import type { Headers } from "../../../client/s3/s3-client.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import { randomBetween, randomChance } from "../../../cluster/base/prng.ts";
import { Secret } from "../../../cluster/config/config-value.ts";
import { WALL_START_MS } from "../engine/incarnation.ts";
import { type SimEnv, sleep, sleepRandom } from "../engine/process.ts";
import type { Simulation } from "../engine/simulation.ts";
import { ModelBucket } from "./bucket.ts";

const KEY = new Uint8Array(32);
const LATENCY_MS = 10;
const TIMEOUT_MS = 200;
const MAX_LATENESS_MS = 10_000;

const INLINE_ZLIB: RepositoryIo["zlib"] = {
  deflate: async (data, { level }) => deflateRawSync(data, { level }),
  inflate: async (data) => inflateRawSync(data),
};

export const openRepository = (store: ObjectStore) =>
  new Repository(store, KEY, { randomBytes, zlib: INLINE_ZLIB });

export class SimRemote {
  readonly bucket: ModelBucket;
  readonly counts = { uploads: 0, lateRequests: 0 };
  /** Called when a client sends an object. */
  onUpload = (_name: string, _data: Uint8Array): void => {};
  /** Called after an object has been stored or deleted. */
  onChange = (_name: string): void => {};
  readonly #simulation: Simulation;
  readonly #timeoutChance: number;
  #outageEndMs = 0;

  constructor(simulation: Simulation, hasLocks: boolean) {
    this.bucket = new ModelBucket(hasLocks, () => WALL_START_MS + simulation.scheduler.nowMs);
    this.#simulation = simulation;
    this.#timeoutChance = simulation.choose("timeouts per 100 requests", 0, 3) / 100;
    if (simulation.choose("outages", 0, 1) === 0) return;
    simulation.repeatFault(15_000, () => {
      this.#outageEndMs = simulation.scheduler.nowMs + randomBetween(simulation.prng, 100, 4_000);
    });
  }

  fails({ prng }: SimEnv<never>): boolean {
    const { scheduler, isHealed } = this.#simulation;
    if (isHealed()) return false;
    return scheduler.nowMs < this.#outageEndMs || randomChance(prng, this.#timeoutChance);
  }

  async read<T>(env: SimEnv<never>, read: () => T, fails = this.fails(env)): Promise<T> {
    if (fails) await timeOut(env);
    await sleepRandom(env, LATENCY_MS);
    const result = read();
    await sleepRandom(env, LATENCY_MS);
    return result;
  }

  /** A change that times out is dropped, applied at once or applied late. It outlives its sender. */
  async change(
    env: SimEnv<never>,
    kind: "put" | "lock" | "remove",
    names: readonly string[],
    apply: () => void,
  ): Promise<void> {
    if (names.length === 0) return;
    const { scheduler, trace } = this.#simulation;
    const fails = this.fails(env);
    if (fails && randomChance(env.prng, 0.3)) await timeOut(env);
    const isLate = fails && randomChance(env.prng, 0.7);
    this.counts.lateRequests += Number(isLate);
    const delayMs = randomBetween(env.prng, 1, isLate ? MAX_LATENESS_MS : 2 * LATENCY_MS);
    await new Promise<void>((resolve) => {
      scheduler.after(delayMs, () => {
        trace.record(scheduler.nowMs, env.name, kind, names.map(abbreviate).join(" "));
        apply();
        if (kind !== "lock") for (const name of names) this.onChange(name);
        resolve();
      });
      if (fails) resolve();
    });
    await (fails ? timeOut(env) : sleepRandom(env, LATENCY_MS));
  }
}

/** Replaces the methods of the production store that send HTTP requests. */
export class SimStore extends S3Store {
  readonly #env: SimEnv<never>;
  readonly #remote: SimRemote;
  readonly #bucket: ModelBucket;
  readonly #failedNames = new Set<string>();

  constructor(env: SimEnv<never>, remote: SimRemote) {
    const access = { url: "http://s3.test", region: "", accessKey: "", secretKey: new Secret("") };
    const send = () => Promise.reject(new Error("this request is not simulated"));
    super({ id: "", name: "", grants: [], ...access }, "remote/backups", {
      transport: { send, close() {} },
      clock: env.clock,
      random: () => 0,
    });
    this.#env = env;
    this.#remote = remote;
    this.#bucket = remote.bucket;
  }

  override async isVersioned() {
    return this.#bucket.hasLocks;
  }

  override async readClock() {
    return Math.floor(this.#bucket.wallMs());
  }

  override async putVersion(name: string, data: Uint8Array, headers: Headers = {}) {
    const id = `${++this.#remote.counts.uploads}`;
    const lockedUntilMs = Date.parse(`${headers["x-amz-object-lock-retain-until-date"]}`) || 0;
    this.#remote.onUpload(name, data);
    await this.#remote.change(this.#env, "put", [name], () =>
      this.#bucket.put(name, { id, data, lockedUntilMs }),
    );
    return { etag: id, versionId: id };
  }

  override get(name: string, versionId?: string) {
    // An object that fails twice in a row counts as damaged, which is not among the faults.
    const fails = !this.#failedNames.delete(name) && this.#remote.fails(this.#env);
    if (fails) this.#failedNames.add(name);
    return this.#remote.read(this.#env, () => this.#bucket.find(name, versionId)?.data, fails);
  }

  override async putLock(name: string, untilMs: number, versionId?: string) {
    let status = 0;
    await this.#remote.change(this.#env, "lock", [name], () => {
      status = this.#bucket.lock(name, untilMs, versionId);
    });
    if (status === 200) return { status, headers: {}, body: Buffer.alloc(0) };
    throw new S3ClientError(
      { subject: name, message: `HTTP ${status}`, code: "", status },
      new Map(),
    );
  }

  override readLock(name: string, versionId?: string) {
    return this.#remote.read(
      this.#env,
      () => this.#bucket.find(name, versionId)?.lockedUntilMs || Number.NaN,
    );
  }

  override async *scan(directory: string, { includesDeleted = true } = {}) {
    const all = await this.#remote.read(this.#env, () => this.#bucket.list(directory));
    const versions = all.filter(({ isCurrent }) => isCurrent || includesDeleted);
    yield* versions;
    return versions.length;
  }

  override remove(names: readonly string[]) {
    if (this.#bucket.hasLocks) return super.remove(names);
    return this.#remote.change(this.#env, "remove", names, () => {
      for (const name of names) this.#bucket.remove(name);
    });
  }

  override async removeVersions(directory: string, selects: (version: StoredVersion) => boolean) {
    const all = await this.#remote.read(this.#env, () => this.#bucket.list(directory));
    const versions = all.filter(selects);
    const names = versions.map(({ name }) => directory + name);
    await this.#remote.change(this.#env, "remove", names, () => {
      for (const { name, versionId } of versions) this.#bucket.remove(directory + name, versionId);
    });
    return true;
  }
}

async function timeOut(env: SimEnv<never>): Promise<never> {
  await sleep(env, TIMEOUT_MS);
  throw new OperationError("TIMEOUT", "injected timeout");
}

/** Omits the hash, which depends on the random timeline and so would change the trace's digest. */
function abbreviate(name: string): string {
  return name
    .slice(name.indexOf("/") + 1)
    .replace(/-[\da-f]{32}$/, "")
    .replace(/[\da-f]{28}\//, "/");
}
