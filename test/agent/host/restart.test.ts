/** The gates of `kelp restart --rolling`, with a real controller and an agent that runs nothing. */
import { beforeEach, expect, test, vi } from "vitest";
import { newLayout } from "../../../agent/local/local-layout.ts";
import { osdId } from "../../../cluster/base/ids.ts";
import { executeCommand } from "../../../cluster/coordination/host-osds.ts";
import { readLatestMap } from "../../../cluster/coordination/map-reader.ts";
import { KelpCluster } from "../../cli/kelp-cluster.ts";
import { unwrap } from "../../cli/kelp-command.ts";
import { freePorts } from "../../harness/free-ports.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { startStubAgent } from "../local/stub-agent.ts";

const directory = useTemporaryDirectory(beforeEach);
const kelp = KelpCluster.use(beforeEach, { osds: 3 });
const restart = (...args: string[]) => kelp.run("restart", "--rolling", "--timeout", "1s", ...args);
let stopped: string[];
let onStop: (name: string) => Promise<unknown>;

beforeEach(async () => {
  stopped = [];
  onStop = async () => {};
  await kelp.out("pool", "create", "images", "8");
  await kelp.reportStats();
  const [agentPort = 0] = await freePorts(1);
  const counts = { monitors: 0, gateways: 0, osds: 3, nbd: false, nfs: false };
  const layout = { ...newLayout("one", counts), ports: { agent: agentPort } };
  const stop = async (name: string): Promise<void> => {
    stopped.push(name);
    await onStop(name);
  };
  const agent = await startStubAgent({ directory, layout, keyring: kelp.keyring }, { stop });
  agent.register(kelp.client);
  kelp.onStop(() => agent.close());
  await vi.waitFor(() => kelp.out("osd", "start", "0"), { timeout: 20_000 });
});

test("restarts each OSD once, and none with --dry-run", async () => {
  expect((await restart("--dry-run")).out).toContain("would restart osd.2\nDry run");
  expect(stopped).toEqual([]);
  expect(await restart()).toMatchObject({ exitCode: 0 });
  expect(stopped).toEqual(["osd.0", "osd.1", "osd.2"]);
});

test("goes no further while an OSD has not recovered, also when it is run again", async () => {
  onStop = () => executeCommand(kelp, "test", { type: "osdDown", osds: [osdId(0)] });
  const first = await restart();
  expect(first.exitCode).toBe(75);
  expect(unwrap(first.err)).toMatch(/1s: .*osd\.0 was restarted/);
  expect(stopped).toEqual(["osd.0"]);
  expect(unwrap((await restart()).err)).toMatch(/not ok to stop.*osd\.0 was not restarted/);
  expect(stopped).toEqual(["osd.0"]);
});

test("needs --force if a pool cannot spare any OSD", async () => {
  await kelp.out("pool", "set", "images", "min_size", "3");
  expect(await restart()).toMatchObject({ exitCode: 3 });
  expect(stopped).toEqual([]);
  expect(await restart("--force")).toMatchObject({ exitCode: 0 });
  expect(stopped).toHaveLength(3);
});

test("restarts nothing while a host is in maintenance", async () => {
  const { host = "" } = (await readLatestMap(kelp.client)).osds.get(osdId(0)) ?? {};
  await kelp.out("host", "maintenance", "enter", host, "--force");
  expect(unwrap((await restart()).err)).toContain(`host ${host} is in maintenance`);
  expect(stopped).toEqual([]);
});
