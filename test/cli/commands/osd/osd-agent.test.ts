import { beforeEach, expect, test } from "vitest";
import { newLayout } from "../../../../agent/local/local-layout.ts";
import { startStubAgent } from "../../../agent/local/stub-agent.ts";
import { freePorts } from "../../../harness/free-ports.ts";
import { temporaryDirectory } from "../../../harness/temporary-directory.ts";
import { KelpCluster } from "../../kelp-cluster.ts";

const kelp = KelpCluster.use(beforeEach, { osds: 3 });

/** Starts an agent for hosts h0 and h1, with one OSD each. */
async function startAgent(): Promise<void> {
  const [port = 0] = await freePorts(1);
  const layout = { ...newLayout("one", { osds: 2 }), ports: { agent: port } };
  const agent = await startStubAgent({
    directory: temporaryDirectory(),
    layout,
    keyring: kelp.keyring,
  });
  agent.register(kelp.client);
  kelp.onStop(() => agent.close());
}

test("the host's agent kills, stops, starts and adds OSDs", async () => {
  await startAgent();
  await expect.poll(async () => (await kelp.run("osd", "kill", "1")).exitCode).toBe(0);
  expect(await kelp.json("osd", "start", "1")).toEqual({ osd: 1, text: "osd.1 started" });
  const text = expect.stringMatching(/^osd\.1 stopped.*kelp osd start 1$/);
  expect(await kelp.json("osd", "stop", "1")).toEqual({ osd: 1, text });
  expect(await kelp.out("disk", "add", "h5")).toBe("osd.2 added on h5\n");
  expect((await kelp.run("osd", "kill", "9")).err).toMatch(/osd\.9 does not exist/);
});

test("kill, start and stop accept several IDs and check all of them first", async () => {
  await startAgent();
  await expect.poll(async () => (await kelp.run("osd", "start", "0")).exitCode).toBe(0);
  expect(await kelp.run("osd", "kill", "0", "9")).toMatchObject({ exitCode: 3, out: "" });
  expect(await kelp.out("osd", "kill", "0", "1")).toMatch(/^osd\.0 killed.*\nosd\.1 killed.*\n$/);
  expect(await kelp.out("osd", "start", "0,1", "osd.1", "--json")).toBe(
    '{"osd":0,"text":"osd.0 started"}\n{"osd":1,"text":"osd.1 started"}\n',
  );
  expect(await kelp.out("osd", "stop", "1", "0")).toMatch(/^osd\.1 stopped.*\nosd\.0 stopped.*\n$/);
});

test("explains what to do if no agent is running", async () => {
  const killing = await kelp.run("osd", "kill", "1");
  expect(killing).toMatchObject({
    exitCode: 3,
    err: expect.stringMatching(/ h1.*kelp join/s),
  });
  expect(await kelp.run("disk", "add")).toMatchObject({
    exitCode: 3,
    err: expect.stringMatching(/kelp disk add HOST:PATH.*kelp join/s),
  });
});

test("add and its dry run both choose a host that has no OSDs", async () => {
  await startAgent();
  await kelp.out("osd", "down", "2");
  await kelp.out("osd", "destroy", "2", "--purge", "--yes");
  await kelp.reportStats();
  await expect.poll(async () => (await kelp.run("osd", "start", "0")).exitCode).toBe(0);
  expect((await kelp.json("disk", "add", "--dry-run")).text).toMatch(/^osd\.2 booted on h2 /);
  expect(await kelp.out("disk", "add")).toBe("osd.2 added on h2\n");
});
