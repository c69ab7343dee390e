/**
 * Applies changes to the cluster and to the model. An object has one change in flight at most. If
 * its outcome is unknown, the object is left alone until a read shows one of the two results.
 */
import type { ClusterClient } from "../../../client/cluster-client.ts";
import { readForks } from "../../../client/forks.ts";
import { locate } from "../../../client/routing.ts";
import { assert, assertDefined } from "../../../cluster/base/assert.ts";
import { decodeUtf8Lossy, EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import type { PoolId } from "../../../cluster/base/ids.ts";
import { randomBetween, randomChance } from "../../../cluster/base/prng.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { formatPgId, type PgId } from "../../../cluster/map/pg-id.ts";
import { membersOf, pgMappingOf } from "../../../cluster/map/pg-interval.ts";
import type { ObjectStep } from "../../../cluster/message/osd-op.ts";
import { listNames } from "../cluster/client.ts";
import type { SimEnv } from "../engine/process.ts";
import {
  ABSENT,
  type Change,
  type Content,
  decodeBlocks,
  encodeBlocks,
  formatContent,
  type Kind,
  type ModelObject,
} from "./model.ts";

const SHORT_TIMEOUT_CHANCE = 0.02;
const MAX_SHORT_TIMEOUT_MS = 20;
const PADDING_TIMEOUT_MS = 3_000;
const CREATE: ObjectStep = { type: "writeFull", length: 0 };
const REMOVE: ObjectStep = { type: "remove" };
const READ_DATA: ObjectStep = { type: "read", offset: 0, length: 1 << 20 };
const READ_OMAP: ObjectStep = { type: "getRange", from: EMPTY_BYTES, until: undefined, limit: 100 };

export type ChangeOutcome = "done" | "refused" | "unknown";

export interface ModelClientOptions {
  readonly env: SimEnv<never>;
  readonly cluster: ClusterClient;
  readonly pools: { readonly replicated: PoolId; readonly erasure: PoolId };
  readonly reportViolation: (reason: string) => void;
}

export class ModelClient {
  readonly objects: ModelObject[] = [];
  readonly counts: Record<ChangeOutcome, number> = { done: 0, refused: 0, unknown: 0 };
  readonly #options: ModelClientOptions;
  readonly #inFlight = new Set<ModelObject>();
  /** Empty objects that the model ignores. */
  readonly #scratchNames = new Set<string>();
  #nameCount = 0;

  constructor(options: ModelClientOptions) {
    this.#options = options;
  }

  get map(): OsdMap {
    return assertDefined(this.#options.cluster.map, "the client's map");
  }

  get inFlightCount(): number {
    return this.#inFlight.size;
  }

  /** The objects that exist and may be changed. */
  get settled(): ModelObject[] {
    return this.objects.filter(({ content, pending }) => content.size > 0 && !pending);
  }

  /** Returns an object that does not exist yet. */
  nameObject(kind: Kind): ModelObject {
    const { replicated, erasure } = this.#options.pools;
    const name = `${kind}${++this.#nameCount}`;
    const location = locate(this.map, kind === "erasure" ? erasure : replicated, name);
    const { pg } = assertDefined(location, `the PG of ${name}`);
    return { name, kind, pg, content: ABSENT, pending: undefined };
  }

  nameObjectIn(pg: PgId): ModelObject {
    for (;;) {
      const object = this.nameObject(pg.pool === this.#options.pools.erasure ? "erasure" : "plain");
      if (object.pg.seed === pg.seed) return object;
    }
  }

  /** Whether earlier operations have shown that a change would wait for an OSD to return. */
  isUnavailable(object: ModelObject): boolean {
    return this.#options.cluster.findOutage(addressOf(object)) !== undefined;
  }

  async apply(object: ModelObject, change: Change): Promise<ChangeOutcome> {
    assert(object.pending === undefined, `${object.name} already has a pending change`);
    if (!this.objects.includes(object)) this.objects.push(object);
    object.pending = change.result;
    this.#inFlight.add(object);
    const outcome = await this.#send(object, change);
    this.#inFlight.delete(object);
    if (outcome === "done") object.content = change.result;
    if (outcome !== "unknown") object.pending = undefined;
    this.counts[outcome] += 1;
    const steps = change.steps.map(({ type }) => type);
    this.#options.env.log.debug(`${steps} ${object.name} in ${formatPgId(object.pg)}: ${outcome}`);
    return outcome;
  }

  /** Creates and removes an empty object until the PG's log has about this many more entries. */
  async padLog(pg: PgId, entryCount: number): Promise<void> {
    const { up, minSize } = assertDefined(pgMappingOf(this.map, pg), "a mapping");
    if (membersOf(up).length < minSize) return;
    const object = this.nameObjectIn(pg);
    this.#scratchNames.add(object.name);
    const operate = (step: ObjectStep) =>
      this.#options.cluster.operate(addressOf(object), [step], { timeoutMs: PADDING_TIMEOUT_MS });
    const steps = Array.from({ length: entryCount }, (_, index) => (index % 2 ? REMOVE : CREATE));
    await Promise.allSettled(steps.map(operate));
    // Only committed entries are trimmed, and only by a later write.
    await Promise.allSettled([CREATE, REMOVE].map(operate));
  }

  /** Reads the objects whose last change had an unknown outcome. No change may be in flight. */
  async resolveUnknown(): Promise<void> {
    const unknown = this.objects.filter(({ pending }) => pending !== undefined);
    await Promise.all(unknown.map((object) => this.#verify(object)));
  }

  /** Compares every object that exists, or that the model has, with the model. */
  async verifyAll(): Promise<void> {
    await this.resolveUnknown();
    const { cluster, pools, reportViolation } = this.#options;
    const { settled } = this;
    await Promise.all(settled.map((object) => this.#verify(object)));
    const listed = await Promise.all(
      Object.values(pools).map((id) => listNames(cluster, id, 1_000)),
    );
    const stored = listed.flat().filter((name) => !this.#scratchNames.has(name));
    const [found, expected] = [stored, settled.map(({ name }) => name)].map((names) =>
      names.sort().join(" "),
    );
    if (found !== expected) reportViolation(`the pools list [${found}], expected [${expected}]`);
  }

  async #send(object: ModelObject, change: Change): Promise<ChangeOutcome> {
    const { env, cluster, reportViolation } = this.#options;
    const hasShortTimeout = randomChance(env.prng, SHORT_TIMEOUT_CHANCE);
    const options = {
      data: encodeBlocks(object.kind, change.blocks),
      ...(hasShortTimeout && { timeoutMs: randomBetween(env.prng, 1, MAX_SHORT_TIMEOUT_MS) }),
    };
    try {
      const result = await cluster.operate(addressOf(object), change.steps, options);
      if (result.type === "done") return "done";
      const { code, detail } = result.failure;
      if (code !== "FULL" || change.isRemoval) {
        const steps = change.steps.map(({ type }) => type);
        reportViolation(`${steps} of ${object.name} failed with ${code}: ${detail}`);
      }
      return "refused";
    } catch (error) {
      if (!isClusterError(error)) throw error;
      env.log.debug(error.message);
      return "unknown";
    }
  }

  async #verify(object: ModelObject): Promise<void> {
    assert(!this.#inFlight.has(object), `${object.name} has a change in flight`);
    const content = await this.#read(object);
    const expected = [object.content, object.pending ?? object.content].map(formatContent);
    if (!expected.includes(formatContent(content))) {
      const options = [...new Set(expected)].join(" or ");
      this.#options.reportViolation(`${object.name} has ${formatContent(content)}, not ${options}`);
    }
    object.content = content;
    object.pending = undefined;
  }

  async #read(object: ModelObject): Promise<Content> {
    const { kind } = object;
    if (kind === "omap") {
      const result = (await this.#query(object, [READ_OMAP]))?.results[0];
      const entries = result?.type === "entries" ? result.entries : [];
      return new Map(
        entries.map(({ key, value }) => [Number(decodeUtf8Lossy(key)), decodeBlocks(kind, value)]),
      );
    }
    const { cluster } = this.#options;
    const forks = kind === "forked" ? await readForks(cluster, addressOf(object)) : undefined;
    const content = new Map<number, number[]>();
    for (const { id } of forks ?? [{ id: 0 }]) {
      const steps = forks ? [{ type: "useFork", id } as const, READ_DATA] : [READ_DATA];
      const result = await this.#query(object, steps);
      if (result !== undefined) content.set(id, decodeBlocks(kind, result.data));
    }
    return content;
  }

  /** Returns undefined if the object does not exist. */
  async #query(object: ModelObject, steps: readonly ObjectStep[]) {
    const result = await this.#options.cluster.operate(addressOf(object), steps);
    if (result.type === "done") return result;
    const { code } = result.failure;
    if (code !== "NOT_FOUND") this.#options.reportViolation(`reading ${object.name}: ${code}`);
    return undefined;
  }
}

function addressOf({ pg, name }: ModelObject) {
  return { pool: pg.pool, object: name };
}
