/** Compares `kelp plan` with what OSDs on small, unequal disks accept, and causes the failures that it allows. */
import { execFileSync } from "node:child_process";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { assertDefined } from "../../cluster/base/assert.ts";
import { osdId } from "../../cluster/base/ids.ts";
import type { Tolerance } from "../../cluster/map/tolerance.ts";
import { type Inventory, listDisks, measureHost } from "../../cluster/plan/inventory.ts";
import { formatLayout } from "../../cluster/plan/layout.ts";
import type { Plan } from "../../cluster/plan/plan.ts";
import { TestCluster } from "../../test/harness/cluster/test-cluster.ts";
import { waitFor } from "../../test/harness/cluster/wait.ts";
import { repeat } from "../load/closed-loop.ts";
import { ObjectSet } from "../load/recovery-objects.ts";
import { type Bench, type Measurement, withDirectory } from "../support/bench.ts";

/** The sizes of each host's disks, as multiples of `unitMib`. */
const INVENTORIES = [
  [
    [1, 1, 1, 1],
    [1, 1],
    [1, 3.7],
  ],
  [[1, 1, 1, 1.5, 1.5, 2]],
  [[1, 2], [1.5], [1, 1], [2], [1, 1.5]],
];
const SIZES = { full: { unitMib: 1_024, count: 3 }, tiny: { unitMib: 128, count: 1 } };
const OBJECT_BYTES = 1 << 20;
const IN_FLIGHT = 4;
/** Enough objects to reach almost every PG. */
const PROBE_COUNT = 128;
const FIRST_COUNT = 16;
const QUIET_MS = 8_000;
const TIMEOUT_MS = 240_000;

export const planBench: Bench = {
  name: "plan",
  about: "the space that kelp plan predicts, and the failures that it allows, on small disks",
  unavailable: () =>
    process.getuid?.() === 0 ? undefined : "needs root, to mount a tmpfs for each OSD",
  async run(scale, progress) {
    const { unitMib, count } = SIZES[scale];
    const results: Measurement[] = [];
    for (const hosts of INVENTORIES.slice(0, count)) {
      const title = hosts.map((disks) => disks.join()).join(" ");
      progress(title);
      const sizes = hosts.map((disks) => disks.map((size) => Math.round(size * unitMib)));
      results.push(await withCluster(sizes, (cluster) => measure(cluster, title)));
    }
    return results;
  },
};

function withCluster<T>(hosts: readonly number[][], body: (cluster: TestCluster) => Promise<T>) {
  return withDirectory("kelp-bench-", async (directory) => {
    await using cleanups = new AsyncDisposableStack();
    for (const [osd, mib] of hosts.flat().entries()) {
      const disk = join(directory, `osd.${osd}`);
      mkdirSync(disk);
      execFileSync("mount", ["-t", "tmpfs", "-o", `size=${mib}m`, "tmpfs", disk]);
      cleanups.defer(() => void execFileSync("umount", [disk]));
    }
    const options = { directory, monitors: 3, sessionTimeoutMs: 20_000, timeoutMs: TIMEOUT_MS };
    const cluster = await TestCluster.start(options);
    cleanups.defer(() => cluster.close());
    // Real disks are almost empty at the first split. These would be full before it is balanced.
    await cluster.set("controller", "autoscaler-pg-size-min", "1KiB");
    await cluster.set("controller", "balancer-interval", "1s");
    for (const [host, disks] of hosts.entries())
      await Promise.all(disks.map(() => cluster.addOsd({ hostName: `host${host + 1}` })));
    const haveReported = async () => {
      const { rows } = JSON.parse(await cluster.kelp("df", "--osds", "--json"));
      return rows.every(({ isHeard }: { isHeard: boolean }) => isHeard);
    };
    await waitFor("all OSDs have reported their size", haveReported);
    return await body(cluster);
  });
}

async function measure(cluster: TestCluster, title: string): Promise<Measurement> {
  const { inventory, options }: Plan = JSON.parse(await cluster.kelp("plan", "--json"));
  const best = assertDefined(
    options.find((each) => each.isRecommended),
    "a recommendation",
  );
  const { k, m } = best.layout;
  const pool = await cluster.createPool({ name: "bulk", pgNum: 32, erasure: { k, m } });
  const objects = new ObjectSet(await cluster.client(), pool, "object-", OBJECT_BYTES);
  const isNearlyFull = () => cluster.map.osds.values().some(({ fullness }) => fullness !== "ok");
  await objects.fill(FIRST_COUNT, IN_FLIGHT, () => {});
  await waitForBalance(cluster);
  let count = FIRST_COUNT;
  const fill = async () => {
    while (!isNearlyFull()) await objects.write(++count);
  };
  await repeat(IN_FLIGHT, fill, IN_FLIGHT);

  const probe = (operate: (index: number) => Promise<void>) =>
    repeat(Math.min(count, PROBE_COUNT), operate, IN_FLIGHT);
  const small = new ObjectSet(await cluster.client(), pool, "probe-", 4_096);
  let probeCount = 0;
  for (const osds of listFailures(inventory, best.survival.writes))
    await withoutOsds(cluster, osds, () => probe(() => small.write(probeCount++)));
  for (const osds of listFailures(inventory, best.survival.data))
    await withoutOsds(cluster, osds, () => probe((index) => objects.read(index + 1)));
  const what = `${title}, ${formatLayout(best.layout)}: stored vs predicted`;
  return {
    what,
    value: (count * OBJECT_BYTES) / best.usableBytes,
    unit: "x",
    atLeast: 0.9,
    atMost: 1.1,
  };
}

/** The autoscaler and the balancer have finished once the map stays the same. */
async function waitForBalance(cluster: TestCluster): Promise<void> {
  for (let epoch = 0; epoch !== cluster.map.epoch;) {
    epoch = cluster.map.epoch;
    await delay(QUIET_MS);
    await cluster.activeAndClean();
  }
}

/** Each host alone, the largest hosts together, and the largest disks together. */
function listFailures(inventory: Inventory, { hosts, disks }: Tolerance): string[][] {
  const sortedHosts = inventory.toSorted((left, right) => measureHost(right) - measureHost(left));
  const sortedDisks = listDisks(inventory).sort((left, right) => right.bytes - left.bytes);
  const failures = [
    ...(hosts > 0 ? inventory.map((host) => host.disks) : []),
    ...(hosts > 1 ? [listDisks(sortedHosts.slice(0, hosts))] : []),
    sortedDisks.slice(0, disks),
  ];
  return failures.map((failed) => failed.map(({ name }) => name));
}

async function withoutOsds(
  cluster: TestCluster,
  names: readonly string[],
  body: () => Promise<unknown>,
) {
  const ids = names.map((name) => osdId(Number(name.replace("osd.", ""))));
  await Promise.all(ids.map((id) => cluster.osd(id).kill()));
  await cluster.until(`${names.join()} are down`, ({ osds }) =>
    ids.every((id) => !osds.get(id)?.up),
  );
  await body();
  await Promise.all(ids.map((id) => cluster.osd(id).start()));
  await cluster.activeAndClean();
}
