/** Which former pools `kelp plan --apply` closes at once (invariant Y2). */
import { beforeEach, expect, test } from "vitest";
import { isPoolClosed } from "../../../cluster/map/applied-plan.ts";
import { KelpCluster } from "../../cli/kelp-cluster.ts";

const kelp = KelpCluster.use(beforeEach, { osds: 6 });

async function run(line: string): Promise<void> {
  await kelp.out(...line.split(" "));
  await kelp.reportStats();
}

const apply = (options = "") => run(`plan --apply --layout 2+2 --yes ${options}`.trim());

function listClosedPools(): string[] {
  const { map } = kelp;
  return [...map.poolSettings].flatMap(([pool, { name }]) => (isPoolClosed(map, pool) ? name : []));
}

/** The pool has a fragment on each host, and is read-only without two of them. */
beforeEach(() => run("pool create gateway.data 8 --erasure 4+2 --application s3 --yes"));

test("closes a read-only pool if --remove gives up its down OSDs", async () => {
  await run("osd down 4 5");
  await apply("--remove h4 osd.5");
  expect(listClosedPools()).toEqual(["gateway.data"]);
});

test("closes no pool until --remove names a down OSD", async () => {
  await run("osd down 4 5");
  await run("osd out 4 5 --force");
  await apply();
  expect([kelp.map.plan?.state, listClosedPools()]).toEqual(["running", []]);
  await apply("--remove h4 h5");
  expect(listClosedPools()).toEqual(["gateway.data"]);
});

test("closes no pool while another down OSD is expected to return", async () => {
  await apply();
  await run("osd down 4 5");
  await apply("--remove h4");
  expect(listClosedPools()).toEqual([]);
});

test("does not close a pool that is still writable", async () => {
  await run("osd down 5");
  await apply("--remove h5");
  expect([kelp.map.plan?.state, listClosedPools()]).toEqual(["running", []]);
});

test("does not close a pool with the nodelete flag", async () => {
  await run("pool set gateway.data nodelete true");
  await run("osd down 4 5");
  await apply("--remove h4 h5");
  expect([kelp.map.plan?.state, listClosedPools()]).toEqual(["running", []]);
});
