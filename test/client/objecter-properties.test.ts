/**
 * Runs the objecter against OSDs that receive maps at different times, over connections that break.
 * Every operation must complete once and take effect once, in call order for each object.
 */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { OBJECTER_TICK_MS, Objecter } from "../../client/objecter.ts";
import type { Operation } from "../../client/pg-queue.ts";
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import { type OsdId, osdId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { updatePgTable } from "../../cluster/map/pg-table.ts";
import type { ClientMessage, Operate } from "../../cluster/message/osd-op.ts";
import { buildOsdMap } from "../cluster/map/osd-map-fixture.ts";
import { FakeCluster, fakeRequest, POOL, withOsdUp } from "./fake-osds.ts";

const OSD_COUNT = 4;
const START = buildOsdMap(
  { racks: 1, hosts: OSD_COUNT, osds: 1 },
  { pools: [{ pgNum: 4, size: 2 }] },
);
const OBJECTS = ["a", "b", "c", "d", "e"];

interface SentRequest {
  readonly operation: Operation;
  readonly attempt: number;
  readonly message: Operate;
}

/** The messages in flight between the client and one OSD, in order. */
interface Connection {
  readonly requests: SentRequest[];
  readonly responses: { readonly sent: SentRequest; readonly message: ClientMessage }[];
  /** Requests that have neither completed nor failed. */
  readonly open: Set<SentRequest>;
}

class Simulation {
  readonly cluster = new FakeCluster(START);
  readonly calls: { readonly object: string; readonly sequence: number }[] = [];
  readonly outcomes = new Map<number, string[]>();
  readonly objecter = new Objecter(
    1,
    (osd, message, operation) => {
      const sent = { operation, attempt: operation.attempt, message };
      this.connectionTo(osd).requests.push(sent);
      this.connectionTo(osd).open.add(sent);
    },
    () => {},
  );
  readonly #connections = new Map<OsdId, Connection>();
  /** Requests from broken connections that their OSDs may still read. */
  readonly #staleRequests: { readonly osd: OsdId; readonly requests: SentRequest[] }[] = [];
  #nowMs = 0;

  connectionTo(osd: OsdId): Connection {
    const connection = this.#connections.get(osd) ?? {
      requests: [],
      responses: [],
      open: new Set(),
    };
    this.#connections.set(osd, connection);
    return connection;
  }

  call(object: string): void {
    const outcomes: string[] = [];
    const operation = this.objecter.operate({
      ...fakeRequest({ object, bytes: 1000 }),
      steps: [{ type: "append", length: 1 }],
      payload: Uint8Array.of(1),
      resolve: (result) => outcomes.push(result.type),
      reject: (error) => outcomes.push(error.message),
    });
    if (operation === undefined) throw new Error("the call was rejected");
    this.outcomes.set(operation.sequence, outcomes);
    this.calls.push({ object, sequence: operation.sequence });
  }

  deliver(osd: OsdId, connection = this.connectionTo(osd)): void {
    const sent = connection.requests.shift();
    if (sent !== undefined) this.#receive(osd, sent, connection);
  }

  respond(osd: OsdId): void {
    const connection = this.connectionTo(osd);
    const next = connection.responses.shift();
    if (next === undefined) return;
    connection.open.delete(next.sent);
    this.objecter.onResponse(next.sent.operation, next.sent.attempt, next.message, EMPTY_BYTES);
  }

  /** Breaks a connection. The OSD may still read the first `staleCount` undelivered requests. */
  breakConnection(osd: OsdId, staleCount: number): void {
    const connection = this.connectionTo(osd);
    this.#connections.delete(osd);
    this.#staleRequests.push({ osd, requests: connection.requests.slice(0, staleCount) });
    const error = new ClusterError("CONNECTION_LOST", "connection reset");
    for (const { operation, attempt } of connection.open)
      this.objecter.onError(operation, attempt, error);
  }

  deliverStale(): void {
    const [first] = this.#staleRequests;
    const sent = first?.requests.shift();
    if (first !== undefined && sent !== undefined) this.#receive(first.osd, sent, undefined);
    else this.#staleRequests.shift();
  }

  tick(): void {
    this.#nowMs += OBJECTER_TICK_MS;
    this.objecter.tick(this.#nowMs);
  }

  /** Gives the client the next epoch or, if `skipsEpochs` is set, the latest. */
  advanceMap(skipsEpochs: boolean): void {
    const { epoch = 0 } = this.objecter.map ?? {};
    const newest = this.cluster.map;
    if (epoch === newest.epoch) return;
    if (skipsEpochs || epoch === 0) this.objecter.onMap(newest, false);
    else this.objecter.onMap(this.cluster.mapOf(epoch + 1), true);
  }

  /** Heals all faults and runs until every operation has completed. */
  settle(): void {
    this.cluster.publish((map) => {
      let next: OsdMap = { ...map, flags: new Set(), pgTemp: new Map() };
      for (let osd = 0; osd < OSD_COUNT; osd++) next = withOsdUp(next, osd, true);
      return next;
    });
    for (let round = 0; round < 1000 && !this.objecter.isIdle; round++) {
      this.advanceMap(false);
      this.objecter.flush();
      for (const osd of this.cluster.osds.values()) {
        osd.advanceTo();
        while (this.connectionTo(osd.osd).requests.length > 0) this.deliver(osd.osd);
        while (this.connectionTo(osd.osd).responses.length > 0) this.respond(osd.osd);
      }
      this.deliverStale();
      this.tick();
    }
  }

  #receive(osd: OsdId, sent: SentRequest, connection: Connection | undefined): void {
    this.cluster.osds.get(osd)?.receive({
      client: "client.a",
      message: sent.message,
      payload: Uint8Array.of(1),
      respond: (message) => connection?.responses.push({ sent, message }),
    });
  }
}

