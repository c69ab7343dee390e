import { expect, test } from "vitest";
import { epoch, type OsdId, osdId, poolId } from "../../../cluster/base/ids.ts";
import type { PeerClient } from "../../../osd/daemon/peer-client.ts";
import { acquireReservations, Reservations } from "../../../osd/daemon/reservations.ts";
import { Interval, IntervalEnded } from "../../../osd/pg/backend/interval.ts";
import { backfillPriority } from "../../../osd/pg/backend/pg-host.ts";
import type { OsdMessage } from "../../../osd/pg/message/peer-messages.ts";
import { virtualClock } from "../../harness/virtual-clock.ts";
import { Scheduler } from "../../sim/engine/scheduler.ts";
import { MAPPING } from "../pg/entries.ts";

const needed = (): boolean => true;

/** `acquire` requests a reservation; `after` advances time and returns the outcomes so far. */
function start(max: () => number) {
  const scheduler = new Scheduler();
  const reservations = new Reservations(max, virtualClock(scheduler));
  const events: string[] = [];
  const acquire = (holder: string, isNeeded = needed, priority = 0): void => {
    void reservations.acquire(holder, isNeeded, priority).then((isGranted) => {
      events.push(`${holder} ${isGranted ? "granted" : "denied"}`);
    });
  };
  const after = async (ms: number): Promise<readonly string[]> => {
    await scheduler.run(() => false, scheduler.nowMs + ms);
    return events.splice(0);
  };
  return { reservations, acquire, after };
}

test("grants up to the current limit", async () => {
  let max = 1;
  const { acquire, after } = start(() => max);
  acquire("a");
  acquire("b");
  // A holder may repeat its request if the response was lost.
  acquire("a");
  expect(await after(1)).toEqual(["a granted", "a granted"]);
  max = 2;
  acquire("c");
  expect(await after(1)).toEqual(["b granted"]);
});

test("grants a released slot to the first waiter and denies the others on timeout", async () => {
  const { reservations, acquire, after } = start(() => 1);
  acquire("a");
  acquire("b");
  acquire("c");
  await after(100);
  reservations.release("a");
  expect(await after(399)).toEqual(["b granted"]);
  expect(await after(1)).toEqual(["c denied"]);
});

test("grants urgent requests first", async () => {
  const { reservations, acquire, after } = start(() => 1);
  acquire("a");
  acquire("b");
  acquire("c", needed, 1);
  await after(100);
  reservations.release("a");
  expect(await after(1)).toEqual(["c granted"]);
});

test("a holder that releases and requests again queues behind earlier waiters", async () => {
  const { reservations, acquire, after } = start(() => 1);
  acquire("a");
  acquire("b");
  await after(100);
  reservations.release("a");
  acquire("a");
  expect(await after(1)).toEqual(["b granted"]);
  reservations.release("b");
  expect(await after(1)).toEqual(["a granted"]);
});

test("evicts a holder that no longer needs its reservation", async () => {
  const { acquire, after } = start(() => 1);
  let isNeeded = true;
  acquire("a", () => isNeeded);
  acquire("b");
  await after(100);
  isNeeded = false;
  expect(await after(400)).toEqual(["b granted"]);
});

const LATENCY_MS = 1;
/** How long a PG holds its reservations. */
const WORK_MS = 10;

interface Work {
  readonly seed: number;
  readonly primary: number;
  readonly osds: readonly number[];
  readonly priority?: number;
}

/** OSDs with one local and one remote reservation slot each. */
class Osds {
  readonly scheduler = new Scheduler();
  readonly clock = virtualClock(this.scheduler);
  readonly interval = new Interval(epoch(5), MAPPING, this.clock);
  readonly done: string[] = [];
  readonly #local = new Map<number, Reservations>();
  readonly #remote = new Map<number, Reservations>();

  /** Acquires the reservations, holds them for WORK_MS, and releases them. */
  async work({ seed, primary, osds, priority = 0 }: Work) {
    const release = await acquireReservations(
      {
        local: this.#reservationsOf(this.#local, primary),
        peers: this.#peersOf(primary),
        fail: (error) => {
          throw error;
        },
      },
      this.interval,
      {
        pg: { pool: poolId(1), seed },
        kind: "backfill",
        osds: osds.map(osdId),
        priority: () => priority,
      },
    );
    await this.interval.sleep(WORK_MS);
    this.done.push(`1.${seed}`);
    release?.();
  }

  /** Holds the OSD's remote slot indefinitely. */
  async occupy(osd: number): Promise<void> {
    expect(await this.#reservationsOf(this.#remote, osd).acquire("other PG", () => true)).toBe(
      true,
    );
  }

