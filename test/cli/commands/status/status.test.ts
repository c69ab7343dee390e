import { beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { buildPartialStatus, formatPartialStatus } from "../../../../cli/commands/status/status.ts";
import { buildOsdMap } from "../../../cluster/map/osd-map-fixture.ts";
import { KelpCluster } from "../../kelp-cluster.ts";

/** Generous, because it only matters when a test fails. */
const WITHIN = { timeout: 20_000, interval: 50 };

const cluster = KelpCluster.use(beforeAll, { osds: 3 });
beforeAll(() => cluster.reportStats());

describe("kelp status", () => {
  test("is also available as kelp -s", async () => {
    expect(await cluster.json("-s")).toMatchObject({ osds: { count: 3 } });
  });

  test("shows the cluster on one screen", async () => {
    const out = await cluster.out("status");
    expect(out).toMatch(/^HEALTH_(?:OK|WARN) +cluster 6b1d1a0e-/);
    expect(out).toMatch(/\nosds {6}3: 3 up \(for .*, 3 in .*; 10\.0% of 30 GiB used\n/);
    expect(out).toMatch(/\n {2}2 {2}h2 {4}up .* 10%/);
    expect(out).toContain("  osd.2 booted on h2 and marked in\n");
    expect(await cluster.json("status")).toMatchObject({ osds: { count: 3, up: 3, in: 3 } });
  });
});

describe("kelp health", () => {
  test("shows, mutes and unmutes a check", { timeout: 30_000 }, async () => {
    await cluster.out("cluster", "flag", "set", "noout");
    // Wait for the controller's next health evaluation.
    await vi.waitFor(async () => {
      expect(await cluster.out("health")).toContain("cluster flag unset noout");
    }, WITHIN);
    expect(await cluster.run("health", "--check")).toMatchObject({ exitCode: 0 });
    expect(process.exitCode).toBe(1);
    process.exitCode = 0;
    expect(await cluster.out("health", "--detail")).toContain(
      "    > kelp cluster flag unset noout\n",
    );
    const muted = await cluster.json("health", "mute", "osdmap_flags", "--for", "1h", "--sticky");
    expect(muted.checks).toMatchObject([{ code: "OSDMAP_FLAGS", isMuted: true }]);
    expect(muted.incidents).toMatchObject([{ codes: ["OSDMAP_FLAGS"], isMuted: true }]);
    expect(await cluster.out("health", "unmute", "OSDMAP_FLAGS")).toContain(
      "cluster flag unset noout",
    );
    await cluster.out("cluster", "flag", "unset", "noout");
  });

  test("confirms muting an inactive check", async () => {
    const text = await cluster.out("health", "mute", "OSD_FULL", "--for", "1h");
    expect(text).toMatch(/\nOSD_FULL is not active; it will be muted when raised\n$/);
    await cluster.out("health", "unmute", "OSD_FULL");
  });

  test("records a mute in the cluster log with its author", async () => {
    await cluster.out("health", "mute", "SLOW_OPS", "--for", "1h");
    await cluster.out("health", "unmute", "SLOW_OPS");
    const logged =
      / muted health check SLOW_OPS for 1h, by \S+@[\s\S]* unmuted health check SLOW_OPS, by \S+@/;
    await vi.waitFor(async () => expect(await cluster.out("log")).toMatch(logged), WITHIN);
  });

  test("rejects an unknown health code", async () => {
    const { err, exitCode } = await cluster.run("health", "mute", "OSD_DWON");
    expect(exitCode).toBe(2);
    expect(err).toContain('no such health code "OSD_DWON" (did you mean OSD_DOWN?)');
  });
});

describe("kelp status --progress", () => {
  test("prints a JSON array", async () => {
    expect(await cluster.json("status", "--progress")).toEqual(expect.any(Array));
  });
});

describe("kelp log", () => {
  test("prints the latest events", async () => {
    await vi.waitFor(async () => expect(await cluster.json("log")).not.toEqual([]), WITHIN);
    const all = await cluster.json("log", "-n", "1000");
    expect(await cluster.json("log", "-n", "1")).toEqual(all.slice(-1));
    expect(await cluster.out("log")).toMatch(
      /^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d {2}(info|warn|error) /,
    );
  });
});

describe("without a controller", () => {
  test("status shows the last map and exits with 75", async () => {
    const withoutController = await KelpCluster.start({ withController: false });
    onTestFinished(() => withoutController.stop());
    const { out, err, exitCode } = await withoutController.run("status", "--timeout", "300ms");
    expect(exitCode).toBe(75);
    expect(out).toContain("controller  not responding; showing the last published map\n");
    expect(err).toContain("no controller");
  });
});

test("derives the status from the map if no controller responds", () => {
  const map = buildOsdMap(
    { racks: 1, hosts: 3, osds: 1 },
    {
      pools: [{ pgNum: 8 }, { pgNum: 1 }],
      osd: (id) => [{ up: false }, { weight: 0 }][id] ?? {},
      edit: (original) => ({ ...original, flags: new Set(["noout"] as const) }),
    },
  );
  const status = buildPartialStatus(map, "an-id");
  expect(status.osds).toEqual({ count: 3, up: 2, in: 2 });
  expect(formatPartialStatus(status).join("")).toMatchInlineSnapshot(`
    "id          an-id
    epoch       1
    controller  not responding; showing the last published map
    osds        3: 2 up, 2 in
    pools       2 pools, 9 PGs
    flags       noout
    "
  `);
});
