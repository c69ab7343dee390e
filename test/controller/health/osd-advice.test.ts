/** Provokes the health checks of monitors, OSDs, PGs and pools, and follows their advice. */
import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import type { DiskView } from "../../../admin/view/schemas.ts";
import { createMemoryDisk } from "../../../agent/testing/storage.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { sleep } from "../../../cluster/base/clock.ts";
import { withControllerClient } from "../../../cluster/coordination/client-messenger.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import * as health from "../../../controller/health/health.ts";
import { RepairHistory } from "../../../osd/daemon/repair-history.ts";
import { ScrubScheduler } from "../../../osd/pg/scrub/scrub-scheduler.ts";
import { runInProcess } from "../../cli/kelp-command.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { followAdvice, waitForCheck } from "../../harness/health-advice.ts";
import { FaultyCluster, shareFix, skipTime } from "./faulty-cluster.ts";

const MINUTE_MS = 60_000;
/** The only PG, as a row of `kelp pg ls`. */
const PG_ROW = /^1\.0 /m;

/** Starts a cluster with a pool of one PG, which holds one object. Its objects must survive the test. */
async function startWithPool(osds: number, options = "--size 2 --min-size 1", pool = "data") {
  const cluster = await FaultyCluster.start(osds);
  const [file, names] = [fileURLToPath(import.meta.url), new Set<string>()];
  const put = async (name = "a") => {
    await cluster.kelp("object", "put", pool, name, file);
    names.add(name);
  };
  onTestFinished(async () => {
    for (const name of names)
      expect(await cluster.run(`object get ${pool} ${name} -`)).toBe(readFileSync(file, "utf8"));
  });
  await cluster.run(`pool create ${pool} 1 ${options} --yes`);
  await put();
  const { acting } = await waitFor("the PG is reported clean", async () => {
    await skipTime(2_000);
    return JSON.parse(await cluster.run("pg ls --state clean --json"))[0];
  });
  const [primary, replica]: [number, number] = acting;
  return { ...cluster, cluster, put, names, primary, replica };
}

/** Delays the calls of an asynchronous method until the returned function is called. */
function stall<Name extends string>(
  target: Record<NoInfer<Name>, (...args: never[]) => Promise<unknown>>,
  name: Name,
): () => void {
  const method = target[name].bind(target);
  let resume = (): void => {};
  const resumed = new Promise<void>((resolve) => {
    resume = resolve;
  });
  target[name] = (...args) => resumed.then(() => method(...args));
  return resume;
}

describe("monitors", () => {
  test("one is stopped", async () => {
    const { kelp, monitors } = await FaultyCluster.start(0, 3);
    const monitor = assertDefined(monitors[2], "a monitor");
    const { clientAddress } = assertDefined(monitor.started, "a started monitor");
    await monitor.stop();
    await followAdvice(kelp, "MON_DOWN", {
      shows: new RegExp(`${clientAddress} +connection refused`),
      fix: () => monitor.start(),
    });
  });

  test("the OSDs cannot reach them", async () => {
    const { kelp, osds } = await FaultyCluster.start(3);
    for (const osd of osds) osd.toMonitors.close();
    await followAdvice(kelp, "COORDINATOR_TROUBLE", {
      shows: "standalone",
      fix: () => osds.map((osd) => osd.toMonitors.open()),
    });
  });

  test("a degraded PG keeps them from trimming old maps", async () => {
    const { kelp, run, osd, replica, cluster } = await startWithPool(2);
    // Publishing 10,000 epochs would take a minute, so each counts as 20.
    const { healthChecks } = health;
    vi.spyOn(health, "healthChecks").mockImplementation((input) =>
      healthChecks({ ...input, epochsKept: 20 * input.epochsKept }),
    );
    await run("config set controller epochs-kept 1");
    await osd(replica).kill();
    await waitForCheck(kelp, "PG_DEGRADED");
    await withControllerClient(cluster, async (controller) => {
      for (let count = 0; count < 510; count++) {
        const command = { type: count % 2 ? "flagUnset" : "flagSet", flags: ["noin"] } as const;
        const done = controller.request({
          type: "command",
          requestId: `${count}`,
          author: "test",
          command,
        });
        await skipTime(200);
        await done;
      }
    });
    await followAdvice(kelp, "EPOCH_HISTORY_LONG", {
      shows: PG_ROW,
      fix: () => osd(replica).start(),
    });
  });
});

