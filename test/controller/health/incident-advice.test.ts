/** Causes the incidents that have advice of their own, follows it, and checks the data (invariant C34). */
import { readFileSync } from "node:fs";
import { describe, expect, test, vi } from "vitest";
import { ADVICE } from "../../../admin/view/advice.ts";
import type { Incident } from "../../../admin/view/incidents.ts";
import { DiskMonitor } from "../../../agent/disks/disk-monitor.ts";
import { createMemoryDisk } from "../../../agent/testing/storage.ts";
import { sleep } from "../../../cluster/base/clock.ts";
import { poolId } from "../../../cluster/base/ids.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { RepairHistory } from "../../../osd/daemon/repair-history.ts";
import { positionsOfPg } from "../../../osd/store/position.ts";
import { runInProcess } from "../../cli/kelp-command.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { followIncident, waitForCheck } from "../../harness/health-advice.ts";
import { sourcePath } from "../../harness/kelp-script.ts";
import { FaultyCluster, skipTime } from "./faulty-cluster.ts";
import { joinHost } from "./joined-host.ts";

const FILE = sourcePath("LICENSE");
const NAMES = [..."abcdefgh"];
const POLL = { timeout: 60_000 };

/** Each OSD has its own host. With three, no other disk can take the data of one that fails. */
async function start(osds: number, { size = 3, monitors = 1 as 1 | 3 } = {}) {
  const cluster = await FaultyCluster.start(osds, monitors);
  const { run } = cluster;
  await run(`pool create data 4 --size ${size} --application test --yes`);
  for (const name of NAMES) await cluster.kelp("object", "put", "data", name, FILE);
  await waitFor("the PGs are reported clean", async () => {
    await skipTime(2_000);
    return JSON.parse(await run("pg ls --state clean --json")).length === 4;
  });
  const verify = async () => {
    for (const name of NAMES)
      expect(await run(`object get data ${name} -`)).toBe(readFileSync(FILE, "utf8"));
  };
  return { ...cluster, cluster, verify };
}

describe("a disk of a joined host", () => {
  async function startJoined(size = 3) {
    const started = await start(3, { size });
    const { run, osds } = started;
    const host = await joinHost(started.cluster);
    /** A temporary directory is not a mount point, so the command asks for --force. */
    const kelp = (...args: string[]) =>
      started.kelp(...args).catch((error: Error) => {
        if (!error.message.includes("kelp disk replace --force")) throw error;
        return started.kelp(...args, "--force");
      });
    const finish = async (output: string) => {
      await host.swapDisk("empty");
      await kelp(...(/Then run: kelp (.*)/.exec(output)?.[1]?.split(" ") ?? []));
    };
    /** Reads the data from the new disk alone. */
    const verify = async () => {
      await run("pool set data min_size 1 --force");
      for (const osd of osds.slice(1)) await osd.kill();
      await run("osd down 1 2");
      await skipTime(20_000);
      await started.verify();
    };
    return { ...started, ...host, kelp, finish, verify, subject: `h0:${host.disk}` };
  }

  test("has failed", async () => {
    const { kelp, swapDisk, subject, finish, verify } = await startJoined();
    await swapDisk("unreadable");
    await followIncident(kelp, "diskFailed", "kelp disk replace SUBJECT", {
      subject,
      finish,
      verify,
    });
  });

  test("was swapped", async () => {
    const { kelp, swapDisk, subject, verify } = await startJoined();
    await swapDisk("empty");
    await followIncident(kelp, "diskUnmounted", "kelp disk replace SUBJECT", { subject, verify });
  });

  test("has moved", async () => {
    const { kelp, swapDisk, disk, subject, verify } = await startJoined();
    await swapDisk("empty");
    const values = { HOST: "h0", PATH: `${disk}/../before-empty` };
    await followIncident(kelp, "diskUnmounted", "kelp disk add HOST:PATH", {
      subject,
      values,
      verify,
    });
  });

  test("is about to fail", async () => {
    const { kelp, osd, subject, finish, verify } = await startJoined();
    const [old, { list }] = [osd(0), DiskMonitor.prototype];
    vi.spyOn(DiskMonitor.prototype, "list").mockImplementation(function (this: DiskMonitor) {
      return list.call(this).map((disk) => (osd(0) === old ? { ...disk, state: "failing" } : disk));
    });
    const options = { subject, confirm: true, finish, verify };
    await followIncident(kelp, "diskFailing", "kelp disk replace SUBJECT", options);
  });

  test("keeps corrupting data", async () => {
    const { kelp, osd, finish, verify } = await startJoined();
    await (await RepairHistory.load(osd(0).store, realClock)).add(10);
    await osd(0).restart();
    await skipTime(10_000);
    const options = { subject: "osd.0", confirm: true, finish, verify };
    await followIncident(kelp, "diskFailing", "kelp disk replace SUBJECT", options);
  });

  test("is slow", async () => {
    const { kelp, osd, osds, finish, verify } = await startJoined();
    for (const { store } of osds) Object.assign(store, { probeDisk: async () => 1 });
    const { store } = osd(0);
    const commit = store.commit.bind(store);
    store.commit = (transaction) => sleep(realClock, 200).then(() => commit(transaction));
    Object.assign(store, { probeDisk: async () => 200 });
    await skipTime(60_000);
    const prepare = () => skipTime(10_000);
    const options = { subject: "osd.0", confirm: true, prepare, finish, verify };
    await followIncident(kelp, "diskSlow", "kelp disk replace SUBJECT", options);
  });
});

