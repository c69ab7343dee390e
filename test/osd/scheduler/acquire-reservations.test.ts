import { expect, test } from "vitest";
import { epoch, type OsdId, osdId, poolId } from "../../../cluster/base/ids.ts";
import type { PeerCalls } from "../../../osd/daemon/peer-calls.ts";
import type { OsdMessage } from "../../../osd/message/peer-messages.ts";
import { Interval, IntervalOver } from "../../../osd/pg/backend/interval.ts";
import { takePlaces } from "../../../osd/scheduler/acquire-reservations.ts";
import { Reservations } from "../../../osd/scheduler/reservations.ts";
import { Scheduler } from "../../sim/scheduler.ts";
import { virtualClock } from "../../support/virtual-clock.ts";

const NOWHERE = { osds: [], primary: undefined };
const SITUATION = { up: NOWHERE, acting: NOWHERE, size: 3, minSize: 2, pgNum: 8, upFrom: [] };
const LATENCY_MS = 1;
/** How long it takes. */
const WORK_MS = 10;

interface Work {
  readonly seed: number;
  readonly primary: number;
  readonly osds: readonly number[];
  readonly isUrgent?: boolean;
}

/** OSDs with one place each for PGs of others, and one for those that they lead. */
class Osds {
  readonly scheduler = new Scheduler();
  readonly clock = virtualClock(this.scheduler);
  readonly interval = new Interval(epoch(5), SITUATION, this.clock);
  readonly done: string[] = [];
  readonly #own = new Map<number, Reservations>();
  readonly #forOthers = new Map<number, Reservations>();

  /** The PG's primary takes places, works, and gives them back. */
  async work({ seed, primary, osds, isUrgent = false }: Work) {
    const release = await takePlaces(
      {
        own: placesOf(this.#own, primary, this.clock),
        peers: this.#peersOf(primary),
        failed: (error) => {
          throw error;
        },
      },
      this.interval,
      { pg: { pool: poolId(1), seed }, kind: "backfill", osds: osds.map(osdId), isUrgent },
    );
    await this.interval.pause(WORK_MS);
    this.done.push(`1.${seed}`);
    release();
  }

  /** Somebody has the place there, and goes on having it. */
  async occupy(osd: number): Promise<void> {
    expect(await placesOf(this.#forOthers, osd, this.clock).take("somebody", () => true)).toBe(
      true,
    );
  }

  async pass(ms: number): Promise<void> {
    await this.scheduler.run(() => false, this.scheduler.nowMs + ms);
  }

  #peersOf(primary: number): Pick<PeerCalls, "ask" | "sender"> {
    const answer = async (osd: OsdId, message: OsdMessage): Promise<OsdMessage> => {
      const holder = `${primary} ${"pg" in message ? message.pg.seed : ""}`;
      const places = placesOf(this.#forOthers, osd, this.clock);
      if (message.type === "reserve") {
        return {
          type: "reserved",
          isGranted: await places.take(holder, () => true, message.isUrgent),
        };
      }
      places.release(holder);
      return { type: "done" };
    };
    const ask = async (interval: Interval, osd: OsdId, message: OsdMessage) => {
      await interval.pause(LATENCY_MS);
      const answered = await answer(osd, message);
      await interval.pause(LATENCY_MS);
      return { message: answered, payload: new Uint8Array() };
    };
    return { ask: ask as PeerCalls["ask"], sender: { nonce: 1, epoch: epoch(5) } };
  }
}

function placesOf(
  all: Map<number, Reservations>,
  osd: number,
  clock: ReturnType<typeof virtualClock>,
): Reservations {
  const places = all.get(osd) ?? new Reservations(() => 1, clock);
  all.set(osd, places);
  return places;
}

test("PGs that need the same places get them one after the other, however they name them", async () => {
  const osds = new Osds();
  void osds.work({ seed: 0, primary: 1, osds: [0, 2] });
  void osds.work({ seed: 3, primary: 4, osds: [2, 0] });
  await osds.pass(100);
  expect(osds.done).toEqual(["1.0", "1.3"]);
});

test("a PG that waits for a place elsewhere holds up nobody who does not", async () => {
  const osds = new Osds();
  await osds.occupy(9);
  osds.work({ seed: 0, primary: 1, osds: [0, 9] }).catch(() => {});
  await osds.pass(10);
  void osds.work({ seed: 1, primary: 1, osds: [3] });
  void osds.work({ seed: 2, primary: 2, osds: [0] });
  await osds.pass(1_000);
  expect(osds.done.toSorted()).toEqual(["1.1", "1.2"]);
});

test("a PG that lacks copies comes before those that can wait, here and elsewhere", async () => {
  const osds = new Osds();
  void osds.work({ seed: 0, primary: 1, osds: [0] });
  await osds.pass(5);
  void osds.work({ seed: 1, primary: 1, osds: [2] });
  void osds.work({ seed: 2, primary: 1, osds: [2], isUrgent: true });
  void osds.work({ seed: 3, primary: 3, osds: [0] });
  void osds.work({ seed: 4, primary: 4, osds: [0], isUrgent: true });
  await osds.pass(1_000);
  expect(osds.done).toEqual(["1.0", "1.4", "1.2", "1.3", "1.1"]);
});

test("several that lack copies and wait for a place elsewhere hold up nobody who does not", async () => {
  const osds = new Osds();
  await osds.occupy(9);
  for (const seed of [0, 1, 2]) {
    osds.work({ seed, primary: 1, osds: [9], isUrgent: true }).catch(() => {});
  }
  void osds.work({ seed: 3, primary: 1, osds: [3] });
  await osds.pass(10_000);
  expect(osds.done).toEqual(["1.3"]);
});

test("who waits is told that its interval is over", async () => {
  const osds = new Osds();
  await osds.occupy(0);
  const working = osds.work({ seed: 0, primary: 1, osds: [0] });
  await osds.pass(10);
  osds.interval.end();
  const told = expect(working).rejects.toBeInstanceOf(IntervalOver);
  await osds.pass(1_000);
  await told;
});
