import { beforeEach, expect, test } from "vitest";
import { osdId } from "../../../cluster/base/ids.ts";
import { KelpCluster } from "../../cli/kelp-cluster.ts";
import { followAdvice } from "../../harness/health-advice.ts";

const kelp = KelpCluster.use(beforeEach);
const run = (...args: string[]) => kelp.out(...args);

async function addHosts(): Promise<void> {
  for (const id of [0, 1, 2]) {
    await kelp.allocateOsd(id);
    await kelp.bootOsd(osdId(id));
  }
}

test.each(["host drain h2", "disk rm 2 --yes"])(
  "%s needs --reduce-redundancy on three hosts",
  async (line) => {
    const args = [...line.split(" "), "--dry-run"];
    await addHosts();
    await kelp.out("pool", "create", "images", "8");
    await kelp.reportStats();
    expect((await kelp.run(...args)).exitCode).not.toBe(0);
    await kelp.out(...args, "--reduce-redundancy");
    await kelp.out("pool", "set", "images", "size", "3");
    expect((await kelp.run(...args, "--reduce-redundancy")).exitCode).not.toBe(0);
  },
);

test("the advice for too few OSDs, hosts and replicas works", async () => {
  await followAdvice(run, "TOO_FEW_OSDS", { shows: "default", fix: addHosts });
  await run("pool", "create", "images", "8", "--size", "1", "--yes");
  await kelp.reportStats();
  await followAdvice(run, "POOL_NO_REDUNDANCY");
  await run("pool", "create", "coded", "8", "--erasure", "2+1");
  await run("osd", "out", "2");
  await followAdvice(run, "POOL_TOO_FEW_HOSTS", {
    shows: "osd.2",
    fix: () => run("osd", "in", "2"),
  });
});
