/** `kelp plan` on a real cluster, whose OSDs share one file system. The tests run in order. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { measureHost, sumBy } from "../../../../cluster/plan/inventory.ts";
import type { Plan } from "../../../../cluster/plan/plan.ts";
import { useLocalCluster } from "../../../harness/cluster/local-cluster.ts";
import { runInProcess } from "../../kelp-command.ts";

const LAYOUT = ["--monitors=1", "--osds=4", "--hosts=2", "--erasure=2+2"];
const cluster = useLocalCluster(...LAYOUT, "--no-nbd", "--no-nfs");

async function plan(...args: string[]): Promise<Plan & { caveats: string[] }> {
  return JSON.parse(await cluster.kelp("plan", "--json", ...args));
}

const findCurrent = ({ options }: Plan) => options.find(({ isCurrent }) => isCurrent);

test("counts a shared file system once, and finds the present layout", async () => {
  const countCaveats = async () => (await plan()).caveats.length;
  await expect.poll(countCaveats).toBe(1);
  const { totalBytes } = JSON.parse(await cluster.kelp("df", "--osds", "--json"));
  await expect
    .poll(async () => sumBy((await plan()).inventory, measureHost) / totalBytes)
    .toBeCloseTo(1);
  expect(findCurrent(await plan())).toMatchObject({
    layout: { k: 2, m: 2, perHost: 2 },
    survival: { data: { hosts: 1, disks: 2 }, writes: { hosts: 0, disks: 1 } },
    movement: { writtenBytes: 0 },
  });
});

test("converts an object only once the change is confirmed, and pauses", async () => {
  const [file, text] = [join(cluster.directory, "upload"), "data".repeat(50_000)];
  writeFileSync(file, text);
  await cluster.kelp("bucket", "create", "s3://photos");
  await cluster.kelp("s3", "cp", file, "s3://photos/a");
  const readPool = async () => {
    const { pools } = JSON.parse(await cluster.kelp("df", "--json"));
    return pools.find(({ name }: { name: string }) => name === "objects.replicas");
  };
  const apply = ["plan", "--apply", "--layout", "replicas"];
  await expect(cluster.kelp(...apply)).rejects.toThrow("--yes");
  expect(await readPool()).toBeUndefined();
  await cluster.kelp(...apply, "--yes");
  await expect.poll(readPool, { timeout: 60_000 }).toMatchObject({ storedBytes: text.length });
  await cluster.kelp("plan", "--pause");
  expect(await plan()).toMatchObject({ conversion: { layout: "replicas", isPaused: true } });
  expect(await cluster.kelp("s3", "cat", "s3://photos/a")).toBe(text);
});

test("claims no more than the operator's choice for the bucket index survives", async () => {
  await cluster.kelp("pool", "set", "gateway.index", "size", "2", "--yes", "--force");
  expect(findCurrent(await plan("--add", "8TB"))?.survival.data.disks).toBe(1);
});

test("omits an OSD that is out, or that is to be removed", async () => {
  await cluster.kelp("osd", "out", "3", "--force");
  const { inventory } = await plan("--remove", "osd.0");
  const names = inventory.flatMap(({ disks }) => disks.map(({ name }) => name));
  expect(names.sort()).toEqual(["osd.1", "osd.2"]);
});

test("plans a new cluster without connecting, in 80 columns", async () => {
  const { out, err } = await runInProcess([
    "plan",
    "4x2TB",
    "2x2TB",
    "2TB,8TB",
    "--dir=/nonexistent",
  ]);
  expect([err, out.split("\n").filter((line) => line.length > 80)]).toEqual(["", []]);
  expect(out).toContain("--erasure");
});
