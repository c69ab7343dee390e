/**
 * Fake OSDs that share one in-memory state, like replicas that never diverge. They handle epochs,
 * intervals and duplicate requests as real OSDs must (invariants O4 and O5).
 */

import type { Request } from "../../client/pg-queue.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { concatBytes, EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { type OsdId, osdId, type PoolId, poolId } from "../../cluster/base/ids.ts";
import type { MapFlag, OsdMap } from "../../cluster/map/osd-map.ts";
import { placementOf } from "../../cluster/map/osd-map-placement.ts";
import { formatPgId, type PgId } from "../../cluster/map/pg-id.ts";
import { isSamePgMapping, pgMappingOf } from "../../cluster/map/pg-interval.ts";
import { objectHashOf, objectToPg } from "../../cluster/map/pool.ts";
import { isSameVersion, type ObjectVersion } from "../../cluster/message/object-version.ts";
import type {
  ClientMessage,
  ObjectStep,
  Operate,
  OperationFailure,
  StepResult,
} from "../../cluster/message/osd-op.ts";
import type { TransportHandler } from "../../cluster/net/transport.ts";
import { positionOf } from "../../osd/store/position.ts";
import { buildOsdMap, published } from "../cluster/map/osd-map-fixture.ts";

export interface FakeRequest {
  readonly client: string;
  readonly message: ClientMessage;
  readonly payload: Uint8Array;
  readonly respond: (message: ClientMessage, payload: Uint8Array) => void;
}

interface FakeObject {
  readonly data: Uint8Array;
  readonly version: ObjectVersion;
}

type Response = readonly [ClientMessage, Uint8Array];

class StepError extends Error {
  readonly code: OperationFailure;

  constructor(code: OperationFailure) {
    super(code);
    this.code = code;
  }
}

export class FakeCluster {
  /** Keyed by "pool/name". */
  readonly objects = new Map<string, FakeObject>();
  /** Mutations in execution order, as "pool/name#sequence". */
  readonly executed: string[] = [];
  readonly osds = new Map<OsdId, FakeOsd>();
  readonly #maps: OsdMap[] = [];
  readonly #responses = new Map<string, Map<number, Response>>();
  readonly #oldestInFlight = new Map<string, number>();
  readonly #intervalStarts = new Map<string, number>();

  constructor(map: OsdMap) {
    this.#maps.push(map);
    for (const osd of map.osds.keys()) this.osds.set(osd, new FakeOsd(this, osd));
  }

  get map(): OsdMap {
    return this.#maps.at(-1) as OsdMap;
  }

  mapOf(epoch: number): OsdMap {
    const first = this.#maps[0] as OsdMap;
    return this.#maps[epoch - first.epoch] as OsdMap;
  }

  publish(edit: (map: OsdMap) => OsdMap): OsdMap {
    const next = published(this.map, edit(this.map));
    if (next !== this.map) this.#maps.push(next);
    return next;
  }

  /** Adds a map that was published elsewhere. */
  add(map: OsdMap): void {
    if (map.epoch > this.map.epoch) this.#maps.push(map);
  }

  /** Returns the PG's same_interval_since at an epoch. */
  sameIntervalSince(pg: PgId, epoch: number): number {
    const key = `${formatPgId(pg)}@${epoch}`;
    const known = this.#intervalStarts.get(key);
    if (known !== undefined) return known;
    const mapping = pgMappingOf(this.mapOf(epoch), pg);
    const before = this.#maps[0]?.epoch === epoch ? undefined : this.mapOf(epoch - 1);
    const isSameInterval =
      before !== undefined && isSamePgMapping(pgMappingOf(before, pg), mapping);
    const since = isSameInterval ? this.sameIntervalSince(pg, epoch - 1) : epoch;
    this.#intervalStarts.set(key, since);
    return since;
  }

