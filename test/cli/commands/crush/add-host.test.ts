import { beforeAll, expect, test } from "vitest";
import type { OsdTree } from "../../../../cli/commands/osd/osd-tree.ts";
import { assertDefined } from "../../../../cluster/base/assert.ts";
import { KelpCluster } from "../../kelp-cluster.ts";

const kelp = KelpCluster.use(beforeAll, { osds: 1 });
const run = (line: string) => kelp.out(...line.split(" "));

async function listItems(bucket: string): Promise<string[]> {
  const { nodes }: OsdTree = await kelp.json("osd", "tree");
  const children = assertDefined(nodes.find(({ name }) => name === bucket)?.children, bucket);
  return nodes.filter(({ id }) => children.includes(id)).map(({ name }) => name);
}

test("adds a host and its zone once", async () => {
  await run("crush add-host new --zone a");
  const { epoch } = kelp.map;
  await run("crush add-host new --zone a");
  await run("crush add-host new");
  expect([await listItems("a"), kelp.map.epoch]).toEqual([["new"], epoch]);
});

test("moves a host out of the root or another zone, but keeps manual placement", async () => {
  await run("crush add-host h0 --zone b");
  await run("crush add-host h0 --zone c");
  expect([await listItems("b"), await listItems("c")]).toEqual([[], ["h0"]]);
  await run("crush add-bucket r1 rack c");
  await run("crush move h0 r1");
  await run("crush add-host h0 --zone b");
  expect(await listItems("r1")).toEqual(["h0"]);
});

test("rejects a zone name that belongs to another type of bucket", async () => {
  const { epoch } = kelp.map;
  expect((await kelp.run("crush", "add-host", "other", "--zone", "h0")).exitCode).toBe(3);
  expect(kelp.map.epoch).toBe(epoch);
});
