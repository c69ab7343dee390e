import { existsSync } from "node:fs";
import { mkdir, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { newestMap } from "../../../../cli/connect/latest-map.ts";
import { Agent } from "../../../../cli/local-cluster/agent.ts";
import { newLayout } from "../../../../cli/local-cluster/layout.ts";
import { osdId } from "../../../../cluster/base/ids.ts";
import { freePorts } from "../../../support/free-ports.ts";
import { KelpCluster } from "../../kelp-cluster.ts";

let kelp: KelpCluster;
beforeEach(async () => {
  kelp = await KelpCluster.start();
  await kelp.bootOsds(4);
});
afterEach(() => kelp.stop());

const osds = async (): Promise<number[]> => await kelp.json("osd", "ls");

describe("where no agent runs", () => {
  test("an OSD that runs stays, and one that is down is forgotten", async () => {
    expect((await kelp.run("osd", "rm", "3")).err).toMatch(/runs on h3, where no agent is: end/);
    await kelp.out("osd", "down", "3");
    expect(await kelp.out("osd", "rm", "3")).toMatch(/directory is still there on h3/);
    expect(await osds()).toEqual([0, 1, 2]);
    expect((await kelp.run("osd", "rm", "3")).err).toMatch(/there is no osd\.3/);
  });

  test("an OSD with data stays until it is elsewhere, and where there is room for it", async () => {
    await kelp.out("pool", "create", "images", "8");
    await kelp.report();
    const { exitCode, err } = await kelp.run("osd", "rm", "3");
    expect([exitCode, err]).toEqual([3, expect.stringMatching(/not safe[\s\S]*--drain/)]);
    await kelp.out("osd", "out", "0");
    expect((await kelp.run("osd", "rm", "3", "--drain")).err).toMatch(/no place for a copy of 8/);
    expect(await osds()).toEqual([0, 1, 2, 3]);
  });

  test("whoever marks an OSD in again that is being emptied keeps it", async () => {
    await kelp.out("pool", "create", "images", "8");
    await kelp.report();
    const removing = kelp.run("osd", "rm", "3", "--drain");
    const weight = async () => (await newestMap(kelp.client)).shares.get(osdId(3))?.weight;
    await expect.poll(weight).toBe(0);
    await kelp.out("osd", "in", "3");
    expect((await removing).err).toMatch(/osd\.3 was marked in, or removed/);
    expect(await osds()).toEqual([0, 1, 2, 3]);
  });
});

test("an agent ends the process and deletes the directory", async () => {
  const directory = await mkdtemp(join(tmpdir(), "kelp-osd-remove-"));
  const own = join(directory, "osd.1");
  await mkdir(own);
  const [port = 0] = await freePorts(1);
  const killed: string[] = [];
  const kill = async (name: string): Promise<void> => {
    killed.push(name);
  };
  const agent = new Agent({
    directory,
    layout: { ...newLayout("one", {}), ports: { agent: port } },
    key: kelp.key,
    supervisor: {
      run: () => {},
      isRunning: () => false,
      stop: kill,
      kill,
      failure: async () => undefined,
    },
    tell: () => {},
    end: () => {},
    fail: (error) => {
      throw error;
    },
  });
  try {
    await agent.listen();
    agent.register(kelp.client);
    await expect.poll(async () => (await kelp.run("osd", "kill", "0")).exitCode).toBe(0);
    expect(await kelp.out("osd", "rm", "1", "--drain")).toBe("osd.1 is removed, with its data\n");
    expect([killed, existsSync(own), await osds()]).toEqual([["osd.0", "osd.1"], false, [0, 2, 3]]);
  } finally {
    await agent.close();
    await rm(directory, { recursive: true });
  }
});
