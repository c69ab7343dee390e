/**
 * Directed tests of the replication invariants (O2 to O7). Each test stages the sequence of events
 * that goes wrong without the invariant; test/mutants/ checks that it then fails. O1 is covered by
 * a property test in test/osd/store/position.test.ts.
 */
import { describe, expect, test } from "vitest";
import { present } from "../../cluster/base/assert.ts";
import { utf8 } from "../../cluster/base/bytes.ts";
import type { ObjectStep } from "../../cluster/message/osd-op.ts";
import { WEIGHT_ONE } from "../../crush/map/weight.ts";
import { type Asked, PgWorld, READ, type Three, type Two } from "../osd/pg/pg-world.ts";
import { afterLateRemoval } from "./osd-scenes.ts";

const APPEND = [{ type: "append", length: 1 }] as const;
const REMOVE = [{ type: "remove" }] as const;
const CREATE = [{ type: "create", isExclusive: true }] as const;

describe("a write is acknowledged when every member has it on its disk", () => {
  /** Power fails everywhere at the moment of the answer, and the primary's disk does not survive it. */
  async function afterPowerFailure(): Promise<string> {
    const world = await PgWorld.start({ osds: 3 });
    const [first, second, third] = world.acting as Three;
    await world.put("a", "acknowledged");
    world.stopAtOnce([first, second, third]);
    await world.restart(second);
    await world.restart(third);
    return await world.get("a");
  }

  test("so it is there after a power failure that one disk does not survive", async () => {
    expect(await afterPowerFailure()).toBe("acknowledged");
  });
});

describe("O2: a primary reads only while its members let it", () => {
  /** A primary that is cut off is asked when another one has taken a write. */
  async function readFromCutOff(doRestart: boolean): Promise<string | undefined> {
    const world = await PgWorld.start({ osds: 3 });
    await world.put("a", "old");
    const [old, ...others] = world.acting as Three;
    await world.pass(200);
    world.cutOff(old);
    for (const osd of doRestart ? others : []) world.kill(osd);
    for (const osd of doRestart ? others : []) await world.restart(osd);
    world.markDown(old);
    await world.put("a", "new");
    return (await world.result(world.ask(old, "a", READ)))?.text;
  }

  const MEMBERS = [
    ["that know what they granted", false],
    ["that have started again since", true],
  ] as const;

  test.each(MEMBERS)("members %s wait until it can read no more", async (_, doRestart) => {
    expect(await readFromCutOff(doRestart)).toBeUndefined();
  });
});

describe("O3: nobody is told what was decided by a write that can still vanish", () => {
  const MARK: ObjectStep = { type: "setAttributes", attributes: new Map([["mark", utf8("x")]]) };
  const UNMARKED: ObjectStep = { type: "compareAttribute", name: "mark", value: undefined };
  const OWN = { client: "client.a", number: 7 };
  const OTHER = { client: "client.b" };
  const CASES: readonly (readonly [string, readonly ObjectStep[], Asked])[] = [
    ["that an object exists", CREATE, OTHER],
    ["that a comparison failed", [UNMARKED, MARK], OTHER],
    ["what an object is like", [{ type: "stat" }], OTHER],
    ["that a request was carried out before", [MARK], OWN],
  ];

  /** The primary makes an object, which nobody else hears of, is asked something, and dies. */
  async function tell(steps: readonly ObjectStep[], asked: Asked) {
    const world = await PgWorld.start({ osds: 3 });
    const [first] = world.acting as Three;
    await world.pass(200);
    world.loses = ({ type }) => type === "replicate";
    void world.ask(first, "a", [MARK], OWN);
    await world.pass(5);
    const asking = world.ask(first, "a", steps, asked);
    await world.pass(100);
    world.stop(first);
    world.loses = () => false;
    const found = await world.get("a");
    const answer = await world.result(asking);
    return [answer?.type === "failed" ? answer.code : answer?.type, found];
  }

  test.each(CASES)("%s", async (_, steps, asked) => {
    expect(await tell(steps, asked)).toEqual([undefined, "NOT_FOUND"]);
  });
});

describe("O4: a request that comes again is not carried out again", () => {
  const ASKED = { data: "x", client: "client.a", number: 1 };
  type Meanwhile = (world: PgWorld) => Promise<void>;

  const failOver: Meanwhile = async (world) => world.stop((world.acting as Three)[0]);
  /** The next primary was away for longer than the log reaches, and was filled object by object. */
  const failOverToFilled: Meanwhile = async (world) => {
    const [first, second] = world.acting as Three;
    world.stop(second);
    await world.outgrowLog();
    await world.restart(second);
    await world.untilClean();
    world.stop(first);
  };
  const CASES: readonly (readonly [string, Meanwhile])[] = [
    ["at once", async () => {}],
    ["when the log has forgotten it", (world) => world.outgrowLog()],
    ["at the next primary", failOver],
    ["at the next primary, which was filled since", failOverToFilled],
  ];

  /** A client appends, does not hear that it is done, and asks again. */
  async function appendAgain(meanwhile: Meanwhile): Promise<string> {
    const world = await PgWorld.start({ osds: 3, logEntries: 50 });
    await world.result(world.operate("a", APPEND, ASKED));
    await meanwhile(world);
    await world.result(world.operate("a", APPEND, ASKED));
    return await world.get("a");
  }

  test.each(CASES)("%s", async (_, meanwhile) => {
    expect(await appendAgain(meanwhile)).toBe("x");
  });
});

