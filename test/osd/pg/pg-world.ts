/**
 * PGs of a few OSDs in virtual time: the real parts that they are made of, between a toy network, a toy disk and a toy controller.
 * What a test wants to go wrong it says: a message that is lost, an OSD that is killed at that moment.
 */
import { expect } from "vitest";
import { present } from "../../../cluster/base/assert.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import {
  type Epoch,
  epoch,
  type OsdId,
  type PeerName,
  peerName,
  poolId,
} from "../../../cluster/base/ids.ts";
import type { Write } from "../../../cluster/kv/store.ts";
import type { EpochRecord } from "../../../cluster/map/epoch-record.ts";
import type { Fullness, OsdInfo } from "../../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { deltaOf, editOf, nextEpoch } from "../../../cluster/map/osd-map-delta.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import type { PgId } from "../../../cluster/map/pg-id.ts";
import { changedPgTable, pgTable } from "../../../cluster/map/pg-table.ts";
import { objectHashOf, pgOfHash } from "../../../cluster/map/pool.ts";
import type { ObjectStep, Operate } from "../../../cluster/message/osd-op.ts";
import type { OsdMessage } from "../../../osd/message/peer-messages.ts";
import type { Leader } from "../../../osd/pg/primary.ts";
import { objectKey } from "../../../osd/store/meta-keys.ts";
import type { ObjectKey } from "../../../osd/store/object-store.ts";
import { positionOf } from "../../../osd/store/position.ts";
import { osdMapWorld } from "../../cluster/map/osd-map-world.ts";
import { Scheduler } from "../../sim/scheduler.ts";
import { virtualClock } from "../../support/virtual-clock.ts";
import { PgOsd, type Request, StoredRows, type Surroundings } from "./pg-osd.ts";

const POOL = poolId(1);
const LATENCY_MS = 1;
const PATIENCE_MS = 60_000;
const REQUEST_MS = 5_000;

/** As many of `acting` as a test has use for. */
export type Two = [OsdId, OsdId];
export type Three = [OsdId, OsdId, OsdId];

export const READ = [{ type: "read", offset: 0, length: 99 }] as const;

export type OperationAnswer = OsdMessage & { readonly text: string };

export interface PgWorldOptions {
  readonly osds?: number;
  readonly pgNum?: number;
  readonly size?: number;
  readonly minSize?: number;
  readonly logEntries?: number;
}

export interface Asked {
  readonly data?: string;
  readonly client?: string;
  readonly number?: number;
}

interface Restart extends Partial<Pick<OsdInfo, "nonce" | "upFrom">> {
  readonly isEmpty?: boolean;
}

export class PgWorld implements Surroundings {
  readonly scheduler = new Scheduler();
  readonly clock = virtualClock(this.scheduler);
  readonly options: PgWorldOptions;
  /** Those that run. */
  readonly osds = new Map<OsdId, PgOsd>();
  readonly disks = new Map<OsdId, StoredRows>();
  readonly #records: { readonly map: OsdMap; readonly record: EpochRecord | undefined }[] = [];
  /** Every message is shown to it, and is lost if it says so. */
  loses: (message: OsdMessage, from: PeerName, to: OsdId) => boolean = () => false;
  admit: () => Promise<void> = () => Promise.resolve();
  /** Hears no maps, and no OSD hears it, but clients reach it. */
  readonly #cutOff = new Set<OsdId>();
  #number = 0;
  readonly #failed: unknown[] = [];