describe("an OSD that is down", () => {
  test("is started, and the next time retired", async () => {
    const { kelp, run, cluster, verify } = await start(4);
    await joinHost(cluster);
    await run("osd stop 0");
    await followIncident(kelp, "osdDown", "kelp osd start SUBJECT", { subject: "0", verify });
    await run("osd stop 0");
    const options = { subject: "0", confirm: true, verify };
    await followIncident(kelp, "osdDown", "kelp disk rm osd.SUBJECT", options);
  });

  test("is dismissed once its data is rebuilt", async () => {
    const { kelp, run, osd, verify } = await start(4);
    await run("config set controller down-out-interval 1s");
    await osd(1).kill();
    await followIncident(kelp, "osdRebuilt", "kelp osd out SUBJECT", { subject: "1", verify });
  });

  test("is replaced without an agent", async () => {
    const { kelp, osd, verify } = await start(3);
    await osd(1).kill();
    osd(1).disk = createMemoryDisk("/mnt/new");
    const options = { subject: "osd.1", confirm: true, finish: () => osd(1).start(), verify };
    await followIncident(kelp, "unmanagedOsdDown", "kelp disk replace SUBJECT", options);
  });

  test("is not replaced while it has the only copy", async () => {
    const { kelp, run, cluster, verify } = await start(1, { size: 1 });
    await joinHost(cluster);
    await run("osd stop 0");
    await cluster.addOsd();
    await waitForCheck(kelp, "OSD_DOWN");
    expect(await runInProcess(["disk", "replace", "osd.0", "--yes"])).toMatchObject({
      exitCode: 3,
    });
    await followIncident(kelp, "osdDown", "kelp osd start SUBJECT", { subject: "0", verify });
  });
});

