/** Shrinks a cluster of real daemons by following only what the commands and the health checks say. */
import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { expect, test } from "vitest";
import type { PgRow } from "../../../cluster/message/query.ts";
import type { Plan } from "../../../cluster/plan/plan.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { followAdvice, waitForCheck } from "../../harness/health-advice.ts";
import { FaultyCluster, skipTime } from "./faulty-cluster.ts";

const FILE = fileURLToPath(import.meta.url);

/** Runs the clock until the command has ended, so that it need not wait in real time. */
async function fastForward<T>(command: Promise<T>): Promise<T> {
  let isDone = false;
  void Promise.allSettled([command]).then(() => {
    isDone = true;
  });
  while (!isDone) await skipTime(100);
  return await command;
}

async function startWithCodedPool(hosts: readonly string[]) {
  const cluster = await FaultyCluster.start(0);
  for (const host of hosts) await cluster.addOsd(host);
  await cluster.run("pool create coded 2 --erasure 2+2 --yes");
  await cluster.run("pool set coded application test");
  await cluster.kelp("object", "put", "coded", "a", FILE);
  const readStatus = async () => JSON.parse(await cluster.run("health --json")).status;
  const expectIntact = async () => {
    await waitFor("the cluster is healthy", async () => (await readStatus()) === "HEALTH_OK");
    expect(await cluster.run("object get coded a -")).toBe(readFileSync(FILE, "utf8"));
  };
  return { cluster, expectIntact };
}

test("goes from five hosts to three with one confirmation", async () => {
  const { cluster, expectIntact } = await startWithCodedPool([..."aabbcde"]);
  await fastForward(cluster.run("host drain e"));
  await expect(cluster.run("host drain d")).rejects.toThrow(/"coded".*--yes/s);
  await fastForward(cluster.run("host drain d --yes"));
  await cluster.run("osd safe-to-destroy 5 6");
  await expectIntact();
});

test("a plan spreads the pool that it reuses, if the controller has not", async () => {
  const cluster = await FaultyCluster.start(0, 3);
  for (const host of "aabcd") await cluster.addOsd(host);
  const readCurrent = async () => {
    const { options }: Plan = JSON.parse(await cluster.run("plan --json"));
    return options.find(({ isCurrent }) => isCurrent)?.layout;
  };
  await cluster.run("pool create gateway.data 2 --erasure 2+2 --yes");
  await cluster.kelp("object", "put", "gateway.data", "a", FILE);
  await cluster.run("pool set gateway.data application s3");
  await fastForward(cluster.run("host drain d --yes"));
  await cluster.run("cluster flag set norebalance");
  await cluster.run("host drain d --cancel");
  expect(await readCurrent()).toMatchObject({ k: 2, m: 2, perHost: 2 });
  await fastForward(cluster.run("plan --apply --yes"));
  expect(await readCurrent()).toMatchObject({ k: 2, m: 2, perHost: 1 });
});

test("a plan accepts the name of a host that is already out", async () => {
  const { cluster } = await startWithCodedPool([..."aabbcde"]);
  await cluster.run("osd out 6");
  const { inventory } = JSON.parse(await cluster.run("plan --remove e --json"));
  expect(inventory).toHaveLength(4);
});

test("data that cannot leave an OSD that is out raises a check", async () => {
  const { cluster, expectIntact } = await startWithCodedPool([..."aabcd"]);
  await expectIntact();
  await cluster.run("osd out 4");
  await waitForCheck(cluster.kelp, "OSD_DRAIN_BLOCKED");
  expect(JSON.parse(await cluster.run("health --json")).status).toBe("HEALTH_WARN");
  const kelp = (...args: string[]) => fastForward(cluster.kelp(...args));
  await followAdvice(kelp, "OSD_DRAIN_BLOCKED", { confirm: true });
  await cluster.run("osd safe-to-destroy 4");
  await expectIntact();
});

test("a pool that waits for the hardware to settle needs no action", async () => {
  const { cluster, expectIntact } = await startWithCodedPool([..."aaaa"]);
  // An empty pool would spread at once.
  await waitFor("the object is reported", async () => {
    await skipTime(2_000);
    return JSON.parse(await cluster.run("pg ls --json")).some((pg: PgRow) => pg.objects > 0);
  });
  for (const host of "bc") await cluster.addOsd(host);
  const { kelp } = cluster;
  await waitForCheck(kelp, "POOL_SPREAD_PENDING");
  const { incidents } = JSON.parse(await cluster.run("health --json"));
  expect(incidents).toContainEqual(
    expect.objectContaining({ codes: ["POOL_SPREAD_PENDING"], isExpected: true }),
  );
  await followAdvice(kelp, "POOL_SPREAD_PENDING", {
    shows: "osd.5",
    fix: () => skipTime(5 * 60_000),
  });
  await expectIntact();
});
