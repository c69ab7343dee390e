import { describe, expect, test, vi } from "vitest";
import { present } from "../../../cluster/base/assert.ts";
import type { ObjectStep } from "../../../cluster/message/osd-op.ts";
import type { OsdMessage } from "../../../osd/message/peer-messages.ts";
import { PgWorld, type Three } from "./pg-world.ts";

const APPEND = [{ type: "append", length: 1 }] as const;

/** Delivers the last message of that kind once more: its way was lost, and it arrives by another one. */
async function repeat(world: PgWorld, type: OsdMessage["type"]): Promise<void> {
  const { calls } = vi.mocked(world.request).mock;
  const call = calls.findLast(([, , { message }]) => message.type === type);
  await world.result(world.request(...present(call, "such a message")));
}

describe("what comes late from the primary", () => {
  test.each<readonly [ObjectStep["type"], ObjectStep, string | undefined]>([
    ["append", { type: "append", length: 1 }, "two!"],
    ["remove", { type: "remove" }, undefined],
  ])("undoes no %s", async (_, step, expected) => {
    const world = await PgWorld.start({ osds: 3 });
    const [, , third] = world.acting as Three;
    await world.put("a", "one");
    world.stop(third);
    await world.put("a", "two");
    vi.spyOn(world, "request");
    await world.restart(third);
    await world.untilClean();
    const data = step.type === "append" ? "!" : "";
    await world.result(world.operate("a", [step], { data }));
    await repeat(world, "push");
    expect(await world.dataOn(third, "a")).toBe(expected);
  });

  test("removes nothing that is there again", async () => {
    const world = await PgWorld.start({ osds: 3, logEntries: 50 });
    const [, , third] = world.acting as Three;
    await world.put("a", "one");
    world.stop(third);
    await world.result(world.operate("a", [{ type: "remove" }]));
    await world.outgrowLog();
    vi.spyOn(world, "request");
    // The interval in which it is filled goes on.
    const askPgTemp = world.askPgTemp.bind(world);
    world.askPgTemp = (pg, osds) => osds.length > 0 && askPgTemp(pg, osds);
    await world.restart(third);
    const target = () => world.leader?.members.find(({ osd }) => osd === third);
    await world.until("a target that is filled", () => target()?.isWhole === true);
    await world.put("a", "two");
    await repeat(world, "filled");
    expect(await world.dataOn(third, "a")).toBe("two");
    expect(world.osds.get(third)?.pgs.get(world.pg)?.copy.info.backfilledTo).toBeUndefined();
  });
});

describe("a member", () => {
  test("has every write in order, though many messages are lost", async () => {
    const world = await PgWorld.start({ osds: 3 });
    let count = 0;
    world.loses = ({ type }) =>
      (type === "replicate" || type === "replicated") && ++count % 3 === 0;
    const letters = "abcdefghijkl";
    const writes = Array.from(letters, (data, index) =>
      world.operate("a", APPEND, { data, number: index + 1 }),
    );
    await world.result(Promise.all(writes));
    world.loses = () => false;
    for (const osd of world.acting) expect(await world.dataOn(osd, "a")).toBe(letters);
  });

  test("gives up taking part when the interval ends meanwhile, and takes part in the next", async () => {
    const world = await PgWorld.start({ osds: 3 });
    const [, second, third] = world.acting as Three;
    world.stop(third);
    await world.put("a", "one");
    let isAsking = false;
    world.loses = ({ type }) => {
      isAsking ||= type === "log";
      return type === "log";
    };
    await world.restart(third);
    await world.until("a log that is asked for", () => isAsking);
    world.stop(second);
    world.loses = () => false;
    await world.restart(second);
    await world.untilClean();
    expect(await world.dataOn(third, "a")).toBe("one");
  });

  test("that was filled from nothing knows what was answered before (O4)", async () => {
    const world = await PgWorld.start({ osds: 4, size: 2, minSize: 1 });
    const asked = { data: "x", client: "client.b", number: 5 };
    const [first, second] = world.acting as Three;
    // The client does not hear of it, and asks again when others serve.
    await world.result(world.operate("a", APPEND, asked));
    for (const osd of [first, second]) world.setWeight(osd, 0);
    await world.untilClean();
    expect(world.acting).not.toEqual(expect.arrayContaining([first]));
    expect((await world.result(world.operate("a", APPEND, asked))).type).toBe("operated");
    expect(await world.get("a")).toBe("x");
  });
});