  operate(client: string, message: Operate, payload: Uint8Array): Response | undefined {
    const responses = this.#responses.get(client) ?? new Map<number, Response>();
    this.#responses.set(client, responses);
    const oldestInFlight = Math.max(message.oldestInFlight, this.#oldestInFlight.get(client) ?? 0);
    this.#oldestInFlight.set(client, oldestInFlight);
    for (const number of responses.keys()) if (number < oldestInFlight) responses.delete(number);
    // A stale request from a broken connection. The client is no longer waiting for it.
    if (message.sequence < oldestInFlight) return undefined;
    const known = responses.get(message.sequence);
    if (known !== undefined) return known;
    const response = this.#execute(message, payload);
    if (response[0].type === "operationResult") responses.set(message.sequence, response);
    return response;
  }

  list(pg: PgId, cursor: Uint8Array | undefined, limit: number): ClientMessage {
    const pool = assertDefined(placementOf(this.map).map.pools.get(pg.pool), "the pool");
    // As on a real OSD, a cursor is a position in the pool's hash order.
    const positionIn = (name: string) => positionOf({ name, hash: objectHashOf(pool, name) });
    const remaining = [...this.objects.keys()]
      .filter((key) => key.startsWith(`${pg.pool}/`))
      .map((key) => key.slice(key.indexOf("/") + 1))
      .filter((name) => objectToPg(pool, name).seed === pg.seed)
      .filter((name) => cursor === undefined || Buffer.compare(positionIn(name), cursor) >= 0)
      .sort((left, right) => Buffer.compare(positionIn(left), positionIn(right)));
    const objects = remaining.slice(0, limit).map((name) => ({
      name,
      size: this.objects.get(`${pg.pool}/${name}`)?.data.byteLength ?? 0,
    }));
    const next = remaining[limit];
    return {
      type: "objectList",
      objects,
      cursor: next === undefined ? undefined : positionIn(next),
    };
  }

  #execute({ pg, epoch, object: name, sequence, steps }: Operate, payload: Uint8Array): Response {
    const key = `${pg.pool}/${name}`;
    const before = this.objects.get(key);
    const state = { object: before, payload, read: [] as Uint8Array[] };
    const results: StepResult[] = [];
    try {
      for (const step of steps) results.push(executeStep(step, state));
    } catch (error) {
      if (!(error instanceof StepError)) throw error;
      return [{ type: "failed", code: error.code, step: results.length, detail: "" }, EMPTY_BYTES];
    }
    let after = state.object;
    if (after !== before) {
      this.executed.push(`${key}#${sequence}`);
      const version = { epoch, number: this.executed.length };
      after = after && { ...after, version };
      if (after === undefined) this.objects.delete(key);
      else this.objects.set(key, after);
    }
    return [
      { type: "operationResult", version: after?.version, results },
      concatBytes(...state.read),
    ];
  }
}

class FakeOsd {
  readonly osd: OsdId;
  readonly #cluster: FakeCluster;
  readonly #waiting: FakeRequest[] = [];
  #epoch: number;

  constructor(cluster: FakeCluster, osd: OsdId) {
    this.#cluster = cluster;
    this.osd = osd;
    this.#epoch = cluster.map.epoch;
  }

  get epoch(): number {
    return this.#epoch;
  }

  /** Advances to the given epoch, by default the next one. */
  advanceTo(epoch = Math.min(this.#epoch + 1, this.#cluster.map.epoch)): void {
    this.#epoch = epoch;
    this.#processQueue();
  }

  receive(request: FakeRequest): void {
    this.#waiting.push(request);
    this.#processQueue();
  }

  #processQueue(): void {
    for (let request = this.#waiting[0]; request !== undefined; request = this.#waiting[0]) {
      const response = this.#respondTo(request);
      if (response === "later") return;
      this.#waiting.shift();
      if (response !== undefined) request.respond(...response);
    }
  }

