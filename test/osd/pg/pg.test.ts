import { describe, expect, test } from "vitest";
import type { OsdId } from "../../../cluster/base/ids.ts";
import { WEIGHT_ONE } from "../../../crush/map/weight.ts";
import { PgWorld, type Two } from "./pg-world.ts";

describe("an OSD for which epochs are missing (C7)", () => {
  /** It was away while the PG lived on other OSDs, and what happened then is not to be had any more. */
  async function outdated() {
    const world = await PgWorld.start({ osds: 3, size: 2, minSize: 1 });
    await world.put("a", "old");
    const [away, second] = world.acting as Two;
    world.stop(away);
    world.setWeight(away, 0);
    await world.untilClean();
    const third = world.acting.find((osd) => osd !== second) as OsdId;
    world.trimMaps();
    return { world, away, second, third };
  }

  test("leads the PG only by what others know of it", async () => {
    const { world, away, second, third } = await outdated();
    world.stop(third);
    await world.put("a", "new");
    world.stop(second);
    world.loses = ({ type }) => type === "notify";
    await world.restart(third);
    await world.restart(away);
    world.setWeight(away, WEIGHT_ONE);
    await world.pass(50);
    expect(world.acting[0]).toBe(away);
    // Another interval, and it has still heard nothing.
    world.markDown(third);
    await world.restart(third);
    await world.pass(50);
    world.loses = () => false;
    await world.until(
      "a PG that waits for who has the last write",
      () => world.leader?.trouble !== undefined,
    );
    expect(world.leader?.trouble).toEqual({ type: "down", awaited: new Set([second]) });
    await world.restart(second);
    expect(await world.get("a")).toBe("new");
    await world.untilClean();
  });

  test("gives back the room where nobody needs it", async () => {
    const { world, away } = await outdated();
    await world.restart(away);
    await world.until(
      "a PG that is gone",
      () => world.osds.get(away)?.pgs.get(world.pg) === undefined,
    );
    expect(await world.dataOn(away, "a")).toBeUndefined();
  });
});

test("an interval begins once: whoever takes part in it goes on", async () => {
  const world = await PgWorld.start({ osds: 3 });
  for (const osd of world.osds.values()) {
    const pg = osd.pgs.get(world.pg);
    const before = [pg?.leader, pg?.follower];
    pg?.begin();
    expect([pg?.leader, pg?.follower]).toEqual(before);
  }
  await world.put("a", "one");
});
