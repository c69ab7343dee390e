/** `kelp down` on a joined host, whose service is a process that only waits (invariant N23). */
import { type ChildProcess, spawn } from "node:child_process";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeEach, expect, test } from "vitest";
import { LAYOUT_FORMAT, layoutPath } from "../../../../agent/layout/layout.ts";
import { lockDirectory } from "../../../../agent/layout/lock.ts";
import { freePorts } from "../../../harness/free-ports.ts";
import { useTemporaryDirectory } from "../../../harness/temporary-directory.ts";
import { CLUSTER_ID, KelpCluster } from "../../kelp-cluster.ts";

const directory = useTemporaryDirectory(beforeEach);
const kelp = KelpCluster.use(beforeEach, { osds: 3 });
let service: ChildProcess;

function writeHost(coordinator: string): void {
  const member = { id: 1, name: "h2", hasClusterKey: false, coordinator };
  const host = { address: "127.0.0.1", tls: true, daemons: [], ports: {}, member };
  writeFileSync(
    layoutPath(directory),
    JSON.stringify({ format: LAYOUT_FORMAT, cluster: CLUSTER_ID, ...host }),
  );
}

beforeEach(async () => {
  await kelp.out("pool", "create", "images", "8", "--size", "3");
  await kelp.reportStats();
  writeHost(kelp.coordinator.address);
  const lock = new AbortController();
  await lockDirectory(directory, lock.signal);
  service = spawn("sleep", ["300"]);
  writeFileSync(join(directory, "agent.pid"), `${service.pid}`);
  return () => {
    lock.abort();
    service.kill();
  };
});

async function down(...flags: string[]) {
  const { exitCode } = await kelp.run("down", "--dir", directory, ...flags);
  return [exitCode, service.signalCode];
}

test("stops a host that the cluster can spare", async () => {
  expect(await down()).toEqual([0, "SIGTERM"]);
});

test.each<[string, () => unknown]>([
  ["another host is down", () => kelp.out("osd", "down", "1")],
  ["another host is in maintenance", () => kelp.out("host", "maintenance", "enter", "h1")],
  [
    "another host has failed during this one's maintenance",
    async () => {
      await kelp.out("host", "maintenance", "enter", "h2");
      await kelp.out("osd", "down", "1");
    },
  ],
  [
    "a pool would become read-only",
    () => kelp.out("pool", "create", "coded", "8", "--erasure", "2+1", "--yes"),
  ],
  ["the monitors are unreachable", async () => writeHost(`127.0.0.1:${await freePorts(1)}`)],
  ["the key is missing", () => rmSync(kelp.keyFile)],
])("asks first if %s", async (_, prepare) => {
  await prepare();
  await kelp.reportStats();
  expect(await down()).toEqual([3, null]);
  expect(await down("--yes")).toEqual([0, "SIGTERM"]);
});
