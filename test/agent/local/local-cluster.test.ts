import { beforeAll, expect, test } from "vitest";
import { LocalCluster, whyNotReady } from "../../../agent/local/local-cluster.ts";
import { newLayout } from "../../../agent/local/local-layout.ts";
import { type PgStateName, pgState } from "../../../cluster/map/pg-state.ts";
import { KelpCluster } from "../../cli/kelp-cluster.ts";

const kelp = KelpCluster.use(beforeAll, { osds: 3 });

test("start resolves with the default user's key once all PGs are clean", async () => {
  await kelp.out("pool", "create", "data", "8");
  const layout = newLayout("x", { monitors: 1, osds: 3 });
  const { port, address } = kelp.coordinator;
  const started: string[] = [];
  const cluster = new LocalCluster({
    directory: "/d",
    layout: { ...layout, ports: { ...layout.ports, "mon.1": port } },
    keyring: kelp.keyring,
    supervisor: { run: ({ name }) => started.push(name), waitForStartup: async () => undefined },
    agent: { register: (client) => expect(client.status).toBe("connected") },
    notify: (text) => expect.unreachable(text),
  });
  let isReady = false;
  const starting = cluster.start().finally(() => {
    isReady = true;
  });
  expect(started).toEqual(["mon.1", "osd.0", "osd.1", "osd.2"]);
  await expect.poll(() => kelp.json("user", "ls")).toEqual(["default"]);
  expect(isReady).toBe(false);
  await kelp.reportStats();
  const { s3, nbd, nfs, zookeeper } = await starting;
  expect(started.slice(-3)).toEqual(["gateway.1", "nbd.1", "nfs.1"]);
  expect([nbd, nfs]).toEqual(["nbd://127.0.0.1:10809", "127.0.0.1:2049"]);
  expect([s3.endpoint, zookeeper]).toEqual(["http://127.0.0.1:9000", address]);
  const { keys } = await kelp.json("user", "info", "default", "--secrets");
  expect(keys).toMatchObject([{ accessKey: s3.accessKey, secretKey: s3.secretKey }]);
  await cluster.close();
});

function notReadyReason(
  states: readonly (readonly [number, ...PgStateName[]])[],
  up = 4,
  expectsAllOsds = true,
) {
  const osds = { count: 4, up, in: 4 };
  const pgStates = states.map(([count, ...names]) => ({ count, state: pgState(...names) }));
  const pgCount = states.reduce((sum, [count]) => sum + count, 0);
  return whyNotReady(
    { osds, pgCount, pgStates },
    { osds: expectsAllOsds ? 4 : 3, requireClean: expectsAllOsds },
  );
}

test("a cluster is ready when all OSDs are up and all PGs clean", () => {
  expect(notReadyReason([[64, "active", "clean"]])).toBeUndefined();
  expect(notReadyReason([[64, "active", "clean"]], 3)).toBe("3 of 4 OSDs are up");
  expect(notReadyReason([])).toBe("no PGs exist yet");
  expect(notReadyReason([[60, "active", "clean"], [3, "peering"], [1]])).toBe(
    "3 PGs are peering, 1 PGs are unknown",
  );
});

test("PGs need not be clean if an OSD was deliberately stopped", () => {
  expect(notReadyReason([[64, "active", "undersized"]], 3, false)).toBeUndefined();
  expect(notReadyReason([[64, "peering"]], 3, false)).toBe("64 PGs are peering");
});

test.each([
  ["mon.1", "FAILED"],
  ["gateway.1", "FAILED"],
  ["osd.0 osd.1 osd.2", "FAILED"],
  ["osd.0 osd.1", "ready"],
])("if %s cannot start, the result is %s", async (failing, expected) => {
  await kelp.out("pool", "create", `pool-${failing.length}`, "1");
  await kelp.reportStats();
  const layout = newLayout("x", { monitors: 1, osds: 3 });
  const waitForStartup = async (name: string) => (failing.includes(name) ? "SIGSEGV" : undefined);
  const cluster = new LocalCluster({
    directory: "/d",
    layout: { ...layout, ports: { ...layout.ports, "mon.1": kelp.coordinator.port } },
    keyring: kelp.keyring,
    supervisor: { run: () => {}, waitForStartup },
    agent: { register: () => {} },
    notify: () => {},
  });
  const result = cluster.start().then(
    () => "ready",
    ({ code }) => code,
  );
  expect(await result.finally(() => cluster.close())).toBe(expected);
});
