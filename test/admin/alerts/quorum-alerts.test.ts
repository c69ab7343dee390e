import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeEach, expect, test } from "vitest";
import { parseDestination } from "../../../admin/alerts/destination.ts";
import { updateDestinations } from "../../../admin/alerts/destination-store.ts";
import { STARTUP_GRACE_MS, startQuorumAlerts } from "../../../admin/alerts/quorum-alerts.ts";
import { SILENT_LOG as log } from "../../../cluster/base/log.ts";
import { initCluster } from "../../../cluster/coordination/cluster-node.ts";
import { openCoordinator } from "../../../cluster/coordination/identity.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { Shutdown } from "../../../cluster/runtime/shutdown.ts";
import { readMonitorConfig, runMonitor } from "../../../monitor/daemon/monitor-process.ts";
import { KEYRING as keyring } from "../../cluster/coordination/map-fixture.ts";
import { useCleanup } from "../../harness/cleanup.ts";
import { freePorts } from "../../harness/free-ports.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { virtualClock } from "../../harness/virtual-clock.ts";
import { Scheduler } from "../../sim/engine/scheduler.ts";

const IDS = [1, 2, 3, 4, 5];
const POLL = { timeout: 30_000 };
const directory = useTemporaryDirectory(beforeEach);
const onCleanup = useCleanup();

async function startMonitor(id: number, servers: readonly string[]) {
  const dataDir = join(directory, `${id}`);
  mkdirSync(dataDir, { recursive: true });
  writeFileSync(join(dataDir, "zoo.cfg"), [`dataDir=${dataDir}`, ...servers].join("\n"));
  const config = await readMonitorConfig(join(dataDir, "zoo.cfg"), id);
  const shutdown = new Shutdown(log);
  onCleanup(() => shutdown.close());
  const fail = (error: unknown) => expect.unreachable(String(error));
  const running = await runMonitor({
    machine: REAL_MACHINE,
    config,
    keyring,
    version: "1",
    log,
    shutdown,
    fail,
  });
  return { ...running, ...config, id, shutdown, state: running.monitor.state };
}

test("one of two restarted survivors reports the loss of quorum", {
  timeout: 120_000,
}, async () => {
  const ports = await freePorts(3 * IDS.length);
  const servers = IDS.map(
    (id) => `server.${id}=127.0.0.1:${ports.pop()}:${ports.pop()};127.0.0.1:${ports.pop()}`,
  );
  const all = await Promise.all(IDS.map((id) => startMonitor(id, servers)));
  await expect.poll(() => all.every(({ state }) => state.isServing), POLL).toBe(true);
  const coordinator = `${all[0]?.clientAddress}`;
  const client = openCoordinator({ coordinator, keyring, ...REAL_MACHINE });
  await initCluster(client, { id: "1", wallMs: 1 });
  const destination = parseDestination({ id: "a", name: "a", url: "https://example.com" });
  await updateDestinations({ client, keyring, machine: REAL_MACHINE }, () => [destination]);
  await client.close();
  const slot = all[0]?.state.replica.applied ?? 0;
  const isStored = () => all.every(({ state }) => state.replica.consensus.snapshotSlot >= slot);
  await expect.poll(isStored, POLL).toBe(true);
  await Promise.all(all.map(({ shutdown }) => shutdown.close()));

  const survivors = [await startMonitor(1, servers), await startMonitor(2, servers)] as const;
  const { peers } = survivors[1].state.replica.consensus;
  await expect.poll(() => peers.get(1)?.memberState, POLL).toBe("acceptor");
  const scheduler = new Scheduler();
  // The virtual time stays behind the monitors' real time, so the survivors remain in contact.
  const clock = { ...virtualClock(scheduler), nowMs: () => scheduler.nowMs - 1e9 };
  const sent: string[] = [];
  for (const survivor of survivors) {
    const { close } = startQuorumAlerts({
      ...survivor,
      keyring,
      clock,
      log,
      sendMessage: async (_, { incidents }) =>
        void sent.push(`${survivor.id} ${incidents[0]?.event}`),
    });
    onCleanup(close);
  }
  const pass = (ms: number) => scheduler.run(() => false, scheduler.nowMs + ms).then(() => sent);
  expect(await pass(STARTUP_GRACE_MS)).toEqual([]);
  expect(await pass(120_000)).toEqual(["1 opened"]);
  await startMonitor(3, servers);
  await expect.poll(() => pass(60_000), POLL).toEqual(["1 opened", "1 resolved"]);
});