test("two hosts fill up while the third is down, and each gets a disk", async () => {
  const cluster = await FaultyCluster.start(3);
  const { run, osd, osds } = cluster;
  const [pgNum, names] = [16, Array.from({ length: 32 }, (_, index) => `object-${index}`)];
  await run(`pool create data ${pgNum} --size 3 --application test --yes`);
  const { spare } = await joinHost(cluster);
  await osd(2).kill();
  await waitForCheck(cluster.kelp, "OSD_DOWN");
  for (const name of names) await cluster.kelp("object", "put", "data", name, FILE);
  /** All objects together fill a disk, so a disk has room only once it has removed some. */
  const kelp = async (...args: string[]) => {
    for (const each of osds.filter((each) => each !== osd(2))) {
      const range = {
        pool: poolId(1),
        limit: 1_000,
        ...positionsOfPg({ seed: 0 }, 1),
      };
      each.usedPercent = (96 * (await each.store.list(range)).length) / names.length;
    }
    return await cluster.kelp(...args);
  };
  await waitForCheck(kelp, "OSD_FULL");
  await followIncident(kelp, "capacity", "kelp disk add HOST:PATH", {
    values: { HOST: "h0", PATH: spare },
    finish: () => cluster.addOsd("h1"),
    async verify() {
      for (const name of names) {
        expect(await run(`object get data ${name} -`)).toBe(readFileSync(FILE, "utf8"));
        await cluster.kelp("object", "put", "data", `new-${name}`, FILE);
      }
    },
  });
});

describe.each([
  ["all hosts are up", false],
  ["a host is down", true],
])("other programs fill a disk while %s", (_, isHostDown) => {
  async function startFilled(setUp: (cluster: FaultyCluster) => Promise<unknown>) {
    const started = await start(3);
    const { kelp, osd, cluster } = started;
    await setUp(cluster);
    if (isHostDown) {
      await osd(2).kill();
      await waitForCheck(kelp, "OSD_DOWN");
    }
    Object.assign(osd(0), { usedPercent: 97, storePercent: 7 });
    await waitForCheck(kelp, "OSD_FULL");
    const verify = async () => {
      await started.verify();
      for (const name of NAMES) await kelp("object", "put", "data", `new-${name}`, FILE);
    };
    return { ...started, verify };
  }

  test("and the files are deleted", async () => {
    const { kelp, osd, verify } = await startFilled((cluster) => cluster.startAgent());
    const read = async (): Promise<Incident[]> =>
      JSON.parse(await kelp("health", "--json")).incidents;
    const find = async () => (await read()).find(({ codes }) => codes.includes("OSD_FULL"));
    await expect.poll(find, POLL).toMatchObject({
      nextStep: ADVICE.localOtherFiles.nextStep,
      details: [expect.stringMatching(/h0.*90.*GiB.*\/mnt\/disk/)],
    });
    osd(0).usedPercent = 7;
    const listIds = async () => (await read()).map(({ id }) => id);
    await expect.poll(listIds, POLL).toEqual(isHostDown ? ["osd:2"] : []);
    await verify();
  });

  test("and the data moves to a new disk", async () => {
    let spare = "";
    const { kelp, verify } = await startFilled(async (cluster) => {
      ({ spare } = await joinHost(cluster));
    });
    await followIncident(kelp, "otherFiles", "kelp osd out SUBJECT", {
      subject: "0",
      prepare: () => kelp("disk", "add", `h0:${spare}`),
      verify,
    });
  });
});

test("a host is in maintenance", async () => {
  const { kelp, run, osd, verify } = await start(3);
  await run("host maintenance enter h1");
  await osd(1).kill();
  const options = { subject: "h1", prepare: () => osd(1).start(), verify };
  await followIncident(kelp, "maintenance", "kelp host maintenance exit SUBJECT", options);
});

test("the monitors have no quorum", async () => {
  const { monitors, verify } = await start(3, { monitors: 3 });
  const stopped = monitors.slice(1);
  for (const monitor of stopped) await monitor.stop();
  // Both commands print their findings before they fail.
  const kelp = async (...args: string[]) => (await runInProcess(args)).out;
  await followIncident(kelp, "quorum", "kelp monitor ls", {
    async finish(output) {
      expect(output.match(/connection refused/g)).toHaveLength(2);
      await Promise.all(stopped.map((monitor) => monitor.start()));
      await skipTime(30_000);
    },
    verify,
  });
});
