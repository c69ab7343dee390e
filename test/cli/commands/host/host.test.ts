import { beforeEach, describe, expect, test, vi } from "vitest";
import { readHosts, whyMonitorsCannotStop } from "../../../../admin/cluster/hosts.ts";
import { withContext } from "../../../../cli/connect/controller.ts";
import { assertDefined } from "../../../../cluster/base/assert.ts";
import { osdId } from "../../../../cluster/base/ids.ts";
import { withOsd } from "../../../controller/stats/stats-fixture.ts";
import { serveSrvr } from "../../../harness/srvr-server.ts";
import { KelpCluster } from "../../kelp-cluster.ts";

const kelp = KelpCluster.use(beforeEach, { osds: 4 });

beforeEach(async () => {
  await kelp.out("pool", "create", "images", "8");
  await kelp.reportStats();
});

const run = (line: string) => kelp.run("host", ...line.split(" "));
const weightOf = (osd: number) => kelp.map.reweights.get(osdId(osd))?.weight;
const states = async () =>
  (await kelp.json("host", "ls")).map(({ state }: { state: string }) => state);

test("ls shows each host's address, state and usage", async () => {
  await kelp.out("host", "maintenance", "enter", "h1");
  await kelp.out("osd", "down", "2");
  expect(await states()).toEqual(["up", "maintenance", "down", "up"]);
  expect(await kelp.out("host", "ls")).toMatch(
    /\nh0 +127\.0\.0\.1 +up +1\/1 +\S+ MiB +10\.0% +-\n/,
  );
});

test.each(["drain h3", "drain h3 --cancel", "maintenance enter h3", "maintenance exit h3"])(
  "%s --dry-run changes nothing",
  async (line) => {
    const { epoch } = kelp.map;
    expect((await run(`${line} --dry-run`)).out).toContain("Dry run: nothing was changed.");
    expect(kelp.map.epoch).toBe(epoch);
  },
);

test("an unknown host is rejected", async () => {
  expect((await run("maintenance enter h9")).err).toMatch(/h9 does not exist\s+Hosts: h0, h1/);
});

describe("drain", () => {
  test("waits until the PGs are clean without the host", async () => {
    const draining = run("drain h3");
    await expect.poll(() => weightOf(3)).toBe(0);
    await kelp.reportStats();
    expect((await draining).out).toContain("host h3 is drained");
    expect(await states()).toEqual(["up", "up", "up", "drained"]);
  });

  test("--cancel ends a running drain", async () => {
    const draining = run("drain h3");
    await expect.poll(() => weightOf(3)).toBe(0);
    await kelp.out("host", "drain", "h3", "--cancel");
    expect([(await draining).exitCode, weightOf(3)]).toEqual([3, 0x10000]);
  });

  test("--cancel leaves a failed OSD out, unless the whole host is down", async () => {
    await kelp.allocateOsd(4);
    await kelp.bootOsd(osdId(4), undefined, "h3");
    await kelp.out("osd", "down", "4");
    await kelp.out("osd", "out", "3", "4");
    await kelp.out("host", "drain", "h3", "--cancel");
    expect([weightOf(3), weightOf(4)]).toEqual([0x10000, 0]);

    await kelp.out("osd", "out", "3");
    await kelp.out("osd", "down", "3");
    await kelp.out("host", "drain", "h3", "--cancel");
    expect([weightOf(3), weightOf(4)]).toEqual([0x10000, 0x10000]);
  });

  test("is refused without enough hosts, even for a host that is down and out", async () => {
    await kelp.out("osd", "out", "0", "3");
    await kelp.out("osd", "down", "3");
    expect(await run("drain h3")).toMatchObject({
      exitCode: 3,
      err: expect.stringMatching(/"images".*kelp host replace h3/s),
    });
  });

  test("is refused if the data would not fit", async () => {
    await kelp.out("osd", "set-ratios", "--nearfull", "0.05", "--backfillfull", "0.1");
    expect((await run("drain h3")).err).toMatch(/osd\.\d would be 10\.0% full/);
    expect(weightOf(3)).toBe(0x10000);
  });
});

describe("maintenance", () => {
  test("is refused for a second host, and cannot be undone by kelp map undo", async () => {
    await kelp.out("host", "maintenance", "enter", "h0");
    const { err, exitCode } = await run("maintenance enter h1");
    expect(exitCode).toBe(3);
    expect(err).toMatch(/below\s+min_size/);
    await kelp.run("map", "undo", `${kelp.map.epoch}`);
    expect([...kelp.map.maintenance]).toEqual(["h0"]);
    await kelp.out("host", "maintenance", "exit", "h0");
    expect((await run("maintenance enter h1")).exitCode).toBe(0);
  });

  test("asks first if an erasure-coded pool would become read-only", async () => {
    await kelp.out("pool", "create", "wide", "8", "--erasure=2+2", "--yes");
    await kelp.reportStats();
    await kelp.out("host", "maintenance", "enter", "h0");
    await kelp.out("host", "maintenance", "exit", "h0");
    await kelp.out("pool", "create", "narrow", "8", "--erasure=3+1", "--yes");
    await kelp.reportStats();
    expect((await run("maintenance enter h0 --dry-run")).exitCode).toBe(0);
    const { exitCode } = await run("maintenance enter h0");
    expect([exitCode, kelp.map.maintenance.size]).toEqual([3, 0]);
    await kelp.out("host", "maintenance", "enter", "h0", "--yes");
    expect([...kelp.map.maintenance]).toEqual(["h0"]);
  });

  test("is refused on the only host, with the advice to reboot", async () => {
    for (const osd of [1, 2, 3]) {
      await kelp.out("osd", "down", `${osd}`);
      await kelp.reportStats();
      await kelp.out("osd", "destroy", `${osd}`, "--purge", "--yes");
    }
    const { exitCode, err } = await run("maintenance enter h0");
    expect([exitCode, err, kelp.map.maintenance.size]).toEqual([
      3,
      expect.stringMatching(/reboot/i),
      0,
    ]);
  });

  test.each([
    ["two other monitors serve", ["leader", "follower"], [], undefined],
    ["another monitor is not serving", ["leader", "read-only"], [], "1 of 3"],
    ["another monitor's host is in maintenance", ["leader", "follower"], ["h1"], "1 of 3"],
  ])("checks the quorum when %s", async (_, modes, maintenance, expected) => {
    // These stand-ins for monitors do not have the cluster key.
    vi.stubEnv("KELP_COORDINATOR_TLS", "off");
    const ips = ["127.0.0.2", "127.0.0.3", "127.0.0.4"];
    const addresses = await Promise.all(
      ["follower", ...modes].map((mode, at) =>
        serveSrvr(`Latency min/avg/max: 0/0/0\nMode: ${mode}\n`, ips[at]),
      ),
    );
    const moved = ips.reduce((map, ip, osd) => withOsd(map, osd, { address: `${ip}:1` }), kelp.map);
    const map = { ...moved, maintenance: new Set(maintenance) };
    const risk = await withContext({}, async (controller) => {
      const session = { ...controller.session, coordinator: addresses.join(",") };
      const [h0] = await readHosts(session, map);
      return await whyMonitorsCannotStop(session, map, assertDefined(h0, "h0"));
    });
    expect(risk).toEqual(expected && expect.stringContaining(expected));
  });
});
