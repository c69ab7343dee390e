/**
 * A cluster of a few OSDs in virtual time, which runs the real PG code with a fake network, disk
 * and controller. Tests inject faults explicitly, for example by dropping a message or killing an
 * OSD.
 */

import { expect } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import {
  type Epoch,
  epoch,
  type OsdId,
  type PeerName,
  peerName,
  poolId,
} from "../../../cluster/base/ids.ts";
import { type Log, SILENT_LOG } from "../../../cluster/base/log.ts";
import type { ErasureProfile } from "../../../cluster/erasure/profile.ts";
import type { Write } from "../../../cluster/kv/store.ts";
import type { EpochRecord } from "../../../cluster/map/epoch-record.ts";
import { ALL_FEATURES, type Feature } from "../../../cluster/map/features.ts";
import { diffMaps, nextEpoch, toIncremental } from "../../../cluster/map/incremental.ts";
import type { Fullness, OsdInfo } from "../../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import type { PgId } from "../../../cluster/map/pg-id.ts";
import { membersOf } from "../../../cluster/map/pg-interval.ts";
import { formatPgState } from "../../../cluster/map/pg-state.ts";
import { pgTable, updatePgTable } from "../../../cluster/map/pg-table.ts";
import { objectHashOf, pgOfHash } from "../../../cluster/map/pool.ts";
import type { ObjectStep, Operate, PgCommand } from "../../../cluster/message/osd-op.ts";
import type { PgStat } from "../../../cluster/message/osd-report.ts";
import { movePgs, splitPgs } from "../../../controller/edit/pg-split.ts";
import type { OsdSettings } from "../../../osd/config/osd-config.ts";
import { buildPgStat, type PrimaryPg } from "../../../osd/daemon/pg-status.ts";
import type { OsdMessage } from "../../../osd/pg/message/peer-messages.ts";
import type { Pg } from "../../../osd/pg/pg.ts";
import type { Primary } from "../../../osd/pg/primary.ts";
import { objectKey } from "../../../osd/store/meta-keys.ts";
import type { ObjectKey } from "../../../osd/store/object-store.ts";
import { positionOf } from "../../../osd/store/position.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";
import { virtualClock } from "../../harness/virtual-clock.ts";
import { Scheduler } from "../../sim/engine/scheduler.ts";
import { FakeDisk, type OsdEnvironment, PgOsd, type WireMessage } from "./pg-osd.ts";

const POOL = poolId(1);
const INDEP_RULE = ["take default", "chooseleaf indep 0 type host", "emit"];
const LATENCY_MS = 1;
const WAIT_TIMEOUT_MS = 60_000;
const REQUEST_TIMEOUT_MS = 5_000;

/** Tuple types for destructuring `acting`. */
export type TwoOsds = [OsdId, OsdId];
export type ThreeOsds = [OsdId, OsdId, OsdId];

export const CREATE = [{ type: "create", isExclusive: false }] as const;
const WRITE_BYTE = [{ type: "writeFull", length: 1 }] as const;
export const APPEND = [{ type: "append", length: 1 }] as const;
export const READ = [{ type: "read", offset: 0, length: 99 }] as const;

export type OperationResponse = OsdMessage & { readonly text: string };

export interface PgClusterOptions {
  readonly osds?: number;
  readonly osdsPerHost?: number;
  readonly pgNum?: number;
  readonly size?: number;
  readonly minSize?: number;
  /** Makes the pool erasure-coded, which determines `size` and `minSize`. */
  readonly erasure?: ErasureProfile;
  /** The initial up set of the first PG. */
  readonly upmap?: readonly OsdId[];
  readonly features?: ReadonlySet<Feature>;
  readonly logEntries?: number;
  readonly settings?: Partial<OsdSettings>;
}

export interface RequestOptions {
  readonly data?: string;
  readonly client?: string;
  readonly sequence?: number;
  readonly oldestInFlight?: number;
}

interface RestartOptions extends Partial<Pick<OsdInfo, "nonce" | "upFrom">> {
  readonly isEmpty?: boolean;
}