describe("OSDs", () => {
  test("a host, a rack and a room are down", async () => {
    const { kelp, run, osd } = await FaultyCluster.start(5);
    for (const [id, type] of ["rack", "room"].entries()) {
      await run(`crush add-bucket east-${type} ${type} default`);
      await run(`crush move h${id} east-${type}`);
    }
    const down = [0, 1, 2].map(osd);
    for (const each of down) await each.kill();
    await skipTime(15_000);
    const start = shareFix(() => Promise.all(down.map((each) => each.start())));
    await Promise.all([
      followAdvice(kelp, "OSD_RACK_DOWN", { shows: "east-rack", fix: start() }),
      followAdvice(kelp, "OSD_SUBTREE_DOWN", { shows: "east-room", fix: start() }),
      followAdvice(kelp, "OSD_HOST_DOWN", { shows: "host h2", fix: start() }),
    ]);
  });

  test("one is stopped, and there are too few", async () => {
    const { kelp, run, startAgent } = await FaultyCluster.start(3);
    await startAgent();
    await run("osd stop 2");
    await followAdvice(kelp, "OSD_DOWN", {
      shows: /osd\.2 +down/,
      fix: "kelp osd start OSD",
      values: { OSD: "2" },
    });
    await run("config set controller pool-default-size 4");
    await followAdvice(kelp, "TOO_FEW_OSDS", { shows: "osd.2", fix: "kelp disk add" });
  });

  test("a dead one is not marked out", async () => {
    const { kelp, run, osd } = await FaultyCluster.start(4);
    await run("config set controller down-out-interval 1s");
    await run("cluster flag set noout");
    await osd(3).kill();
    await followAdvice(kelp, "OSD_OUT_BRAKE");
    await osd(2).kill();
    await followAdvice(kelp, "OSD_OUT_BRAKE", {
      shows: "osd.2",
      async fix() {
        expect(await run("osd ls out")).toBe("3\n");
        await run("osd out 2");
      },
    });
  });

  test("maintenance was not ended", async () => {
    const { kelp, run } = await FaultyCluster.start(2);
    await run("host maintenance enter h1 --force");
    await run("cluster flag set noout noscrub");
    await followAdvice(kelp, "HOST_IN_MAINTENANCE");
    await followAdvice(kelp, "OSDMAP_FLAGS");
  });

  test("one is behind a firewall", async () => {
    const { kelp, osd } = await startWithPool(3, "--size 3");
    osd(1).toDataPorts.close();
    await followAdvice(kelp, "OSD_UNREACHABLE", {
      shows: osd(1).address,
      fix: () => osd(1).toDataPorts.open(),
    });
  });

  test("one keeps crashing", async () => {
    const { kelp, run, osd } = await FaultyCluster.start(3);
    await run("config set controller markdown-count-max 1");
    await osd(1).kill();
    await waitForCheck(kelp, "OSD_DOWN");
    await osd(1).start();
    await osd(1).kill();
    await followAdvice(kelp, "OSD_FLAPPING", {
      shows: /osd\.1 marked down/,
      fix: () => Promise.all([osd(1).start(), skipTime(25_000)]),
    });
  });

  test("one has a wrong clock, and an old build", async () => {
    const { kelp, run, osd, startAgent } = await FaultyCluster.start(3);
    osd(1).clockSkewMs = 5 * MINUTE_MS;
    await followAdvice(kelp, "CLOCK_SKEW", {
      shows: "host=h1",
      fix: () => (osd(1).clockSkewMs = 0),
    });
    await run("config set controller mixed-versions-delay 0s");
    await osd(1).restart("0.0.9");
    await startAgent();
    await followAdvice(kelp, "DAEMON_OLD_VERSION", {
      shows: "0.0.9",
      fix: "kelp restart --rolling",
    });
  });

  test("a disk is slower than its peers", async () => {
    const { kelp, run, osd, osds, primary } = await startWithPool(3);
    for (const { store } of osds) Object.assign(store, { probeDisk: async () => 1 });
    const { store } = osd(primary);
    const commit = store.commit.bind(store);
    store.commit = (transaction) => sleep(realClock, 200).then(() => commit(transaction));
    Object.assign(store, { probeDisk: async () => 200 });
    await skipTime(MINUTE_MS);
    expect((await waitForCheck(kelp, "OSD_SLOW_DISK")).details.join()).toMatch(
      /200 ms.*\/mnt\/disk/,
    );
    expect(await run("osd tree")).toMatch(new RegExp(`osd.${primary} .* slow`));
    expect(await run("pg map 1.0")).toContain("slow");
    const disks: DiskView[] = JSON.parse(await run("disk ls --json"));
    expect(disks.filter(({ isSlow }) => isSlow)).toMatchObject([{ osd: primary }]);
    await followAdvice(kelp, "OSD_SLOW_DISK", {
      shows: new RegExp(`host=h${primary}.*slow`, "s"),
      fix: "kelp disk replace OSD",
      values: { OSD: `${primary}` },
      confirm: true,
    });
  });

  test("a disk is slow", async () => {
    const { kelp, osd, primary, cluster } = await startWithPool(2);
    const resume = stall(osd(primary).store, "commit");
    const writing = cluster.operate("data", "b", [{ type: "create", isExclusive: true }]);
    await followAdvice(kelp, "SLOW_OPS", { shows: `host=h${primary}`, fix: resume });
    await writing;
  });

  test.each([
    ["replicated", 2, "--size 2 --min-size 1"],
    ["erasure-coded", 4, "--erasure 2+2"],
  ])("O14: a disk is kept if %s PGs have yet to recover from it", async (_, count, options) => {
    const { kelp, run, osd, osds, put } = await startWithPool(count, options);
    await osd(0).kill();
    await skipTime(20_000);
    await put("b");
    await run("cluster flag set norecover");
    await osd(0).start();
    await skipTime(5_000);
    const failed = osds.slice(1, 3);
    for (const each of failed) await each.kill();
    await skipTime(20_000);
    expect((await runInProcess(["disk", "replace", "1", "--yes"])).err).toContain("PG 1.0");

    for (const each of failed) await each.start();
    await run("cluster flag unset norecover");
    await skipTime(20_000);
    // While it runs and holds data, nothing may suggest that its disk can be deleted.
    expect(await runInProcess(["disk", "replace", "1", "--yes"])).toMatchObject({ exitCode: 3 });
    await osd(1).kill();
    await skipTime(20_000);
    expect((await waitForCheck(kelp, "OSD_DOWN")).details.join()).toContain("/mnt/disk");
    expect(await runInProcess(["disk", "replace", "1"])).toMatchObject({ exitCode: 3 });
    await run("disk replace 1 --yes");
    osd(1).disk = createMemoryDisk("/mnt/new");
    await osd(1).start();
    await skipTime(20_000);
    for (const each of [osd(0), ...osds.slice(3)]) await each.kill();
    await skipTime(20_000);
    expect(await run("object get data b -")).toContain("startWithPool");
  });

  test("a disk has needed many repairs", async () => {
    const { kelp, run, osd, replica } = await startWithPool(3);
    await (await RepairHistory.load(osd(replica).store, realClock)).add(10);
    await osd(replica).restart();
    // Without an agent, the operator stops the drained OSD and repeats the command.
    await followAdvice(kelp, "OSD_TOO_MANY_REPAIRS", {
      confirm: true,
      shows: `kelp disk replace ${replica}`,
      async fix() {
        await osd(replica).kill();
        await skipTime(20_000);
        await followAdvice(kelp, "OSD_TOO_MANY_REPAIRS");
      },
    });
    expect(await run("object ls data")).toMatch(/\ba\b/);
  });

  test("statfs hangs", async () => {
    const { kelp, osd, primary } = await startWithPool(2);
    stall(osd(primary).store, "space");
    await skipTime(1.3 * MINUTE_MS);
    const restart = shareFix(() => osd(primary).restart());
    await Promise.all([
      followAdvice(kelp, "OSD_NO_STATS", { shows: `host=h${primary}`, fix: restart() }),
      followAdvice(kelp, "PG_AVAILABILITY", { shows: PG_ROW, fix: restart() }),
    ]);
  });

  test("a disk is too full for recovery", async () => {
    const { kelp, run, osd, put } = await startWithPool(2);
    await run("cluster flag set norecover");
    await osd(1).kill();
    await waitForCheck(kelp, "OSD_DOWN");
    // A full OSD still replaces the objects that it has.
    await put("new");
    osd(1).usedPercent = 96;
    await osd(1).start();
    await waitForCheck(kelp, "OSD_FULL");
    await run("cluster flag unset norecover");
    const free = shareFix(() => (osd(1).usedPercent = 86));
    await Promise.all([
      followAdvice(kelp, "OSD_FULL", { shows: "96.0%", fix: free() }),
      followAdvice(kelp, "POOL_FULL", { shows: "96.0%", fix: free() }),
      followAdvice(kelp, "PG_RECOVERY_FULL", { shows: "96.0%", fix: free() }),
    ]);
    await followAdvice(kelp, "OSD_NEARFULL", {
      shows: "86.0%",
      fix: () => (osd(1).usedPercent = 50),
    });
  });

  test("a disk is too full for backfill", async () => {
    const { kelp, run, osd, primary, replica } = await startWithPool(3);
    const spare = osd(3 - primary - replica);
    spare.usedPercent = 91;
    await waitForCheck(kelp, "OSD_BACKFILLFULL");
    await run(`osd out ${replica}`);
    const free = shareFix(() => (spare.usedPercent = 50));
    await Promise.all([
      followAdvice(kelp, "OSD_BACKFILLFULL", { shows: "91.0%", fix: free() }),
      followAdvice(kelp, "PG_BACKFILL_FULL", { shows: "91.0%", fix: free() }),
      followAdvice(kelp, "OBJECT_MISPLACED", { shows: PG_ROW, fix: free() }),
    ]);
  });
});