  async advance(ms: number): Promise<void> {
    await this.scheduler.run(() => false, this.scheduler.nowMs + ms);
  }

  #reservationsOf(byOsd: Map<number, Reservations>, osd: number): Reservations {
    const reservations = byOsd.get(osd) ?? new Reservations(() => 1, this.clock);
    byOsd.set(osd, reservations);
    return reservations;
  }

  #peersOf(primary: number): Pick<PeerClient, "call" | "sender"> {
    const respond = async (osd: OsdId, message: OsdMessage): Promise<OsdMessage> => {
      const holder = `${primary} ${"pg" in message ? message.pg.seed : ""}`;
      const reservations = this.#reservationsOf(this.#remote, osd);
      if (message.type === "reserve") {
        const isGranted = await reservations.acquire(holder, () => true, message.priority);
        return { type: "reserved", isGranted };
      }
      reservations.release(holder);
      return { type: "done" };
    };
    const call = async (interval: Interval, osd: OsdId, message: OsdMessage) => {
      await interval.sleep(LATENCY_MS);
      const response = await respond(osd, message);
      await interval.sleep(LATENCY_MS);
      return { message: response, payload: new Uint8Array() };
    };
    return { call: call as PeerClient["call"], sender: { nonce: 1, epoch: epoch(5) } };
  }
}

test("PGs that list the same OSDs in different orders do not deadlock", async () => {
  const osds = new Osds();
  void osds.work({ seed: 0, primary: 1, osds: [0, 2] });
  void osds.work({ seed: 3, primary: 4, osds: [2, 0] });
  await osds.advance(100);
  expect(osds.done).toEqual(["1.0", "1.3"]);
});

test("a PG that waits for a remote reservation does not block other PGs", async () => {
  const osds = new Osds();
  await osds.occupy(9);
  osds.work({ seed: 0, primary: 1, osds: [0, 9] }).catch(() => {});
  await osds.advance(10);
  void osds.work({ seed: 1, primary: 1, osds: [3] });
  void osds.work({ seed: 2, primary: 2, osds: [0] });
  await osds.advance(1_000);
  expect(osds.done.toSorted()).toEqual(["1.1", "1.2"]);
});

test("urgent PGs get both local and remote reservations first", async () => {
  const osds = new Osds();
  void osds.work({ seed: 0, primary: 1, osds: [0] });
  await osds.advance(5);
  void osds.work({ seed: 1, primary: 1, osds: [2] });
  void osds.work({ seed: 2, primary: 1, osds: [2], priority: 1 });
  void osds.work({ seed: 3, primary: 3, osds: [0] });
  void osds.work({ seed: 4, primary: 4, osds: [0], priority: 1 });
  await osds.advance(1_000);
  expect(osds.done).toEqual(["1.0", "1.4", "1.2", "1.3", "1.1"]);
});

test("urgent PGs that wait for a remote reservation do not starve other PGs", async () => {
  const osds = new Osds();
  await osds.occupy(9);
  for (const seed of [0, 1, 2]) {
    osds.work({ seed, primary: 1, osds: [9], priority: Math.max(1, seed) }).catch(() => {});
  }
  void osds.work({ seed: 3, primary: 1, osds: [3] });
  await osds.advance(10_000);
  expect(osds.done).toEqual(["1.3"]);
});

test("PGs that can survive the fewest failures are backfilled first", async () => {
  const osds = new Osds();
  const coded = { size: 7, erasure: { k: 4, m: 3 } };
  const pgs = [
    [coded, 7],
    [{ size: 1 }, 1],
    [coded, 6],
    [{ size: 3 }, 2],
    [coded, 4],
  ] as const;
  for (const [seed, [mapping, count]] of pgs.entries())
    void osds.work({ seed, primary: 1, osds: [0], priority: backfillPriority(mapping, count) });
  await osds.advance(1_000);
  expect(osds.done).toEqual(["1.0", "1.4", "1.3", "1.2", "1.1"]);
});

test("a holder that backed off regains its priority after yielding once", async () => {
  const { reservations, acquire, after } = start(() => 1);
  acquire("a", needed, 2);
  acquire("b", needed, 1);
  acquire("c", needed, 1);
  reservations.release("a", false);
  acquire("a", needed, 2);
  reservations.release("b");
  expect(await after(1)).toEqual(["a granted", "b granted", "a granted"]);
});

test("acquisition fails when the interval ends", async () => {
  const osds = new Osds();
  await osds.occupy(0);
  const working = osds.work({ seed: 0, primary: 1, osds: [0] });
  await osds.advance(10);
  osds.interval.end();
  const rejected = expect(working).rejects.toBeInstanceOf(IntervalEnded);
  await osds.advance(1_000);
  await rejected;
});