  #respondTo({ client, message, payload }: FakeRequest): Response | "later" | undefined {
    if (message.type !== "operate" && message.type !== "listObjects") throw new Error(message.type);
    const { pg, epoch } = message;
    if (epoch > this.#epoch) return "later";
    const cluster = this.#cluster;
    const map = cluster.mapOf(this.#epoch);
    const since = cluster.sameIntervalSince(pg, this.#epoch);
    // Retarget all requests of an interval or none: rejecting only some would reorder them.
    if (pgMappingOf(map, pg)?.acting.primary !== this.osd || epoch < since) {
      return [{ type: "retarget", epoch: map.epoch }, EMPTY_BYTES];
    }
    // The replicas are in a newer interval and would not acknowledge the write.
    if (cluster.sameIntervalSince(pg, cluster.map.epoch) !== since) return "later";
    return message.type === "operate"
      ? cluster.operate(client, message, payload)
      : [cluster.list(pg, message.cursor, message.limit), EMPTY_BYTES];
  }
}

export function handlerOf(osd: FakeOsd): TransportHandler<ClientMessage> {
  return {
    receive: () => {},
    handleRequest: ({ from, message, payload }) =>
      new Promise((resolve) => {
        const respond: FakeRequest["respond"] = (response, read) => {
          resolve({ message: response, payload: read });
        };
        osd.receive({ client: from, message, payload, respond });
      }),
  };
}

interface StepState {
  object: FakeObject | undefined;
  payload: Uint8Array;
  readonly read: Uint8Array[];
}

const NO_VERSION = { epoch: 0, number: 0 } as ObjectVersion;
const DONE: StepResult = { type: "done" };

function executeStep(step: ObjectStep, state: StepState): StepResult {
  const { data = EMPTY_BYTES, version = NO_VERSION } = state.object ?? {};
  const failUnless = (holds: boolean, code: OperationFailure): void => {
    if (!holds) throw new StepError(code);
  };
  const take = (length: number): Uint8Array => {
    const bytes = state.payload.subarray(0, length);
    state.payload = state.payload.subarray(length);
    return bytes;
  };
  const write = (offset: number, bytes: Uint8Array): void => {
    const written = new Uint8Array(Math.max(data.byteLength, offset + bytes.byteLength));
    written.set(data);
    written.set(bytes, offset);
    state.object = { data: written, version };
  };
  switch (step.type) {
    case "assertAbsent":
      failUnless(state.object === undefined, "EXISTS");
      return DONE;
    case "assertVersion":
      failUnless(isSameVersion(version, step.version), "MISMATCH");
      return DONE;
    case "stat":
      failUnless(state.object !== undefined, "NOT_FOUND");
      return { type: "stat", size: data.byteLength, version };
    case "read": {
      failUnless(state.object !== undefined, "NOT_FOUND");
      const bytes = data.subarray(step.offset, step.offset + step.length);
      state.read.push(bytes);
      return { type: "data", length: bytes.byteLength };
    }
    case "writeFull":
      state.object = { data: new Uint8Array(take(step.length)), version };
      return DONE;
    case "write":
      write(step.offset, take(step.length));
      return DONE;
    case "append":
      write(data.byteLength, take(step.length));
      return DONE;
    case "remove":
    case "removeForks":
      failUnless(state.object !== undefined, "NOT_FOUND");
      state.object = undefined;
      return DONE;
    default:
      throw new Error(`fake OSDs do not implement ${step.type}`);
  }
}

/** Returns a map with an OSD marked up or down, which starts a new interval for its PGs. */
export function withOsdUp(map: OsdMap, id: number, up: boolean): OsdMap {
  const osd = osdId(id);
  const info = map.osds.get(osd);
  if (info === undefined || info.up === up) return map;
  const upFrom = up ? ((map.epoch + 1) as typeof info.upFrom) : info.upFrom;
  return { ...map, osds: new Map(map.osds).set(osd, { ...info, up, upFrom }) };
}

export const POOL: PoolId = poolId(1);
export const MAP = buildOsdMap({ racks: 1, hosts: 3, osds: 1 }, { pools: [{ pgNum: 4, size: 2 }] });

export function withFlags(map: OsdMap, ...flags: MapFlag[]): OsdMap {
  return published(map, { ...map, flags: new Set(flags) });
}

export function withoutPool(map: OsdMap, pool = POOL): OsdMap {
  const [pools, poolSettings] = [new Map(map.pools), new Map(map.poolSettings)];
  pools.delete(pool);
  poolSettings.delete(pool);
  return published(map, { ...map, pools, poolSettings });
}

export function fakeRequest(overrides: Partial<Request> = {}): Request {
  const defaults = { pool: POOL, object: "a", steps: [], payload: undefined, signal: undefined };
  const deadlineMs = Number.POSITIVE_INFINITY;
  return { ...defaults, bytes: 1, deadlineMs, resolve: () => {}, reject: () => {}, ...overrides };
}