describe("PGs", () => {
  test("a member is down", async () => {
    const { kelp, run, osd } = await startWithPool(3, "--erasure 2+1");
    await run("pool create strict 1 --size 3 --min-size 3 --yes");
    await skipTime(2_000);
    await osd(1).kill();
    const start = shareFix(() => osd(1).start());
    await Promise.all([
      followAdvice(kelp, "PG_AVAILABILITY", { shows: /^2\.0 /m, fix: start() }),
      followAdvice(kelp, "PG_READ_ONLY", { shows: PG_ROW, fix: start() }),
      followAdvice(kelp, "PG_DEGRADED", { shows: PG_ROW, fix: start() }),
      followAdvice(kelp, "PG_UNDERSIZED", { shows: PG_ROW, fix: start() }),
    ]);
  });

  test("too few hosts are left, and the new OSD goes to the dead one", async () => {
    const { kelp, run, startAgent } = await startWithPool(3, "--size 3");
    await startAgent();
    await run("osd stop 1");
    await followAdvice(kelp, "RECOVERY_BLOCKED", {
      shows: /osd\.1 +down/,
      async fix() {
        expect(await run("disk add --dry-run")).toContain(" on h1");
        expect(await run("disk add")).toContain(" on h1");
      },
    });
  });

  test("a replica is corrupt", async () => {
    const { kelp, run, osd, replica } = await startWithPool(2);
    const { store } = osd(replica);
    // Without matching checksums, the scrub reads the object.
    vi.spyOn(store.scanner, "digestObjects").mockImplementation(async function* (query) {
      for (const { key } of await store.list(query))
        yield { name: key.name, hash: key.hash, head: undefined, digest: undefined };
    });
    const read = vi.spyOn(store, "readStored");
    const corrupt = () => {
      read.mockResolvedValueOnce("corrupt").mockResolvedValueOnce("corrupt");
      return run("pg scrub 1.0 --deep --no-repair");
    };
    const options = { shows: PG_ROW, values: { PG: "1.0" } };
    await corrupt();
    await followAdvice(kelp, "PG_DAMAGED", { ...options, fix: "kelp pg repair PG" });
    await corrupt();
    await followAdvice(kelp, "OSD_SCRUB_ERRORS", { ...options, fix: "kelp pg repair PG" });
  });

  test("a store was repaired while scrubs are suspended", async () => {
    const { kelp, run, osd } = await startWithPool(2);
    await run("cluster flag set nodeep-scrub");
    osd(1).fileRepairCount = 1;
    await osd(1).restart();
    await followAdvice(kelp, "PG_UNVERIFIED", {
      shows: PG_ROW,
      fix: () => followAdvice(kelp, "OSDMAP_FLAGS"),
    });
  });

  test("scrubs are too slow for their interval", async () => {
    const { kelp, run, put } = await startWithPool(2);
    // A late scrub is reported after hours of ticks, so each tick counts as ten hours.
    const { tick } = ScrubScheduler.prototype;
    let nowMs = 0;
    vi.spyOn(ScrubScheduler.prototype, "tick").mockImplementation(function (this: ScrubScheduler) {
      for (const endMs = nowMs + 600 * MINUTE_MS; nowMs < endMs; nowMs += MINUTE_MS)
        tick.call(this, nowMs);
    });
    for (const name of "bcdef") await put(name);
    await run("config set osd scrub-bandwidth-max 3KiB");
    await run("config set osd deep-scrub-interval 5s");
    await followAdvice(kelp, "PG_NOT_DEEP_SCRUBBED", {
      shows: /scrub-bandwidth-max +3 ?KiB/,
      fix: "kelp config set osd scrub-bandwidth-max SIZE",
      values: { SIZE: "64MiB" },
    });
  });

  /** Leaves the last write to an object only on osd.0, which is down. */
  async function startWithUnfoundObject() {
    const started = await startWithPool(2, undefined, "volumes");
    const { kelp, run, osd, put } = started;
    await run("volume create first --size 4M");
    await skipTime(5_000);
    await run("cluster flag set norecover");
    await osd(1).kill();
    await waitForCheck(kelp, "OSD_DOWN");
    await put();
    await osd(1).start();
    await skipTime(5_000);
    await osd(0).kill();
    await run("cluster flag unset norecover");
    return started;
  }

  test("the only current replica is down", async () => {
    const { kelp, osd } = await startWithUnfoundObject();
    const start = shareFix(() => osd(0).start());
    await Promise.all([
      followAdvice(kelp, "OBJECT_UNFOUND", { shows: "start osd.0", fix: start() }),
      followAdvice(kelp, "PG_DAMAGED", { shows: PG_ROW, fix: start() }),
    ]);
  });

  async function startWithLostObject() {
    const { kelp, run, names } = await startWithUnfoundObject();
    await waitForCheck(kelp, "OBJECT_UNFOUND");
    await run("osd lost 0 --yes");
    await skipTime(5_000);
    await run("pg give-up-unfound 1.0 --delete --yes");
    names.delete("a");
    return kelp;
  }

  test("an object was given up", async () => {
    const kelp = await startWithLostObject();
    await followAdvice(kelp, "PG_LOST");
  });

  test("an object was given up in the PG of a catalog", async () => {
    const kelp = await startWithLostObject();
    await kelp("volume", "create", "second", "--size", "4M");
    await skipTime(5 * MINUTE_MS);
    await followAdvice(kelp, "CATALOG_BACKUP_STALE", { shows: "lost", fix: "kelp check" });
  });
});