export class PgCluster implements OsdEnvironment {
  readonly scheduler: Scheduler;
  readonly clock: ReturnType<typeof virtualClock>;
  readonly options: PgClusterOptions;
  /** The running OSDs. */
  readonly osds = new Map<OsdId, PgOsd>();
  readonly disks = new Map<OsdId, FakeDisk>();
  readonly #records: PublishedMap[] = [];
  /** Called for every message. Returning true drops it. */
  shouldDrop: (message: OsdMessage, from: PeerName, to: OsdId) => boolean = () => false;
  admit: (kind: string) => Promise<void> = () => Promise.resolve();
  /** Unless a test has damaged a disk, `get` fails after a repair, which would be hiding a bug. */
  hasInjectedDamage = false;
  /**
   * OSDs that receive no maps and cannot exchange messages with peers. Clients still reach them.
   */
  readonly #isolated = new Set<OsdId>();
  #lastRequestNumber = 0;
  readonly #errors: unknown[] = [];

  protected constructor(options: PgClusterOptions, scheduler = new Scheduler()) {
    this.scheduler = scheduler;
    this.clock = virtualClock(scheduler);
    this.options = options;
    const { osds = 4, pgNum = 1, size = 3, minSize = Math.min(2, size), erasure } = options;
    const redundancy = erasure
      ? ({ type: "erasure", size: erasure.k + erasure.m, minSize: erasure.k + 1 } as const)
      : { size, minSize };
    const { osdsPerHost = 1 } = options;
    const first = buildOsdMap(
      { racks: 1, hosts: osds / osdsPerHost, osds: osdsPerHost },
      {
        ...(erasure && { steps: INDEP_RULE }),
        pools: [{ pgNum, ...redundancy }],
        edit: (map) => ({
          ...map,
          features: options.features ?? ALL_FEATURES,
          erasureProfiles: new Map(erasure && [[POOL, erasure]]),
          pgUpmap: pgTable(options.upmap ? [[this.pg, options.upmap]] : []),
          creating: pgTable(this.#pgs(pgNum).map((pg) => [pg, epoch(1)])),
        }),
      },
    );
    this.#records.push({ map: first, record: undefined });
  }

  static async start(options: PgClusterOptions = {}): Promise<PgCluster> {
    const cluster = new PgCluster(options);
    await cluster.boot();
    return cluster;
  }

  async boot(): Promise<void> {
    for (const id of this.map.osds.keys()) await this.#startOsd(id);
    await this.untilClean();
  }

  createLog(_osd: OsdId): Log {
    return SILENT_LOG;
  }

  get map(): OsdMap {
    return (this.#records.at(-1) as PublishedMap).map;
  }

  get pg(): PgId {
    return { pool: POOL, seed: 0 };
  }

  get pgs(): PgId[] {
    return this.#pgs(this.map.pools.get(POOL)?.pgNum ?? this.options.pgNum ?? 1);
  }

  /** The acting set of the first PG in the newest map. */
  get acting(): readonly OsdId[] {
    return membersOf(placementOf(this.map).pgToActing(this.pg));
  }

  get primary(): Primary | undefined {
    const { primary } = placementOf(this.map).pgToActing(this.pg);
    return primary === undefined ? undefined : this.pgOn(primary)?.primary;
  }

  /** Returns a running OSD. */
  osd(id: OsdId): PgOsd {
    return assertDefined(this.osds.get(id), "a running OSD");
  }

  diskOf(id: OsdId): FakeDisk {
    return assertDefined(this.disks.get(id), "a disk");
  }

  /** The first PG as stored on one OSD. */
  pgOn(id: OsdId): Pg | undefined {
    return this.osds.get(id)?.pgs.get(this.pg);
  }

  publish(edit: (map: OsdMap) => OsdMap, controller = ""): void {
    const published = publishEpoch(this.map, edit(this.map), controller);
    if (published === undefined) return;
    this.#records.push(published);
    for (const osd of this.osds.values()) this.#deliverMaps(osd);
  }

  /** Raises pg_num. The children stay on their parents' OSDs. */
  split(pgNum: number): void {
    this.publish((map) => splitPgs(map, POOL, pgNum));
  }

  /** Gives all children their own placement. */
  moveChildren(): void {
    this.publish((map) => movePgs(map, POOL, this.pgs.length));
  }

  /** Sets a PG's upmap, or removes it. */
  remap(osds: readonly OsdId[] | undefined, pg = this.pg): void {
    this.publish((map) => ({ ...map, pgUpmap: updatePgTable(map.pgUpmap, [[pg, osds]]) }));
  }

  /** Discards all epochs before the current one (invariant O29). */
  trimMaps(): void {
    this.#records.splice(0, this.#records.length - 1);
  }

  /** Discards the newest epoch, as if the monitors were lost before any OSD stored it. */
  loseNewestMap(): void {
    this.#records.pop();
  }

  /** Records an unexpected error, which fails the test. */
  fail(error: unknown): void {
    this.#errors.push(error);
  }

  /** Kills the OSD and loses its unsynced writes, without changing the map. */
  kill(id: OsdId): void {
    this.osds.get(id)?.kill();
    this.osds.delete(id);
  }

  markDown(id: OsdId): void {
    const next = nextEpoch(this.map);
    this.publish((map) => withOsd(map, id, { up: false, downAt: next }));
  }

  setFullness(id: OsdId, fullness: Fullness): void {
    this.publish((map) => withOsd(map, id, { fullness }));
  }

  /** Equivalent to `kelp osd lost`. */
  markLost(id: OsdId): void {
    this.publish((map) => withOsd(map, id, { lostAt: map.epoch }));
  }

  /** Kills the OSD and marks it down. */
  stop(id: OsdId): void {
    this.kill(id);
    this.markDown(id);
  }

  /** Kills all the OSDs before marking any of them down. */
  stopAtOnce(ids: readonly OsdId[]): void {
    for (const id of ids) this.kill(id);
    for (const id of ids) this.markDown(id);
  }

  /** Marks the running incarnation up. */
  markUp(id: OsdId, overrides: Partial<OsdInfo> = {}): void {
    const { nonce } = this.osd(id).peers.sender;
    const booted = { up: true, upFrom: nextEpoch(this.map), nonce, ...overrides };
    this.publish((map) => withOsd(map, id, booted));
  }

  /**
   * Starts a new incarnation on the old disk or an empty one. `nonce` and `upFrom` override the
   * map's values, to violate invariant C5 on purpose.
   */
  async restart(id: OsdId, { isEmpty = false, ...overrides }: RestartOptions = {}): Promise<void> {
    if (isEmpty) this.disks.delete(id);
    const { nonce } = this.map.osds.get(id) as OsdInfo;
    await this.#startOsd(id, overrides.nonce ?? nonce + 1);
    this.markUp(id, { ...overrides, ...(isEmpty && { born: nextEpoch(this.map) }) });
  }

  /** Lets a new incarnation store the newest map, and kills it before it boots. */
  async crashBeforeBoot(id: OsdId): Promise<void> {
    await this.#startOsd(id, 1);
    await this.until("a stored map", () => this.osd(id).pgs.persistedEpoch === this.map.epoch);
    this.kill(id);
  }

  /** Copies the OSD's disk. Returns a function that gives the copy to the OSD's next incarnation. */
  async takeImage(id: OsdId): Promise<() => void> {
    const image = new FakeDisk(this.scheduler);
    for (const part of ["meta", "guards", "extents", "journal"] as const) {
      for await (const [key, value] of this.diskOf(id)[part].iterate({}))
        await image[part].damage({ type: "put", key, value });
    }
    return () => this.disks.set(id, image);
  }

  /** Restarts OSDs and waits until they rejoin, but drops pushes so that they stay stale. */
  async restartWithoutRecovery(ids: readonly OsdId[]): Promise<void> {
    this.shouldDrop = ({ type }) => type === "push" || type === "pushBatch";
    for (const id of ids) await this.restart(id);
    await this.until(
      "a full acting set",
      () => this.primary?.peers.length === this.acting.length - 1,
    );
    await this.advance(50);
  }

  isolate(id: OsdId): void {
    this.#isolated.add(id);
  }

  reconnect(id: OsdId): void {
    this.#isolated.delete(id);
    const osd = this.osds.get(id);
    if (osd !== undefined) this.#deliverMaps(osd);
  }

  /** Sets the reweight of one OSD, or of several in the same epoch. */
  setWeight(ids: OsdId | readonly OsdId[], weight: number): void {
    this.publish((map) => {
      const reweights = new Map(map.reweights);
      for (const id of [ids].flat()) {
        const reweight = reweights.get(id);
        if (reweight !== undefined) reweights.set(id, { ...reweight, weight });
      }
      return { ...map, reweights };
    });
  }

  /** Advances virtual time until the condition holds. */
  async until(what: string, condition: () => boolean): Promise<void> {
    const endMs = this.scheduler.nowMs + WAIT_TIMEOUT_MS;
    const outcome = await this.scheduler.run(() => this.#errors.length > 0 || condition(), endMs);
    for (const error of this.#errors) throw error;
    expect([what, outcome]).toEqual([what, "done"]);
  }

  async advance(durationMs: number): Promise<void> {
    await this.scheduler.run(() => false, this.scheduler.nowMs + durationMs);
  }

  /** Advances virtual time until the promise settles. */
  async waitFor<T>(promise: Promise<T>): Promise<T> {
    let isSettled = false;
    promise.then(
      () => (isSettled = true),
      () => (isSettled = true),
    );
    await this.until("a response", () => isSettled);
    return await promise;
  }

  get isClean(): boolean {
    return this.pgs.every((pg) => {
      const { primary } = placementOf(this.map).pgToActing(pg);
      const osd = primary === undefined ? undefined : this.osds.get(primary);
      return osd?.pgs.get(pg)?.primary?.isClean === true && osd.map === this.map;
    });
  }

  async untilClean(): Promise<void> {
    await this.until("clean PGs", () => this.isClean);
  }

  async untilUnfound(count: number): Promise<void> {
    await this.until(`${count} unfound objects`, () => this.primary?.unfoundCount === count);
  }

  /** Resolves after a span of virtual time, without advancing it. */
  sleep(durationMs: number): Promise<void> {
    return new Promise((resolve) => this.scheduler.after(durationMs, resolve));
  }

  /** Runs an operator command on the first PG. */
  runCommand(command: PgCommand): Promise<string> {
    return this.waitFor(assertDefined(this.primary, "the primary").runCommand(command));
  }

  /** Starts an operation and advances virtual time until it has its final response. */
  execute(...request: Parameters<PgCluster["operate"]>): Promise<OperationResponse> {
    return this.waitFor(this.operate(...request));
  }

  /** Behaves like a client: retries with the newest map until it gets a final response. */
  async operate(
    object: string,
    steps: readonly ObjectStep[],
    options: RequestOptions = {},
  ): Promise<OperationResponse> {
    this.#lastRequestNumber += 1;
    const { sequence = this.#lastRequestNumber } = options;
    for (;;) {
      const { primary } = placementOf(this.map).pgToActing(this.pgOf(object));
      const pending =
        primary !== undefined && this.sendOnce(primary, object, steps, { ...options, sequence });
      const response = await pending;
      if (response && response.type !== "retarget" && response.type !== "backoff") return response;
      await this.sleep(20);
    }
  }

  /** Sends an operation once to one OSD, at that OSD's epoch. Returns undefined on a timeout. */
  async sendOnce(
    osd: OsdId,
    object: string,
    steps: readonly ObjectStep[],
    {
      data = "",
      client = "client.a",
      sequence = 0,
      oldestInFlight = sequence,
    }: RequestOptions = {},
  ): Promise<OperationResponse | undefined> {
    const osdEpoch = this.osds.get(osd)?.map.epoch ?? this.map.epoch;
    const header = {
      pg: this.pgOf(object),
      epoch: osdEpoch,
      object,
      sequence,
      oldestInFlight,
    };
    const message: Operate = { type: "operate", ...header, steps };
    const request = { message, payload: Buffer.from(data) };
    const response = await this.request(peerName(client), osd, request, REQUEST_TIMEOUT_MS);
    return response && { ...response.message, text: Buffer.from(response.payload).toString() };
  }

  pgOf(object: string): PgId {
    const pool = assertDefined(this.map.pools.get(POOL), "the pool");
    return { pool: POOL, seed: pgOfHash(pool, objectHashOf(pool, object)) };
  }

  keyOf(object: string): ObjectKey {
    const pool = assertDefined(this.map.pools.get(POOL), "the pool");
    return { pool: POOL, hash: objectHashOf(pool, object), name: object };
  }

  /** Reads the object directly from one OSD's store. Returns undefined if it is absent. */
  async dataOn(id: OsdId, object: string): Promise<string | undefined> {
    const { store } = this.osd(id);
    const opened = await this.waitFor(store.open(this.keyOf(object)));
    const data = await this.waitFor(store.read(opened, 0, 1 << 24));
    const exists = opened.head !== undefined;
    opened.close();
    return exists ? Buffer.from(data).toString() : undefined;
  }

  /** Reads the object directly from several OSDs, by default the acting set. */
  copiesOf(object: string, ids = this.acting): Promise<(string | undefined)[]> {
    return Promise.all(ids.map((id) => this.dataOn(id, object)));
  }

  /** Flushes the OSD's journal to its key-value stores. Listing objects forces that flush. */
  async flushJournal(id: OsdId): Promise<void> {
    const { store } = this.osd(id);
    await this.waitFor(store.list({ pool: this.pg.pool, limit: 1 }));
  }

  /** Overwrites every extent on the OSD's disk with zeros. */
  async corruptExtents(id: OsdId): Promise<void> {
    this.hasInjectedDamage = true;
    await this.flushJournal(id);
    const { extents } = this.diskOf(id);
    const zeroed: Write[] = [];
    for await (const [key, value] of extents.iterate({})) {
      zeroed.push({ type: "put", key, value: new Uint8Array(value.byteLength) });
    }
    expect(zeroed).not.toHaveLength(0);
    await this.waitFor(extents.batch(zeroed));
  }

  /** Flips a bit in the object's stored metadata. Cached copies are unaffected. */
  async corruptMetadata(id: OsdId, object: string): Promise<void> {
    this.hasInjectedDamage = true;
    const { meta } = this.diskOf(id);
    const { pool, ...named } = this.keyOf(object);
    const key = objectKey(pool, positionOf(named));
    const value = Uint8Array.from(assertDefined(await meta.get(key), "the object's metadata"));
    value[0] = (value[0] ?? 0) ^ 1;
    await this.waitFor(meta.batch([{ type: "put", key, value }]));
  }

  async put(object: string, data: string, options: RequestOptions = {}): Promise<void> {
    const step = { type: "writeFull", length: data.length } as const;
    const response = await this.execute(object, [step], { ...options, data });
    expect(response.type).toBe("operationResult");
  }

  /** Writes the same data to many objects concurrently. */
  async putAll(objects: readonly string[], data: string): Promise<void> {
    const steps = [{ type: "writeFull", length: data.length }] as const;
    const options = { data, oldestInFlight: this.#lastRequestNumber + 1 };
    const writes = objects.map((object) => this.operate(object, steps, options));
    const responses = await this.waitFor(Promise.all(writes));
    expect(responses.filter(({ type }) => type !== "operationResult")).toEqual([]);
  }

  /** Writes until all current entries have been trimmed from the first PG's log. */
  async overflowLog(): Promise<void> {
    const primaryPg = this.pgOn(this.acting[0] as OsdId);
    const { log } = assertDefined(primaryPg, "the primary's PG").local;
    const { number } = log.head;

    while (log.tail.number <= number) {
      const options = { client: "client.busy", data: "x" };
      // An erasure-coded pool cannot change an object.
      const write = (index: number) =>
        primaryPg?.mapping?.erasure
          ? this.operate(`busy ${log.head.number} ${index}`, WRITE_BYTE, options)
          : this.operate("busy", APPEND, options);
      const writes = Array.from({ length: 50 }, (_, index) => write(index));
      await this.waitFor(Promise.all(writes));
    }
  }

  async get(object: string): Promise<string> {
    const step = { type: "read", offset: 0, length: 1 << 20 } as const;
    const response = await this.execute(object, [step]);
    for (const { id, repairs } of this.hasInjectedDamage ? [] : this.osds.values()) {
      expect(repairs.count, `repairs on osd.${id}`).toBe(0);
    }
    return response.type === "failed" ? response.code : response.text;
  }

  /** Resolves to undefined on a timeout, including when a message is dropped. */
  request(
    from: PeerName,
    to: OsdId,
    request: WireMessage,
    timeoutMs: number,
  ): Promise<WireMessage | undefined> {
    return new Promise((resolve) => {
      const controller = new AbortController();
      const timer = this.scheduler.after(timeoutMs, () => {
        controller.abort();
        resolve(undefined);
      });
      this.transmit(from, `osd.${to}`, () => {
        const target = this.osds.get(to);
        if (target === undefined || this.#isDropped(request.message, from, to)) return;
        const context = { signal: controller.signal, deadlineMs: this.clock.nowMs() + timeoutMs };
        target.handleRequest({ from, ...request }, context).then(
          (response) => {
            this.transmit(`osd.${to}`, from, () => {
              if (!target.isAlive || this.#isDropped(response.message, from, to)) return;
              timer.cancel();
              resolve(response);
            });
          },
          (error: unknown) => {
            // Any other error would terminate a real OSD.
            if (target.isAlive && !isClusterError(error)) this.fail(error);
          },
        );
      });
    });
  }

  send(from: PeerName, to: OsdId, { message, payload }: WireMessage): void {
    this.transmit(from, `osd.${to}`, () => {
      if (!this.#isDropped(message, from, to))
        this.osds.get(to)?.receive({ from, message, payload });
    });
  }

  requestUpThru(id: OsdId, since: Epoch): void {
    this.#later(() =>
      this.publish((map) => {
        const upThru = epoch(Math.max(since, map.osds.get(id)?.upThru ?? 0));
        return withOsd(map, id, { upThru });
      }),
    );
  }

  requestPgTemp(pg: PgId, osds: readonly OsdId[]): void {
    this.#later(() =>
      this.publish((map) => {
        const up = membersOf(placementOf(map).pgToUp(pg));
        const isUpSet = osds.length === 0 || `${osds}` === `${up}`;
        return { ...map, pgTemp: updatePgTable(map.pgTemp, [[pg, isUpSet ? undefined : osds]]) };
      }),
    );
  }

  reportCreated(pg: PgId): void {
    this.#later(() =>
      this.publish((map) => ({
        ...map,
        creating: updatePgTable(map.creating, [[pg, undefined]]),
      })),
    );
  }

  protected transmit(_from: string, _to: string, deliver: () => void): void {
    this.scheduler.after(LATENCY_MS, deliver);
  }

  #isDropped(message: OsdMessage, from: PeerName, to: OsdId): boolean {
    const isFromOsd = from.startsWith("osd.");
    const isCut = this.#isolated.has(to) || this.#isolated.has(Number(from.slice(4)) as OsdId);
    return (isFromOsd && isCut) || this.shouldDrop(message, from, to);
  }

  #later(callback: () => void): void {
    this.scheduler.after(5, callback);
  }

  #pgs(pgNum: number): PgId[] {
    return Array.from({ length: pgNum }, (_, seed) => ({ pool: POOL, seed }));
  }

  async #startOsd(id: OsdId, nonce = 1_000 + id): Promise<void> {
    const disk = this.disks.get(id) ?? new FakeDisk(this.scheduler);
    this.disks.set(id, disk);
    const osd = await this.waitFor(PgOsd.start({ cluster: this, id, nonce, disk }));
    this.osds.set(id, osd);
    this.#deliverMaps(osd);
  }

  /** Delivers the epochs that the OSD has not seen, in order. Trimmed epochs leave a gap. */
  #deliverMaps(osd: PgOsd): void {
    const deliver = (): void => {
      for (const { map, record } of this.#isolated.has(osd.id) ? [] : this.#records) {
        if (map.epoch <= osd.receivedEpoch) continue;
        osd.advanceMap(map, map.epoch === osd.receivedEpoch + 1 ? record : undefined);
      }
    };
    this.transmit("monitor", `osd.${osd.id}`, () => osd.incarnation.run(deliver));
  }
}

export interface PublishedMap {
  readonly map: OsdMap;
  readonly record: EpochRecord | undefined;
}

/** Turns an edited map into the next epoch. Returns undefined if nothing has changed. */
export function publishEpoch(
  before: OsdMap,
  edited: OsdMap,
  controller = "",
): PublishedMap | undefined {
  const diff = diffMaps(before, edited);
  if (diff === undefined) return undefined;
  const { map, changes } = diff;
  const metadata = { wallMs: 0, controller, causes: [], requests: [] };
  const entries = toIncremental(changes);
  return { map, record: { ...metadata, epoch: map.epoch, digest: map.digest, entries } };
}

export function withOsd(map: OsdMap, id: OsdId, overrides: Partial<OsdInfo>): OsdMap {
  const info = map.osds.get(id);
  return info === undefined
    ? map
    : { ...map, osds: new Map(map.osds).set(id, { ...info, ...overrides }) };
}

export function primaryPg(cluster: PgCluster): PrimaryPg {
  const osd = assertDefined(cluster.acting[0], "a non-empty acting set");
  const { local, primary } = assertDefined(cluster.pgOn(osd), "the PG");
  return { local, primary: assertDefined(primary, "the primary"), isCreating: false };
}

/** The statistics that the primary reports for the first PG, with its state formatted. */
export function pgStatus(
  cluster: PgCluster,
): Omit<PgStat, "sequence"> & { readonly states: string } {
  const stat = buildPgStat(primaryPg(cluster));
  return { ...stat, states: formatPgState(stat.state) };
}
