/** Incidents of real daemons, as the CLI reports them. */
import { test, vi } from "vitest";
import { usageHistory } from "../../../admin/incidents/capacity-checks.ts";
import { MAX_RESTART_MS } from "../../../admin/incidents/incident-tracker.ts";
import { findingsRecord, type Incident } from "../../../admin/view/incidents.ts";
import {
  INCIDENTS_PATH,
  RESTART_PATH,
  USAGE_HISTORY_PATH,
} from "../../../cluster/coordination/paths.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import { updateNode } from "../../../cluster/zookeeper/recipe/update-node.ts";
import { FaultyCluster } from "../../controller/health/faulty-cluster.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { followAdvice } from "../../harness/health-advice.ts";

async function start() {
  const cluster = await FaultyCluster.start(4);
  await cluster.run("pool create data 4 --size 3 --yes");
  await cluster.run("pool set data application test");
  let incidents: Incident[] = [];
  /** Waits until there is just this incident, or none. */
  const waitForOnly = async (id?: string, matches = (_: Incident) => true) => {
    const probe = async () => {
      ({ incidents } = JSON.parse(await cluster.run("health --json")));
      return incidents.map((each) => each.id).join() === (id ?? "") && incidents.every(matches);
    };
    await waitFor(`the incident is ${id}`, probe, { details: () => JSON.stringify(incidents) });
    return incidents[0];
  };
  await waitForOnly();
  return { ...cluster, waitForOnly };
}

test("a stopped OSD is one incident until its advice is followed", async () => {
  const { run, client, startAgent, waitForOnly } = await start();
  await startAgent();
  await client.create(RESTART_PATH, Buffer.from("osd.1 local"));
  await run("osd stop 1");
  await waitForOnly("restart", ({ isExpected, codes }) => isExpected && codes.includes("OSD_DOWN"));
  await client.delete(RESTART_PATH);
  await waitForOnly("osd:1", ({ isExpected }) => !isExpected);
  await run("config set controller down-out-interval 1s");
  const rebuilt = await waitForOnly("osd:1", ({ codes }) => codes.length === 0);
  await run(rebuilt?.command?.replace("kelp ", "") ?? "");
  await waitForOnly();
});

test("a restart marker that is left behind expires", async () => {
  const { client, osd, waitForOnly } = await start();
  await client.create(RESTART_PATH, Buffer.from("osd.1 local"));
  await osd(1).kill();
  await waitForOnly("restart", ({ codes }) => codes.includes("OSD_DOWN"));
  vi.setSystemTime(Date.now() + MAX_RESTART_MS);
  await waitForOnly("osd:1", ({ isExpected, codes }) => !isExpected && codes.includes("OSD_DOWN"));
});

test("a damaged record, or that of another controller, hides no check", async () => {
  const { run, client, osd, waitForOnly } = await start();
  await run("config set controller down-out-interval 0s");
  await osd(1).kill();
  await waitForOnly("osd:1", ({ codes }) => codes.includes("PG_UNDERSIZED"));
  const findings = decode(findingsRecord, (await client.getData(INCIDENTS_PATH)).data);
  for (const data of [encode(findingsRecord, { ...findings, term: "old" }), Uint8Array.of(1)]) {
    await waitFor("the checks are grouped by topic", async () => {
      await client.setData(INCIDENTS_PATH, data);
      return JSON.parse(await run("status --json")).incidents[0].id === "osds";
    });
  }
});

test("a cluster that is filling up warns ahead, and names what it stores", async () => {
  const { kelp, client, osds, waitForOnly } = await start();
  const samples = [7, 6, 5, 4, 3, 2, 1, 0].map((days) => ({
    wallMs: Date.now() - days * 86_400_000,
    bytes: -days * 2 ** 30,
  }));
  for (const osd of osds) osd.usedPercent = 80;
  await updateNode(client, USAGE_HISTORY_PATH, () => encode(usageHistory, { samples }));
  await waitForOnly("capacity", ({ details }) => details.join().includes("pool data"));
  await followAdvice(kelp, "CAPACITY_FORECAST", {
    shows: "80.0%",
    fix() {
      for (const osd of osds) osd.usedPercent = 10;
    },
  });
});