  private constructor(options: PgWorldOptions) {
    this.options = options;
    const { osds = 4, pgNum = 1, size = 3, minSize = Math.min(2, size) } = options;
    const first = osdMapWorld(
      { racks: 1, hosts: osds, osds: 1 },
      {
        pools: [{ pgNum, size, minSize }],
        edit: (map) => ({
          ...map,
          creating: pgTable(this.#pgs(pgNum).map((pg) => [pg, epoch(1)])),
        }),
      },
    );
    this.#records.push({ map: first, record: undefined });
  }

  static async start(options: PgWorldOptions = {}): Promise<PgWorld> {
    const world = new PgWorld(options);
    for (const id of world.map.osds.keys()) await world.#run(id);
    await world.untilClean();
    return world;
  }

  get map(): OsdMap {
    return (this.#records.at(-1) as { map: OsdMap }).map;
  }

  get pg(): PgId {
    return { pool: POOL, seed: 0 };
  }

  /** Who serves the first PG by the newest map. */
  get acting(): readonly OsdId[] {
    return placementOf(this.map).pgToActing(this.pg).osds as OsdId[];
  }

  get leader(): Leader | undefined {
    const { primary } = placementOf(this.map).pgToActing(this.pg);
    return primary === undefined ? undefined : this.osds.get(primary)?.pgs.get(this.pg)?.leader;
  }

  publish(edit: (map: OsdMap) => OsdMap): void {
    const made = editOf(this.map, edit(this.map));
    if (made === undefined) return;
    const { map, changes } = made;
    const about = { wallMs: 0, controller: "", causes: [], requests: [] };
    const record = { ...about, epoch: map.epoch, rows: deltaOf(changes), digest: map.digest };
    this.#records.push({ map, record });
    for (const osd of this.osds.values()) this.#tell(osd);
  }

  /** Nobody hears of the epochs before this one any more (C7). */
  trimMaps(): void {
    this.#records.splice(0, this.#records.length - 1);
  }

  /** A process showed a bug. */
  fail(error: unknown): void {
    this.#failed.push(error);
  }

  /** The process is gone, with what was not on its disk. The map shows it when somebody says so. */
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

  /** An operator says that what it had is lost. */
  giveUp(id: OsdId): void {
    this.publish((map) => withOsd(map, id, { lostAt: map.epoch }));
  }

  /** Killed, and the map shows it. */
  stop(id: OsdId): void {
    this.kill(id);
    this.markDown(id);
  }

  /** All are gone before the map shows any of them down. */
  stopAtOnce(ids: readonly OsdId[]): void {
    for (const id of ids) this.kill(id);
    for (const id of ids) this.markDown(id);
  }

  /** The process that runs, which the map may have shown down. */
  markUp(id: OsdId, given: Partial<OsdInfo> = {}): void {
    const { nonce } = present(this.osds.get(id), "an OSD that runs").peers.sender;
    const booted = { up: true, upFrom: nextEpoch(this.map), nonce, ...given };
    this.publish((map) => withOsd(map, id, booted));
  }

  /** A process on the disk of the one before, or on an empty one. What is given is how the map shows it, against the rules. */
  async restart(id: OsdId, { isEmpty = false, ...given }: Restart = {}): Promise<void> {
    if (isEmpty) this.disks.delete(id);
    const { nonce } = this.map.osds.get(id) as OsdInfo;
    await this.#run(id, given.nonce ?? nonce + 1);
    this.markUp(id, { ...given, ...(isEmpty && { born: nextEpoch(this.map) }) });
  }

  cutOff(id: OsdId): void {
    this.#cutOff.add(id);
  }

  reconnect(id: OsdId): void {
    this.#cutOff.delete(id);
    const osd = this.osds.get(id);
    if (osd !== undefined) this.#tell(osd);
  }

  setWeight(id: OsdId, weight: number): void {
    this.publish((map) => {
      const share = map.shares.get(id);
      if (share === undefined) return map;
      return { ...map, shares: new Map(map.shares).set(id, { ...share, weight }) };
    });
  }

  /** Time passes until it holds. */
  async until(what: string, holds: () => boolean): Promise<void> {
    const endMs = this.scheduler.nowMs + PATIENCE_MS;
    const outcome = await this.scheduler.run(() => this.#failed.length > 0 || holds(), endMs);
    for (const error of this.#failed) throw error;
    expect([what, outcome]).toEqual([what, "done"]);
  }

  async pass(durationMs: number): Promise<void> {
    await this.scheduler.run(() => false, this.scheduler.nowMs + durationMs);
  }

  /** While time passes. */
  async result<T>(promise: Promise<T>): Promise<T> {
    let isSettled = false;
    promise.then(
      () => (isSettled = true),
      () => (isSettled = true),
    );
    await this.until("an answer", () => isSettled);
    return await promise;
  }

  get isClean(): boolean {
    return this.#pgs(this.options.pgNum ?? 1).every((pg) => {
      const { primary } = placementOf(this.map).pgToActing(pg);
      const osd = primary === undefined ? undefined : this.osds.get(primary);
      return osd?.pgs.get(pg)?.leader?.isClean === true && osd.map === this.map;
    });
  }

  async untilClean(): Promise<void> {
    await this.until("clean PGs", () => this.isClean);
  }

  /** As a client does it: asks again, by a newer map, until there is an answer. */
  async operate(
    object: string,
    steps: readonly ObjectStep[],
    asked: Asked = {},
  ): Promise<OperationAnswer> {
    this.#number += 1;
    const { number = this.#number } = asked;
    for (;;) {
      const { primary } = placementOf(this.map).pgToActing(this.pgOf(object));
      const asking =
        primary !== undefined && this.ask(primary, object, steps, { ...asked, number });
      const answer = await asking;
      if (answer && answer.type !== "retarget") return answer;
      await new Promise<void>((resolve) => this.scheduler.after(20, resolve));
    }
  }

  /** One OSD, once, by the map that it has itself. Undefined if there is no answer in time. */
  async ask(
    osd: OsdId,
    object: string,
    steps: readonly ObjectStep[],
    { data = "", client = "client.a", number = 0 }: Asked = {},
  ): Promise<OperationAnswer | undefined> {
    const epochThere = this.osds.get(osd)?.map.epoch ?? this.map.epoch;
    const about = { pg: this.pgOf(object), epoch: epochThere, object, number, unanswered: number };
    const message: Operate = { type: "operate", ...about, steps };
    const request = { message, payload: Buffer.from(data) };
    const answer = await this.request(peerName(client), osd, request, REQUEST_MS);
    return answer && { ...answer.message, text: Buffer.from(answer.payload).toString() };
  }

  pgOf(object: string): PgId {
    const pool = present(this.map.pools.get(POOL), "the pool");
    return { pool: POOL, seed: pgOfHash(pool, objectHashOf(pool, object)) };
  }

  keyOf(object: string): ObjectKey {
    const pool = present(this.map.pools.get(POOL), "the pool");
    return { pool: POOL, hash: objectHashOf(pool, object), name: object };
  }

  /** What an OSD has of the object itself; undefined if it has none. */
  async dataOn(id: OsdId, object: string): Promise<string | undefined> {
    const { store } = present(this.osds.get(id), "an OSD that runs");
    const opened = await this.result(store.open(this.keyOf(object)));
    const data = await this.result(store.read(opened, 0, 1 << 24));
    const isThere = opened.head !== undefined;
    opened.close();
    return isThere ? Buffer.from(data).toString() : undefined;
  }

  /** What an OSD has on its disk may be in the journal alone until then. */
  async allStored(id: OsdId): Promise<void> {
    const { store } = present(this.osds.get(id), "an OSD that runs");
    await this.result(store.list({ pool: this.pg.pool, limit: 1 }));
  }

  /** Every extent on that disk can be read, and is not what was written. */
  async damageExtents(id: OsdId): Promise<void> {
    await this.allStored(id);
    const { extents } = present(this.disks.get(id), "a disk");
    const damaged: Write[] = [];
    for await (const [key, value] of extents.iterate({})) {
      damaged.push({ type: "put", key, value: new Uint8Array(value.byteLength) });
    }
    expect(damaged).not.toHaveLength(0);
    await this.result(extents.batch(damaged));
  }

  /** A bit flips in what the disk says of the object. Who has it open does not notice. */
  async damageHead(id: OsdId, object: string): Promise<void> {
    const { meta } = present(this.disks.get(id), "a disk");
    const { pool, ...named } = this.keyOf(object);
    const key = objectKey(pool, positionOf(named));
    const value = Uint8Array.from(present(await meta.get(key), "its head"));
    value[0] = (value[0] ?? 0) ^ 1;
    await this.result(meta.batch([{ type: "put", key, value }]));
  }

  async put(object: string, data: string, asked: Asked = {}): Promise<void> {
    const step = { type: "writeFull", length: data.length } as const;
    const answer = await this.result(this.operate(object, [step], { ...asked, data }));
    expect(answer.type).toBe("operated");
  }

  /** Writes so much that the first PG's logs know nothing of what was before. */
  async outgrowLog(): Promise<void> {
    const leading = this.osds.get(this.acting[0] as OsdId)?.pgs.get(this.pg);
    const { log } = present(leading, "a PG that is led").copy;
    const { number } = log.head;
    const append = [{ type: "append", length: 1 }] as const;
    while (log.tail.number <= number) {
      const asked = { client: "client.busy", data: "x" };
      const writes = Array.from({ length: 50 }, () => this.operate("busy", append, asked));
      await this.result(Promise.all(writes));
    }
  }

  async get(object: string): Promise<string> {
    const step = { type: "read", offset: 0, length: 1 << 20 } as const;
    const answer = await this.result(this.operate(object, [step]));
    return answer.type === "failed" ? answer.code : answer.text;
  }

  /** Undefined if there is no answer in time, or a way is lost. */
  request(
    from: PeerName,
    to: OsdId,
    request: Request,
    timeoutMs: number,
  ): Promise<Request | undefined> {
    return new Promise((resolve) => {
      const controller = new AbortController();
      const timer = this.scheduler.after(timeoutMs, () => {
        controller.abort();
        resolve(undefined);
      });
      this.scheduler.after(LATENCY_MS, () => {
        const target = this.osds.get(to);
        if (target === undefined || this.#isLost(request.message, from, to)) return;
        const context = { signal: controller.signal, deadlineMs: this.clock.nowMs() + timeoutMs };
        target.answer({ from, ...request }, context).then(
          (answer) => {
            this.scheduler.after(LATENCY_MS, () => {
              if (!target.isAlive || this.#isLost(answer.message, from, to)) return;
              timer.cancel();
              resolve(answer);
            });
          },
          (error: unknown) => {
            // Anything else ends a real process.
            if (target.isAlive && !isClusterError(error)) this.fail(error);
          },
        );
      });
    });
  }

  send(from: PeerName, to: OsdId, { message, payload }: Request): void {
    this.scheduler.after(LATENCY_MS, () => {
      if (!this.#isLost(message, from, to)) this.osds.get(to)?.receive({ from, message, payload });
    });
  }

  askUpThru(id: OsdId, since: Epoch): void {
    this.#later(() =>
      this.publish((map) => {
        const upThru = epoch(Math.max(since, map.osds.get(id)?.upThru ?? 0));
        return withOsd(map, id, { upThru });
      }),
    );
  }

  askPgTemp(pg: PgId, osds: readonly OsdId[]): void {
    this.#later(() =>
      this.publish((map) => {
        const { osds: up } = placementOf(map).pgToUp(pg);
        const isUpSet = osds.length === 0 || `${osds}` === `${up}`;
        return { ...map, pgTemp: changedPgTable(map.pgTemp, [[pg, isUpSet ? undefined : osds]]) };
      }),
    );
  }

  tellCreated(pg: PgId): void {
    this.#later(() =>
      this.publish((map) => ({
        ...map,
        creating: changedPgTable(map.creating, [[pg, undefined]]),
      })),
    );
  }

  #isLost(message: OsdMessage, from: PeerName, to: OsdId): boolean {
    const isFromOsd = from.startsWith("osd.");
    const isCut = this.#cutOff.has(to) || this.#cutOff.has(Number(from.slice(4)) as OsdId);
    return (isFromOsd && isCut) || this.loses(message, from, to);
  }

  #later(callback: () => void): void {
    this.scheduler.after(5, callback);
  }

  #pgs(pgNum: number): PgId[] {
    return Array.from({ length: pgNum }, (_, seed) => ({ pool: POOL, seed }));
  }

  async #run(id: OsdId, nonce = 1_000 + id): Promise<void> {
    const disk = this.disks.get(id) ?? new StoredRows(this.scheduler);
    this.disks.set(id, disk);
    const osd = await this.result(PgOsd.start({ world: this, id, nonce, disk }));
    this.osds.set(id, osd);
    this.#tell(osd);
  }

  /** All epochs that it has not seen, one after the other; where some are gone, it hears nothing of what happened in them. */
  #tell(osd: PgOsd): void {
    const tell = (): void => {
      for (const { map, record } of this.#cutOff.has(osd.id) ? [] : this.#records) {
        if (map.epoch <= osd.map.epoch) continue;
        osd.follow(map, map.epoch === osd.map.epoch + 1 ? record : undefined);
      }
    };
    this.scheduler.after(LATENCY_MS, () => osd.life.run(tell));
  }
}

function withOsd(map: OsdMap, id: OsdId, given: Partial<OsdInfo>): OsdMap {
  const info = map.osds.get(id);
  return info === undefined
    ? map
    : { ...map, osds: new Map(map.osds).set(id, { ...info, ...given }) };
}
