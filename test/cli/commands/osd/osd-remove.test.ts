import { existsSync } from "node:fs";
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { beforeEach, describe, expect, test } from "vitest";
import { listUndersizedWithout } from "../../../../admin/cluster/drain.ts";
import { newLayout } from "../../../../agent/local/local-layout.ts";
import { osdId } from "../../../../cluster/base/ids.ts";
import { readLatestMap } from "../../../../cluster/coordination/map-reader.ts";
import { startStubAgent } from "../../../agent/local/stub-agent.ts";
import { buildOsdMap } from "../../../cluster/map/osd-map-fixture.ts";
import { withOut } from "../../../controller/stats/stats-fixture.ts";
import { freePorts } from "../../../harness/free-ports.ts";
import { temporaryDirectory } from "../../../harness/temporary-directory.ts";
import { KelpCluster } from "../../kelp-cluster.ts";

const kelp = KelpCluster.use(beforeEach, { osds: 4 });

const osds = async (): Promise<number[]> => await kelp.json("osd", "ls");

describe("kelp disk rm without an agent", () => {
  test("rejects a running OSD and purges a down one", async () => {
    expect(await kelp.run("disk", "rm", "3", "--no-drain", "--yes")).toMatchObject({
      exitCode: 3,
      err: expect.stringMatching(/osd\.3 .* h3.* agent/),
    });
    await kelp.out("osd", "down", "3");
    expect(await kelp.out("disk", "rm", "3", "--no-drain", "--yes")).toMatch(
      /^purged osd\.3.*directory on h3/,
    );
    expect(await osds()).toEqual([0, 1, 2]);
    expect((await kelp.run("disk", "rm", "3", "--no-drain", "--yes")).err).toMatch(
      /osd\.3 does not exist/,
    );
  });

  test("rejects an OSD that holds data, and a drain fails if PGs would become undersized", async () => {
    await kelp.out("pool", "create", "images", "8");
    await kelp.reportStats();
    const { exitCode, err } = await kelp.run("disk", "rm", "3", "--no-drain", "--yes");
    expect([exitCode, err]).toEqual([3, expect.stringMatching(/not safe[\s\S]*--no-drain/)]);
    await kelp.out("osd", "out", "0");
    expect((await kelp.run("disk", "rm", "3", "--yes")).err).toMatch(
      /"images".*--reduce-redundancy/s,
    );
    expect(await osds()).toEqual([0, 1, 2, 3]);
  });

  test("purges an OSD that was stopped during its drain", async () => {
    await kelp.out("pool", "create", "images", "8");
    await kelp.reportStats();
    const removing = kelp.run("disk", "rm", "3", "--yes");
    await expect.poll(() => kelp.map.reweights.get(osdId(3))?.weight).toBe(0);
    await kelp.out("osd", "down", "3");
    await kelp.reportStats();
    expect(await removing).toMatchObject({ exitCode: 0 });
    expect(await osds()).toEqual([0, 1, 2]);
  });

  test("marking the OSD in cancels the drain", async () => {
    await kelp.out("pool", "create", "images", "8");
    await kelp.reportStats();
    const removing = kelp.run("disk", "rm", "3", "--yes");
    const weight = async () => (await readLatestMap(kelp.client)).reweights.get(osdId(3))?.weight;
    await expect.poll(weight).toBe(0);
    await kelp.out("osd", "in", "3");
    expect((await removing).err).toMatch(/osd\.3 was marked in or removed/);
    expect(await osds()).toEqual([0, 1, 2, 3]);
  });
});

test("with an agent, kills the process and deletes the directory", async () => {
  const directory = temporaryDirectory();
  const osdDirectory = join(directory, "osd.1");
  await mkdir(osdDirectory);
  const [port = 0] = await freePorts(1);
  const layout = { ...newLayout("one", {}), ports: { agent: port } };
  const killedOsds: string[] = [];
  const kill = async (name: string) => void killedOsds.push(name);
  const agent = await startStubAgent(
    { directory, layout, keyring: kelp.keyring },
    { stop: kill, kill },
  );
  agent.register(kelp.client);
  kelp.onStop(() => agent.close());

  await expect.poll(async () => (await kelp.run("osd", "kill", "0")).exitCode).toBe(0);
  expect(await kelp.out("disk", "rm", "1", "--yes")).toMatch(/^osd\.1 removed/);
  expect(killedOsds).toEqual(["osd.0", "osd.1"]);
  expect([existsSync(osdDirectory), await osds()]).toEqual([false, [0, 2, 3]]);

  // The same agent runs the OSDs of all hosts.
  await kelp.out("host", "rm", "h2");
  expect([killedOsds, await osds()]).toEqual([
    ["osd.0", "osd.1", "osd.2"],
    [0, 3],
  ]);
});

const mapWith = (hosts: number, osds: number) =>
  buildOsdMap({ racks: 1, hosts, osds }, { pools: [{ pgNum: 8, name: "rbd" }] });

test("PGs become undersized only if no other host or OSD can take the replica", () => {
  expect(listUndersizedWithout(mapWith(4, 1), [osdId(0)])).toEqual([]);
  expect(listUndersizedWithout(mapWith(3, 1), [osdId(0)])).toEqual([1]);
  expect(listUndersizedWithout(mapWith(3, 2), [osdId(0)])).toEqual([]);
});

test("an OSD that is already out cannot be drained without a replacement either", () => {
  expect(listUndersizedWithout(withOut(mapWith(3, 1), 0), [osdId(0)])).toEqual([1]);
});
