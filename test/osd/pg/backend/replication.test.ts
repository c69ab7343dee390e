import { beforeEach, expect, test } from "vitest";
import { EMPTY_BYTES } from "../../../../cluster/base/bytes.ts";
import { epoch, type OsdId, osdId } from "../../../../cluster/base/ids.ts";
import { Interval, IntervalOver } from "../../../../osd/pg/backend/interval.ts";
import type { PgHost } from "../../../../osd/pg/backend/pg-host.ts";
import { PgMember } from "../../../../osd/pg/backend/pg-peer.ts";
import { Replication } from "../../../../osd/pg/backend/replication.ts";
import { PgCopy } from "../../../../osd/pg/state/local-pg.ts";
import { NOTHING_BACKFILLED } from "../../../../osd/pg/state/pg-info.ts";
import type { OpenObject } from "../../../../osd/store/object-store.ts";
import { Scheduler } from "../../../sim/scheduler.ts";
import { virtualClock } from "../../../support/virtual-clock.ts";
import { entry } from "../entries.ts";
import { changeOf, POOL } from "../stored-objects.ts";

const ended = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));
const NOWHERE = { osds: [], primary: undefined };
const SITUATION = { up: NOWHERE, acting: NOWHERE, size: 3, minSize: 2, pgNum: 1, upFrom: [] };
const [REPLICA, TARGET] = [osdId(1), osdId(2)];

let replication: Replication;
let interval: Interval;
let copy: PgCopy;
/** Of this OSD's own disk, in the order of the writes. */
let syncs: (() => void)[];
/** Whether the data went along with the entry, by member. */
let sent: [osd: number, isWithData: boolean][];
let committed: string[];
/** Of what this OSD is writing: its object turns out to be damaged. */
let findDamage: () => void;
let repair: () => void;

beforeEach(() => {
  const clock = virtualClock(new Scheduler());
  [syncs, sent, committed] = [[], [], []];
  const host: Partial<PgHost> = {
    clock,
    committed: () => {},
    settings: { pgLogEntries: 50 } as PgHost["settings"],
    sender: { nonce: 1, epoch: epoch(1) },
    store: {
      commit: ({ ifDamaged = () => {} }) => {
        findDamage = ifDamaged;
        return new Promise<void>((resolve) => syncs.push(resolve));
      },
    } as Partial<PgHost["store"]> as PgHost["store"],
    send: (osd, message) => {
      if (message.type === "replicate") sent.push([osd, message.change !== undefined]);
      return true;
    },
  };
  interval = new Interval(epoch(1), SITUATION, clock);
  const members = [new PgMember(REPLICA, undefined), new PgMember(TARGET, NOTHING_BACKFILLED)];
  copy = new PgCopy({ pool: POOL, seed: 0 });
  replication = new Replication(
    host as PgHost,
    copy,
    interval,
    members,
    () =>
      new Promise((resolve) => {
        repair = resolve;
      }),
  );
});

function acked(osd: OsdId, number: number): void {
  replication.acked(osd, { number, logged: number, isBehind: false });
}

function write(number: number, name = "o"): void {
  const planned = {
    object: {} as OpenObject,
    entry: entry(`1'${number}`, { object: name }),
    change: changeOf({}),
    payload: [EMPTY_BYTES],
  };
  replication.submit(planned).then(
    () => committed.push(`${number}`),
    (error: unknown) =>
      committed.push(error instanceof IntervalOver ? `${number} unknown` : "wrong"),
  );
}

test("a write is committed when every member has it on its disk, a target that is being filled, too", async () => {
  for (const number of [1, 2]) write(number);
  expect(sent).toEqual([
    [REPLICA, true],
    [TARGET, false],
    [REPLICA, true],
    [TARGET, false],
  ]);
  for (const sync of syncs) sync();
  acked(REPLICA, 2);
  await ended();
  expect(committed).toEqual([]);
  acked(TARGET, 1);
  await ended();
  expect(committed).toEqual(["1"]);
  acked(TARGET, 2);
  await ended();
  expect(committed).toEqual(["1", "2"]);
});

test("a write is committed though its sync is heard of before that of an earlier one", async () => {
  for (const number of [1, 2]) write(number);
  syncs[1]?.();
  await ended();
  syncs[0]?.();
  await ended();
  for (const osd of [REPLICA, TARGET]) acked(osd, 2);
  await ended();
  expect(committed).toEqual(["1", "2"]);
});

test("a write whose object turns out to be damaged here is committed when that is repaired", async () => {
  write(1);
  findDamage();
  write(2, "another");
  for (const sync of syncs) sync();
  for (const osd of [REPLICA, TARGET]) acked(osd, 2);
  await ended();
  expect(committed).toEqual([]);
  repair();
  await ended();
  expect(committed).toEqual(["1", "2"]);
});

test("who reads an object waits for what is under way on it, and for nothing else (O3)", async () => {
  write(1, "a");
  write(2, "b");
  const seen = replication.untilSettled("a")?.then(() => committed.push("read"));
  expect(replication.untilSettled("c")).toBeUndefined();
  for (const sync of syncs) sync();
  for (const osd of [REPLICA, TARGET]) acked(osd, 1);
  await seen;
  expect(committed).toEqual(["1", "read"]);
  expect(replication.untilSettled("a")).toBeUndefined();
  expect(replication.untilSettled("b")).toBeDefined();
});

test("at the end of an interval nobody knows what becomes of the writes under way", async () => {
  write(1);
  interval.end();
  for (const sync of syncs) sync();
  for (const osd of [REPLICA, TARGET]) acked(osd, 1);
  await ended();
  expect(committed).toEqual(["1 unknown"]);
  await expect(replication.untilAllCommitted()).rejects.toBeInstanceOf(IntervalOver);
});

test("a write is not committed until the primary's own disk has it", async () => {
  write(1);
  for (const osd of [REPLICA, TARGET]) acked(osd, 1);
  await ended();
  expect(committed).toEqual([]);
  syncs[0]?.();
  await ended();
  expect(committed).toEqual(["1"]);
});

test("a read waits for the second write to an object after the first has committed", async () => {
  for (const number of [1, 2]) write(number);
  for (const sync of syncs) sync();
  for (const osd of [REPLICA, TARGET]) acked(osd, 1);
  await ended();
  const read = replication.untilSettled("o")?.then(() => committed.push("read"));
  for (const osd of [REPLICA, TARGET]) acked(osd, 2);
  await read;
  expect(committed).toEqual(["1", "2", "read"]);
});

test("the PG log keeps uncommitted entries beyond its configured length", () => {
  for (let number = 1; number <= 200; number++) write(number);
  // Peering needs these entries to roll back the writes if they turn out to be divergent.
  expect(copy.log.at(1)).toBeDefined();
});