describe("O5: what was said in an interval that is over changes nothing", () => {
  /** Meanwhile the primary is cut off, and the other member leads without that removal. */
  const removeLate = (): Promise<string> =>
    afterLateRemoval({
      meanwhile: async (world, primary) => {
        world.cutOff(primary);
        world.markDown(primary);
        await world.until("another primary", () => world.leader?.phase === "active");
        world.reconnect(primary);
        world.markUp(primary);
      },
    });

  test("a late removal is dropped, and the write that was acknowledged since is there", async () => {
    expect(await removeLate()).toBe("new");
  });
});

describe("O6: a copy counts for what it has, and for nothing that it was not compared on", () => {
  /** The first member misses more than the log has, and an object is removed while it waits to be filled. */
  async function removeDuringBackfill(): Promise<string> {
    const world = await PgWorld.start({ osds: 3, logEntries: 50 });
    const [first] = world.acting as Three;
    await world.put("a", "old");
    world.stop(first);
    await world.outgrowLog();
    world.publish((map) => ({ ...map, flags: new Set(["nobackfill"]) }));
    await world.restart(first);
    await world.until(
      "a member to fill",
      () => world.leader?.members.some(({ isWhole }) => !isWhole) === true,
    );
    await world.result(world.operate("a", REMOVE));
    world.publish((map) => ({ ...map, flags: new Set() }));
    await world.untilClean();
    expect(world.acting[0]).toBe(first);
    return await world.get("a");
  }

  test("an object that is removed during a backfill stays away", async () => {
    expect(await removeDuringBackfill()).toBe("NOT_FOUND");
  });

  const NAMES = Array.from({ length: 100 }, (_, index) => `o${index}`);

  /** An OSD that has nothing to do with the PG any more is killed while it removes its copy, and then gets the PG again. */
  async function returnHalfRemoved(): Promise<number> {
    const world = await PgWorld.start({ osds: 3, size: 2 });
    const [first] = world.acting as Two;
    await world.result(Promise.all(NAMES.map((name) => world.operate(name, CREATE))));
    const countThere = async (): Promise<number> => {
      const { store } = present(world.osds.get(first), "an OSD that runs");
      return (await world.result(store.list({ pool: world.pg.pool, limit: 1_000 }))).length;
    };
    let isRemoving = false;
    world.loses = (message) => {
      isRemoving ||= message.type === "noted" && message.isToRemove;
      return false;
    };
    world.setWeight(first, 0);
    await world.until("a copy that nobody needs any more", () => isRemoving);
    while ((await countThere()) === NAMES.length) await world.pass(1);
    world.stop(first);
    world.setWeight(first, WEIGHT_ONE);
    await world.restart(first);
    await world.untilClean();
    expect(world.acting[0]).toBe(first);
    return await countThere();
  }

  test("half of a copy that was being removed is taken for nothing, and filled again", async () => {
    expect(await returnHalfRemoved()).toBe(NAMES.length);
  });
});

describe("O7: of an object with many rows, only those travel that an OSD missed", () => {
  const ROWS = Array.from({ length: 500 }, (_, index) => utf8(`${index}`.padStart(4, "0")));

  /** How many rows come to a member that was away for one of them. */
  async function rowsSent(away: 0 | 2): Promise<number> {
    const world = await PgWorld.start({ osds: 3 });
    const set = (keys: readonly Uint8Array[], value: string) => {
      const rows = keys.map((key) => ({ key, value: utf8(value) }));
      return world.result(world.operate("index", [{ type: "setRows", rows }]));
    };
    await set(ROWS, "old");
    const osd = (world.acting as Three)[away];
    world.stop(osd);
    await set(ROWS.slice(7, 8), "new");
    let count = 0;
    world.loses = (message) => {
      const piece =
        message.type === "push" || message.type === "pulled" ? message.piece : undefined;
      count += piece?.change.rows.length ?? 0;
      return false;
    };
    await world.restart(osd);
    await world.untilClean();
    return count;
  }

  const AWAY = [
    ["primary", 0],
    ["replica", 2],
  ] as const;

  test.each(AWAY)("to a %s", async (_, away) => {
    expect(await rowsSent(away)).toBe(1);
  });
});