describe("pools", () => {
  test("one is untagged, and reaches its quotas", async () => {
    const { kelp, run, put } = await startWithPool(2);
    await followAdvice(kelp, "POOL_APP_NOT_ENABLED", { values: { NAME: "backup" } });
    await run("pool set data quota_objects 5");
    await run("pool set data quota_bytes 1KiB");
    await followAdvice(kelp, "POOL_FULL", { values: { SIZE: "1GiB" } });
    for (const name of "bcd") await put(name);
    await followAdvice(kelp, "POOL_NEARFULL", { values: { COUNT: "10" } });
  });

  test("one has outgrown its PGs", async () => {
    const { kelp, run } = await startWithPool(2);
    await run("pool set data pg_autoscale_mode off");
    await run("config set controller autoscaler-pg-size-min 1KiB");
    await followAdvice(kelp, "POOL_TOO_FEW_PGS");
  });

  test("one has too many PGs", async () => {
    const { kelp, run, startAgent } = await FaultyCluster.start(1);
    await run("pool create wide 128 --size 1 --yes");
    await run("config set controller pgs-per-osd-max 100");
    await startAgent();
    const shows = /wide .* 128 /;
    await followAdvice(kelp, "POOL_TOO_MANY_PGS", {
      shows,
      fix: () => followAdvice(kelp, "TOO_MANY_PGS", { shows, fix: "kelp disk add" }),
    });
  });
});