/** One step of a random schedule. A counterexample is printed as a list of these. */
interface Event {
  readonly label: string;
  readonly run: (sim: Simulation) => void;
}

function split(map: OsdMap): OsdMap {
  const pool = map.pools.get(POOL);
  if (pool === undefined) return map;
  const [pgNum, pgpNum] = [8, 8];
  return { ...map, pools: new Map(map.pools).set(POOL, { ...pool, pgNum, pgpNum }) };
}

function withPrimary(map: OsdMap, seed: number, osd: OsdId): OsdMap {
  return { ...map, pgTemp: updatePgTable(map.pgTemp, [[{ pool: POOL, seed }, [osd]]]) };
}

/** An event with a random argument, chosen with the given weight. */
function eventWith<T>(
  weight: number,
  label: string,
  argument: fc.Arbitrary<T>,
  run: (sim: Simulation, value: T) => void,
): fc.WeightedArbitrary<Event> {
  const arbitrary = argument.map((value) => ({
    label: `${label} ${value}`,
    run: (sim: Simulation) => run(sim, value),
  }));
  return { weight, arbitrary };
}

const none = fc.constant("");
const anyOsd = fc.nat(OSD_COUNT - 1).map(osdId);

const anyEvent = fc.oneof(
  eventWith(8, "operate on", fc.constantFrom(...OBJECTS), (sim, name) => sim.call(name)),
  eventWith(6, "flush", none, ({ objecter }) => objecter.flush()),
  eventWith(8, "deliver a request to OSD", anyOsd, (sim, osd) => sim.deliver(osd)),
  eventWith(8, "deliver a response from OSD", anyOsd, (sim, osd) => sim.respond(osd)),
  eventWith(3, "client gets a map, skipping:", fc.boolean(), (sim, skips) => sim.advanceMap(skips)),
  eventWith(4, "next map for OSD", anyOsd, (sim, osd) => sim.cluster.osds.get(osd)?.advanceTo()),
  eventWith(2, "break connection", fc.tuple(anyOsd, fc.nat(3)), (sim, [osd, staleCount]) =>
    sim.breakConnection(osd, staleCount),
  ),
  eventWith(2, "deliver a stale request", none, (sim) => sim.deliverStale()),
  eventWith(2, "tick", none, (sim) => sim.tick()),
  eventWith(3, "set OSD up", fc.tuple(anyOsd, fc.boolean()), ({ cluster }, [osd, up]) =>
    cluster.publish((map) => withOsdUp(map, osd, up)),
  ),
  eventWith(1, "set pg_temp", fc.tuple(fc.nat(3), anyOsd), ({ cluster }, [seed, osd]) =>
    cluster.publish((map) => withPrimary(map, seed, osd)),
  ),
  eventWith(1, "split PGs", none, ({ cluster }) => cluster.publish(split)),
  eventWith(1, "set flags", fc.constantFrom([], ["pause" as const]), ({ cluster }, flags) =>
    cluster.publish((map) => ({ ...map, flags: new Set(flags) })),
  ),
);

const { KELP_LONG } = process.env;

test("under random faults, each operation executes and completes once, in order", async () => {
  await fc.assert(
    fc.property(fc.array(anyEvent, { maxLength: 120, size: "max" }), (events) => {
      const sim = new Simulation();
      for (const { run } of events) run(sim);
      sim.settle();
      const { calls, outcomes, cluster } = sim;
      expect([...outcomes.values()]).toEqual(calls.map(() => ["done"]));
      for (const object of OBJECTS) {
        const own = calls.filter((call) => call.object === object);
        const done = cluster.executed.filter((line) => line.startsWith(`1/${object}#`));
        expect(done).toEqual(own.map(({ sequence }) => `1/${object}#${sequence}`));
      }
    }),
    { numRuns: KELP_LONG ? 20_000 : 200 },
  );
}, 300_000);
