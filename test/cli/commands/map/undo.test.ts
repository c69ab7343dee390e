import { beforeEach, expect, test } from "vitest";
import { osdId } from "../../../../cluster/base/ids.ts";
import { KelpCluster } from "../../kelp-cluster.ts";

const kelp = KelpCluster.use(beforeEach, { osds: 1 });

const flags = () => [...kelp.map.flags].sort();

test("each undo goes one command further back, and an undo can be redone", async () => {
  const first = await kelp.json("cluster", "flag", "set", "noout");
  await kelp.out("cluster", "flag", "set", "noscrub");
  const undone = await kelp.json("map", "undo");
  expect(flags()).toEqual(["noout"]);
  await kelp.out("map", "undo", `${undone.epoch}`);
  expect(flags()).toEqual(["noout", "noscrub"]);
  await kelp.out("map", "undo");
  expect(await kelp.out("map", "undo")).toContain(`undid epoch ${first.epoch} (set noout, by`);
  expect(flags()).toEqual([]);
  expect(await kelp.run("map", "undo")).toMatchObject({
    exitCode: 3,
    err: expect.stringContaining("kelp map undo EPOCH"),
  });
});

test("undo skips boots and commands that cannot be undone", async () => {
  const { epoch } = await kelp.json("cluster", "flag", "set", "noout");
  await kelp.allocateOsd(1);
  await kelp.bootOsd(osdId(1));
  await kelp.out("pool", "create", "images", "1");
  await kelp.out("osd", "down", "0");
  expect((await kelp.json("map", "undo", "--dry-run")).text).toContain(
    `undid epoch ${epoch} (set noout`,
  );
  expect(flags()).toEqual(["noout"]);
  expect(await kelp.json("map", "undo")).toMatchObject({ target: epoch });
  expect(flags()).toEqual([]);
});
