import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { Agent } from "../../../../cli/local-cluster/agent.ts";
import { newLayout } from "../../../../cli/local-cluster/layout.ts";
import { freePorts } from "../../../support/free-ports.ts";
import { KelpCluster } from "../../kelp-cluster.ts";

let kelp: KelpCluster;
let directory: string;
let agent: Agent | undefined;
beforeEach(async () => {
  kelp = await KelpCluster.start();
  await kelp.bootOsds(3);
  directory = await mkdtemp(join(tmpdir(), "kelp-osd-agent-"));
});
afterEach(async () => {
  await agent?.close();
  agent = undefined;
  await kelp.stop();
  await rm(directory, { recursive: true });
});

/** Of h0 and h1, with an OSD on each. */
async function startAgent(): Promise<void> {
  const [port = 0] = await freePorts(1);
  const layout = newLayout("one", { osds: 2 });
  agent = new Agent({
    directory,
    layout: { ...layout, ports: { agent: port } },
    key: kelp.key,
    supervisor: {
      run: () => {},
      isRunning: () => false,
      stop: async () => {},
      kill: async () => {},
      failure: async () => undefined,
    },
    tell: () => {},
    end: () => {},
    fail: (error) => {
      throw error;
    },
  });
  await agent.listen();
  agent.register(kelp.client);
}

test("OSDs are killed, stopped, started and added by the agent of their host", async () => {
  await startAgent();
  await expect.poll(async () => (await kelp.run("osd", "kill", "1")).exitCode).toBe(0);
  expect(await kelp.json("osd", "start", "1")).toEqual({ osd: 1, text: "osd.1 runs again" });
  const text = "osd.1 has stopped, and stays down until kelp osd start 1";
  expect(await kelp.json("osd", "stop", "1")).toEqual({ osd: 1, text });
  expect(await kelp.out("osd", "add", "--host", "h5")).toBe("osd.2 is added on h5\n");
  expect((await kelp.run("osd", "kill", "9")).err).toMatch(/there is no osd\.9/);
});

test("where no agent is, it says who can do it", async () => {
  const killing = await kelp.run("osd", "kill", "1");
  expect(killing).toMatchObject({ exitCode: 3, err: expect.stringMatching(/no agent runs on h1/) });
  expect((await kelp.run("osd", "add")).err).toMatch(/say on which --host/);
});
