/** Changing and removing hosts, with a real controller and a host agent that runs no processes. */
import { existsSync, readdirSync } from "node:fs";
import { cp, mkdir, rename, rm, symlink, writeFile } from "node:fs/promises";
import { createServer } from "node:net";
import { join } from "node:path";
import { beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { addOsd } from "../../../admin/cluster/osds.ts";
import { replaceOsd } from "../../../admin/cluster/replace-osd.ts";
import { OperationContext } from "../../../admin/core/context.ts";
import { DiskChecks } from "../../../admin/incidents/disk-checks.ts";
import { AddressCandidate } from "../../../agent/address/candidate.ts";
import { DiskMonitor } from "../../../agent/disks/disk-monitor.ts";
import * as replacement from "../../../agent/host/disk-replacement.ts";
import { HostAgent } from "../../../agent/host/host-agent.ts";
import { listDaemons } from "../../../agent/layout/daemons.ts";
import { readLayout } from "../../../agent/layout/data-directory.ts";
import { httpsPortPath, type JoinedLayout, LAYOUT_FORMAT } from "../../../agent/layout/layout.ts";
import { withContext } from "../../../cli/connect/controller.ts";
import { osdId, peerName } from "../../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { createAlertPublisher } from "../../../cluster/coordination/alert-publisher.ts";
import { readClusterLog } from "../../../cluster/coordination/cluster-log.ts";
import { CredentialStore } from "../../../cluster/coordination/credential-store.ts";
import { executeCommand } from "../../../cluster/coordination/host-osds.ts";
import {
  createHost,
  type HostRole,
  readHostTotals,
  readJoinedHosts,
} from "../../../cluster/coordination/host-store.ts";
import { parseToken } from "../../../cluster/coordination/join-tokens.ts";
import { HOSTS_PATH, REPLACE_LOCK_PATH } from "../../../cluster/coordination/paths.ts";
import { JobRunner } from "../../../cluster/jobs/job-runner.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { CONFIG_PATH } from "../../../cluster/zookeeper/client/ensemble-config.ts";
import { ensurePath } from "../../../cluster/zookeeper/recipe/ensure-path.ts";
import { tryWithLock } from "../../../cluster/zookeeper/recipe/protected-node.ts";
import {
  attachMetadataDevice,
  claimDirectory,
  readIdentity,
  recordOsd,
  storeDirectory,
} from "../../../osd/daemon/data-directory.ts";
import { CLUSTER_ID, KelpCluster } from "../../cli/kelp-cluster.ts";
import { createJobRunner } from "../../cluster/jobs/job-fixture.ts";
import { followAdvice, waitForCheck } from "../../harness/health-advice.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { uuidOf } from "../../harness/uuid-of.ts";

const root = useTemporaryDirectory(beforeEach);
const kelp = KelpCluster.use(beforeEach, { osds: 4 });
/** Agents use a fixed port, so this one gets a loopback address that no other test has. */
const address = `127.77.${process.pid % 250}.1`;
const diskOf = (osd: number): string => join(root, `disk${osd}`);

async function addHost(
  name: string,
  roles: HostRole[],
  stores: string[] = [],
  ip = address,
): Promise<void> {
  for (const path of [HOSTS_PATH, CONFIG_PATH]) await ensurePath(kelp.client, path);
  const fields = { address: ip, roles, stores, secretHash: name, isLeaving: false };
  await createHost(kelp.client, name, fields, await readHostTotals(kelp.client));
}

function layoutOf(ids: readonly number[]): JoinedLayout {
  const daemons = ids.map((id) => ({ name: `osd.${id}`, host: "h3", disk: diskOf(id) }));
  const member = { id: 1, name: "h3", hasClusterKey: false, coordinator: kelp.coordinator.address };
  return {
    format: LAYOUT_FORMAT,
    cluster: CLUSTER_ID,
    address,
    tls: true,
    ports: {},
    member,
    daemons,
  };
}

/** Starts the agent of h3, with a disk for each of the OSDs. */
async function startAgent(ids: readonly number[], keyring = kelp.keyring): Promise<HostAgent> {
  for (const id of ids) {
    const identity = await claimDirectory(diskOf(id), CLUSTER_ID, uuidOf(id));
    await mkdir(storeDirectory(diskOf(id)));
    await recordOsd(diskOf(id), identity, osdId(id));
  }
  const ignore = async () => undefined;
  const killed = new Set<string>();
  const agent = new HostAgent({
    directory: root,
    layout: layoutOf(ids),
    keyring,
    supervisor: {
      run: ignore,
      stop: ignore,
      kill: async (name) => void killed.add(name),
      waitForStartup: ignore,
      isRunning: (name) => !killed.has(name),
    },
    version: "",
    log: SILENT_LOG,
    notify: ignore,
    restart: ignore,
    shutdown: ignore,
    fail: (error) => expect.unreachable(String(error)),
  });
  await agent.listen();
  kelp.onStop(() => agent.close());
  return agent;
}

test("disk replace and disk rm spare another OSD's disk that is mounted in its place", async () => {
  await addHost("h3", ["osd"]);
  await startAgent([3, 4]);
  await rename(diskOf(3), join(root, "unmounted"));
  await rename(diskOf(4), diskOf(3));
  await kelp.allocateOsd(4);
  expect((await kelp.run("disk", "replace", "3", "--force", "--yes")).err).toContain("osd.4");
  await kelp.reportStats();
  const out = await kelp.out("disk", "rm", "3", "--yes");
  expect(readdirSync(diskOf(3))).toEqual(["osd.json", "store"]);
  expect(out).toContain("no data was deleted");
});

describe("kelp disk", () => {
  const disk = (...args: string[]) => kelp.run("disk", ...args);
  const weight = () => kelp.map.reweights.get(osdId(3))?.weight;

  beforeEach(async () => {
    await addHost("h3", ["osd"]);
    await startAgent([3]);
    await kelp.out("pool", "create", "images", "8");
    await kelp.reportStats();
  });

  test("rm asks first, and deletes the store only once it is drained", async () => {
    expect([(await disk("rm", `h3:${diskOf(3)}`)).exitCode, weight()]).toEqual([3, 0x10000]);
    const removing = disk("rm", `h3:${diskOf(3)}/`, "--yes");
    await expect.poll(weight).toBe(0);
    expect(readdirSync(diskOf(3))).toContain("store");
    // The drain and the purge each wait for newer PG reports.
    await expect.poll(() => kelp.reportStats().then(weight), { timeout: 20_000 }).toBeUndefined();
    expect((await removing).exitCode).toBe(0);
    expect(readdirSync(diskOf(3))).toEqual([]);
  });

  test.each([
    ["too few", "osd out 0"],
    ["too full", "osd set-ratios --nearfull 0.05 --backfillfull 0.1"],
  ])("rm is refused if the other disks are %s", async (_, setUp) => {
    await kelp.out(...setUp.split(" "));
    for (const option of ["--dry-run", "--yes"])
      expect([(await disk("rm", `h3:${diskOf(3)}`, option)).exitCode, weight()]).toEqual([
        3, 0x10000,
      ]);
  });

  test("a path selects only a data disk of the named host", async () => {
    const ssd = join(root, "ssd");
    for (const directory of [diskOf(4), ssd]) await mkdir(directory);
    await kelp.out("disk", "add", `h3:${diskOf(4)}`, "--metadata-disk", ssd);
    await recordOsd(diskOf(4), await claimDirectory(diskOf(4), CLUSTER_ID), osdId(4));
    await kelp.bootOsd(osdId(4), undefined, "h3");
    await expect
      .poll(() => kelp.json("disk", "ls", "h3"))
      .toMatchObject([diskOf(3), diskOf(4), ssd].map((path) => ({ path })));
    const preview = async (name: string) => (await disk("rm", name, "--dry-run")).exitCode;
    expect(await preview(`h3:${diskOf(4)}`)).toBe(0);
    for (const name of [`h2:${diskOf(3)}`, `h9:${diskOf(3)}`, `h3:${ssd}`, `h3:${root}`, "h2:/"])
      expect(await preview(name), name).toBe(3);
    for (const name of [diskOf(3), "h3", "h3:", ":/mnt"]) expect(await preview(name), name).toBe(2);
  });
});

describe("N29: disk add on the disk of another host's OSD", () => {
  const add = (...args: string[]) => kelp.run("disk", "add", `h3:${diskOf(2)}`, ...args);
  const listCredentials = async () => [...(await new CredentialStore(kelp).list()).keys()];

  async function plugIn({ cluster = CLUSTER_ID, uuid = uuidOf(2), ssd = "" } = {}) {
    await rm(diskOf(2), { recursive: true, force: true });
    const identity = await claimDirectory(diskOf(2), cluster, uuid);
    await mkdir(storeDirectory(diskOf(2)));
    if (ssd) await attachMetadataDevice(diskOf(2), identity, ssd);
    await recordOsd(diskOf(2), identity, osdId(2));
  }

  /** An adoption would wait for the OSD to boot, so this fails as soon as one starts. */
  async function expectRefusal(...args: string[]): Promise<void> {
    const revoke = vi.spyOn(CredentialStore.prototype, "revoke").mockRejectedValue(new Error());
    const { exitCode } = await kelp.run("disk", "add", ...args).finally(() => revoke.mockRestore());
    expect([exitCode, readLayout(root), await listCredentials()]).toEqual([3, undefined, []]);
  }

  beforeEach(async () => {
    await addHost("h3", ["osd"]);
    await startAgent([3]);
    await plugIn();
  });

  test("refuses running, unconfirmed, foreign and replaced OSDs", async () => {
    const disk = `h3:${diskOf(2)}`;
    await expectRefusal(disk, "--yes");
    await kelp.out("osd", "down", "2");
    await expectRefusal(disk);
    const input = { host: "h3", disk: diskOf(2), confirm: true, confirmed: "this moves osd.1" };
    await expect(withContext({}, (context) => addOsd.run(context, input))).rejects.toMatchObject({
      code: "UNCONFIRMED",
    });
    for (const identity of [{ cluster: uuidOf(9) }, { uuid: uuidOf(9) }]) {
      await plugIn(identity);
      await expectRefusal(disk, "--yes");
    }
  });

  test("refuses the mount point of a running OSD, and the copy of a mounted disk", async () => {
    await kelp.out("osd", "down", "2");
    await rename(diskOf(3), diskOf(9));
    await rename(diskOf(2), diskOf(3));
    await expectRefusal(`h3:${diskOf(3)}`, "--yes");
    await kelp.out("osd", "down", "3");
    await cp(diskOf(9), diskOf(3), { recursive: true });
    await expectRefusal(`h3:${diskOf(9)}`, "--yes");
  });

  test("needs the metadata disk, and takes the store from the old host's record", async () => {
    const [ssd, moved] = [join(root, "ssd"), join(root, "moved")];
    await plugIn({ ssd });
    await rename(ssd, moved);
    await kelp.out("osd", "down", "2");
    await expectRefusal(`h3:${diskOf(2)}`, "--yes");
    expect(await add("--metadata-disk", moved, "--dry-run")).toMatchObject({ exitCode: 0 });
    await addHost("h2", ["osd"], [uuidOf(2)], `${address}0`);
    const wait = vi.spyOn(OperationContext.prototype, "waitUntil").mockResolvedValue();
    onTestFinished(() => wait.mockRestore());
    for (let run = 0; run < 2; run++)
      expect(await add("--metadata-disk", moved, "--yes")).toMatchObject({ exitCode: 0 });
    const metadata = join(moved, `osd-${uuidOf(2)}`);
    expect(readLayout(root)?.daemons).toMatchObject([{}, { name: "osd.2", host: "h3", metadata }]);
    expect((await readJoinedHosts(kelp.client)).get("h2")?.stores).toEqual([]);
  });
});

test("disk rm purges an OSD that its replaced host no longer has", async () => {
  await addHost("h3", ["osd"]);
  await startAgent([]);
  await kelp.out("osd", "down", "3");
  await kelp.reportStats();
  await kelp.out("disk", "rm", "3", "--yes");
  expect(kelp.map.osds.has(osdId(3))).toBe(false);
});

test("host add grants the monitor role until three hosts have it, but never silently", async () => {
  const grantsKey = async (line: string) => {
    const [token = ""] = /kelp1_[^\s"]+/.exec(await kelp.out(...line.split(" "))) ?? [];
    return parseToken(token)?.roles.includes("monitor");
  };
  for (const name of ["first", "second"]) await addHost(name, ["monitor"]);
  await addHost("storage", ["osd"]);
  expect(await grantsKey("host add")).toBe(true);
  for (const line of [
    "host add --token-only",
    "host add --json",
    "host add --uses 9",
    "host add --roles osd",
  ])
    expect(await grantsKey(line), line).toBe(false);
  expect(await kelp.out("host", "add", "--token-only")).toMatch(/^kelp1_\S+\n$/);
  await addHost("third", ["monitor"]);
  expect(await grantsKey("host add")).toBe(false);
});

test("disk rm has the agent delete an OSD that has never booted", async () => {
  await addHost("h3", ["osd"]);
  await startAgent([3, 4]);
  await kelp.allocateOsd(4);
  await kelp.reportStats();
  expect(await kelp.out("disk", "rm", "4", "--no-drain", "--yes")).toBe(
    "osd.4 removed; its deleted files can be recovered until you wipe the disk\n",
  );
  expect(readdirSync(diskOf(4))).toEqual([]);
});

test("host rm stops a purged OSD that the agent still runs, and keeps its data", async () => {
  await addHost("h3", ["osd"]);
  await startAgent([3, 4]);
  await kelp.reportStats();
  expect(await kelp.out("host", "rm", "h3", "--timeout", "10s")).toBe("removed h3 and 1 OSD\n");
  expect([3, 4].map((osd) => readdirSync(diskOf(osd)))).toEqual([[], ["osd.json", "store"]]);
});

test("host rm does not destroy an OSD that was added while it waited", async () => {
  await addHost("h3", ["osd"], [uuidOf(4)]);
  await startAgent([3, 4]);
  await kelp.out("pool", "create", "images", "8");
  await kelp.reportStats();
  await kelp.out("osd", "out", "3");
  const removing = kelp.run("host", "rm", "h3", "--timeout", "20s");
  const isLeaving = async () => (await readJoinedHosts(kelp.client)).get("h3")?.isLeaving;
  await expect.poll(isLeaving).toBe(true);
  await executeCommand(kelp, "test", { type: "osdNew", uuid: uuidOf(4) });
  await kelp.reportStats();
  const { err } = await removing;
  expect(readdirSync(diskOf(4))).toEqual(["osd.json", "store"]);
  expect(err).toContain("osd.4 was added to h3");
});

test("host rm refuses a key holder whose only successor is down", async () => {
  await addHost("first", ["monitor"]);
  await addHost("second", ["monitor"]);
  const refused = await kelp.run("host", "rm", "first", "--timeout", "1s");
  expect(refused).toMatchObject({ exitCode: 3, err: expect.stringContaining("monitor role") });
  expect((await readJoinedHosts(kelp.client)).get("first")?.isLeaving).toBe(false);
});

test("a host's OSD creates no store on an empty mount point", async () => {
  await mkdir(diskOf(3));
  const [osd] = listDaemons(layoutOf([3]), root);
  const { err, exitCode } = await kelp.run(...(osd?.args ?? []));
  expect(exitCode).toBe(1);
  expect(err).toContain(diskOf(3));
  expect(err).toContain("kelp disk replace");
  expect(readdirSync(diskOf(3))).toEqual([]);
});

test("OSDs share a metadata disk, and disk rm works if either disk has failed", async () => {
  await addHost("h3", ["osd"]);
  await startAgent([3]);
  const ssd = join(root, "ssd");
  for (const directory of [diskOf(4), diskOf(5), ssd]) await mkdir(directory);
  const add = async (osd: number, metadataDisk: string) =>
    (await kelp.run("disk", "add", `h3:${diskOf(osd)}`, "--metadata-disk", metadataDisk)).exitCode;
  for (const unusable of [diskOf(3), diskOf(4), `${ssd}/missing`])
    expect(await add(4, unusable)).not.toBe(0);
  expect([await add(4, ssd), await add(5, ssd), readdirSync(ssd).length]).toEqual([0, 0, 2]);
  await rename(diskOf(4), join(root, "failed"));
  await kelp.reportStats();
  await kelp.out("disk", "rm", "4", "--no-drain", "--yes");
  expect(readdirSync(ssd)).toEqual([`osd-${(await readIdentity(diskOf(5)))?.uuid}`]);
  // A link to itself makes every access fail.
  await rename(ssd, join(root, "failed-ssd"));
  await symlink(ssd, ssd);
  await kelp.reportStats();
  await kelp.out("disk", "rm", "5", "--no-drain", "--yes");
  expect(readdirSync(diskOf(5))).toEqual([]);
});

test("disk add does not advise a running host to rejoin for another host's disk", async () => {
  await addHost("h3", ["osd"]);
  await startAgent([3]);
  await claimDirectory(diskOf(2), CLUSTER_ID, uuidOf(2));
  const { exitCode, err } = await kelp.run("disk", "add", `h3:${diskOf(2)}`);
  expect([exitCode, err]).toEqual([3, expect.not.stringMatching(/kelp\s+(?:host|down|join)/)]);
});

test("N22: an API admin cannot use a directory that is not a disk", async () => {
  await addHost("h3", ["osd"]);
  await startAgent([3]);
  await mkdir(diskOf(4));
  await withContext({}, async ({ session, caller }) => {
    const context = new OperationContext(session, { ...caller, role: "apiAdmin" });
    const expectDenial = async (disk: string) => {
      const denied = { code: "DENIED" };
      await expect(addOsd.run(context, { host: "h3", disk })).rejects.toMatchObject(denied);
      await expect(replaceOsd.run(context, { osd: 3, disk })).rejects.toMatchObject(denied);
    };
    for (const disk of [diskOf(4), "/proc", "/"]) await expectDenial(disk);
    const forced = replaceOsd.run(context, { osd: 3, force: true });
    await expect(forced).rejects.toMatchObject({ code: "DENIED" });
  });
  expect([kelp.map.osds.size, readdirSync(diskOf(4))]).toEqual([4, []]);
});

test("osd kill is recorded even if the agent does not confirm it", async () => {
  await addHost("h3", ["osd"]);
  expect(await kelp.run("osd", "kill", "3")).toMatchObject({ exitCode: 75 });
  await expect
    .poll(() => readClusterLog(kelp.client, 10))
    .toContainEqual(expect.objectContaining({ text: expect.stringContaining("kill osd.3") }));
});

async function readServers() {
  return {
    roles: (await readJoinedHosts(kelp.client)).get("h3")?.roles,
    credentials: [...(await new CredentialStore(kelp).list())]
      .map(([name, { role }]) => [name, role])
      .sort(),
    daemons: readLayout(root)?.daemons.map(({ name }) => name),
  };
}

test("host set adds and removes servers with their credentials, and host rm revokes the rest", async () => {
  await addHost("h3", ["osd"]);
  await startAgent([3]);
  await kelp.out("host", "set", "h3", "--nbd", "--nfs");
  expect(await kelp.json("host", "set", "h3", "--nfs", "--no-gateway")).toEqual({ changes: [] });
  await kelp.out("host", "set", "h3", "--no-nbd");
  expect(await readServers()).toEqual({
    roles: ["osd", "nfs"],
    credentials: [["nfs.h3", "nfs"]],
    daemons: ["osd.3", "nfs.h3"],
  });
  expect(readdirSync(join(root, "tls"))).toEqual(["nfs.h3.pem"]);
  const { err } = await kelp.run("restart", "--rolling", "--force", "--timeout", "1s");
  expect(err).toContain("nfs.h3 was not restarted");
  await kelp.reportStats();
  await kelp.out("host", "rm", "h3");
  expect(await readServers()).toEqual({ credentials: [] });
});

test("host set changes nothing if a port or a credential's name is taken", async () => {
  await addHost("h3", ["osd"]);
  await startAgent([3]);
  const other = createServer().listen(2049, address);
  kelp.onStop(async () => other.close());
  await new CredentialStore(kelp).issue("gateway.h3", "client");
  const before = await readServers();
  for (const option of ["--nfs", "--gateway", "--nfs-listen=x", "--nfs-listen=127.0.0.1:2050"]) {
    expect(await kelp.run("host", "set", "h3", "--nbd", option)).toMatchObject({ exitCode: 3 });
  }
  await kelp.out("host", "set", "h3", "--no-gateway");
  expect(await readServers()).toEqual(before);
  await kelp.out("host", "set", "h3", "--nfs-listen", `${address}:2050`);
  expect(readLayout(root)?.ports).toEqual({ "nfs.h3": 2050 });
});

test("a disk on the host that health names lets a pool grow", async () => {
  const run = (...args: string[]) => kelp.out(...args);
  const small = { totalBytes: 8 << 20, usedBytes: 0 };
  await addHost("h3", ["osd"]);
  await startAgent([3]);
  await run("osd", "out", "2", "3");
  await run("pool", "create", "images", "8");
  await run("osd", "in", "3");
  await kelp.reportStats({ 3: small });
  await mkdir(diskOf(4));
  await followAdvice(run, "POOL_GROWTH_BLOCKED", {
    values: { DIR: diskOf(4) },
    shows: /osd.4.*h3/,
    fix: async () => {
      await kelp.bootOsd(osdId(4), undefined, "h3");
      await kelp.reportStats({ 3: small, 4: small });
    },
  });
  await expect
    .poll(() => kelp.json("pool", "get", "images", "size"), { timeout: 15_000 })
    .toEqual({ size: 3 });
});

test("a disk on the host that health names evens out two hosts", async () => {
  const run = (...args: string[]) => kelp.out(...args);
  await addHost("h3", ["osd"]);
  await startAgent([3]);
  await run("osd", "out", "1", "2", "3");
  for (const id of [4, 5]) {
    await kelp.allocateOsd(id);
    await kelp.bootOsd(osdId(id), undefined, "h0");
  }
  await run("pool", "create", "images", "8");
  await run("osd", "in", "3");
  await kelp.reportStats();
  await mkdir(diskOf(6));
  await followAdvice(run, "POOL_UNEVEN_HOSTS", {
    values: { DIR: diskOf(6) },
    shows: /osd.6.*h3/,
    fix: async () => {
      await kelp.bootOsd(osdId(6), undefined, "h3");
      await kelp.reportStats();
    },
  });
});

test("disk replace restores an OSD that its agent no longer knows", async () => {
  await addHost("h3", ["osd"]);
  await startAgent([]);
  await mkdir(diskOf(3));
  await kelp.out("osd", "down", "3");
  await kelp.out("disk", "replace", "3", "--disk", diskOf(3), "--force");
  expect(readLayout(root)?.daemons).toMatchObject([{ name: "osd.3", disk: diskOf(3) }]);
});

test("O14: disk replace does not advise swapping a metadata disk that other OSDs use", async () => {
  await addHost("h3", ["osd"]);
  await startAgent([3]);
  const ssd = join(root, "ssd");
  for (const directory of [diskOf(4), ssd]) await mkdir(directory);
  await kelp.out("disk", "add", `h3:${diskOf(4)}`, "--metadata-disk", ssd);
  await recordOsd(diskOf(4), await claimDirectory(diskOf(4), CLUSTER_ID), osdId(4));
  await kelp.bootOsd(osdId(4), undefined, "h3");
  await kelp.out("osd", "down", "4");
  // The OSD has never run, so the metadata disk lacks its files, as a new one does.
  const { text } = await kelp.json("disk", "replace", "4");
  expect([text.includes(diskOf(4)), text.includes(ssd)]).toEqual([true, false]);
});

describe("disk replace", () => {
  /** Temporary directories are not mount points. */
  const forcing = (...args: string[]) =>
    kelp.out(...args, ...(args[1] === "replace" ? ["--force"] : []));
  const replace = (...args: string[]) => kelp.run("disk", "replace", "3", ...args);
  const uuidInMap = () => kelp.map.osds.get(osdId(3))?.uuid;
  const isStopped = () => readLayout(root)?.daemons[0]?.isStopped === true;
  let isReporting = true;

  async function swapDisk(): Promise<void> {
    await rename(diskOf(3), join(root, "old"));
    await mkdir(diskOf(3));
  }

  function reportState(state: "failed" | "unmounted" | "failing"): void {
    const { list } = DiskMonitor.prototype;
    const spy = vi.spyOn(DiskMonitor.prototype, "list");
    spy.mockImplementation(function (this: DiskMonitor) {
      const isOld = (osd: number) => osd === 3 && uuidInMap() === uuidOf(3);
      return list.call(this).map((disk) => (isOld(disk.osd) ? { ...disk, state } : disk));
    });
    onTestFinished(() => spy.mockRestore());
  }

  beforeEach(async () => {
    await addHost("h3", ["osd"]);
    await startAgent([3]);
    await kelp.out("pool", "create", "images", "8", "--size", "4");
    await kelp.reportStats();
    const { client, keyring } = kelp;
    const context = { client, keyring, coordinator: "", log: SILENT_LOG, fail: () => {} };
    const jobs = createJobRunner(
      { ...realClock, after: (_, callback) => realClock.after(100, callback) },
      { publish: createAlertPublisher(context, "controller.a") },
    );
    const checks = new DiskChecks({
      machine: REAL_MACHINE,
      jobs,
      ...context,
      name: peerName("controller.a"),
      map: () => kelp.map,
    });
    isReporting = true;
    const timer = setInterval(() => {
      // The controller rejects a report if the map has changed in the meantime.
      if (isReporting) kelp.reportStats().catch(() => {});
    }, 100);
    return () => {
      clearInterval(timer);
      jobs.stop();
      checks.stop();
    };
  });

  test("guides through the swap of a failed disk, and does not blame the host", async () => {
    reportState("failed");
    await rm(diskOf(3), { recursive: true });
    await symlink(diskOf(3), diskOf(3));
    await kelp.out("osd", "down", "3");
    expect((await waitForCheck(forcing, "DISK_FAILED")).summary).toContain(`h3: ${diskOf(3)}`);
    expect(await kelp.out("health", "--json")).not.toContain("OSD_HOST_DOWN");
    expect((await kelp.json("host", "ls")).at(-1)).toMatchObject({ name: "h3", state: "degraded" });
    const fix = () => swapDisk().then(() => replace("--force"));
    await followAdvice(forcing, "DISK_FAILED", { shows: diskOf(3), fix });
    expect((await readIdentity(diskOf(3)))?.uuid).toBe(uuidInMap());
  });

  test("O14: refuses a bare mount point, and resumes after an interruption", async () => {
    reportState("unmounted");
    await swapDisk();
    await kelp.out("osd", "down", "3");
    expect(await replace("--yes")).toMatchObject({ exitCode: 3 });
    expect([uuidInMap(), readdirSync(diskOf(3)), isStopped()]).toEqual([uuidOf(3), [], false]);
    // The map has changed, but the agent never heard of it.
    vi.spyOn(CredentialStore.prototype, "issue").mockRejectedValueOnce(new Error("interrupted"));
    onTestFinished(() => vi.mocked(CredentialStore.prototype.issue).mockRestore());
    await replace("--force");
    const abandoned = uuidInMap();
    await followAdvice(forcing, "DISK_UNMOUNTED");
    const installed = (await readIdentity(diskOf(3)))?.uuid;
    expect(new Set([uuidOf(3), abandoned, installed]).size).toBe(3);
    expect(await replace()).toMatchObject({ exitCode: 0 });
    expect([uuidInMap(), isStopped()]).toEqual([installed, false]);
    await rename(diskOf(3), join(root, "new"));
    await rename(join(root, "old"), diskOf(3));
    expect(await replace("--force")).toMatchObject({ exitCode: 3 });
    expect((await kelp.json("disk", "ls"))[3]).toMatchObject({ state: "unmounted" });
  });

  test("O14: stops a working disk only if confirmed, and if I/O continues", async () => {
    expect([(await replace()).exitCode, isStopped()]).toEqual([3, false]);
    await kelp.out("pool", "set", "images", "min_size", "4");
    await kelp.reportStats();
    expect([(await replace("--yes")).exitCode, isStopped()]).toEqual([3, false]);
    await kelp.out("pool", "set", "images", "min_size", "2");
    await kelp.reportStats();
    const name = `h3:${diskOf(3)}`;
    expect(await kelp.json("disk", "replace", name, "--yes")).toMatchObject({
      step: "swap",
      text: expect.stringContaining(name),
    });
    expect([uuidInMap(), isStopped()]).toEqual([uuidOf(3), true]);
  });

  test("O14: keeps a failing disk until its successor has the data", async () => {
    reportState("failing");
    await mkdir(diskOf(4));
    const replacing = followAdvice(forcing, "DISK_FAILING", { values: { DIR: diskOf(4) } });
    await expect.poll(() => readLayout(root)?.daemons.length).toBe(2);
    isReporting = false;
    const execute = vi.spyOn(OperationContext.prototype, "execute");
    onTestFinished(() => execute.mockRestore());
    await kelp.bootOsd(osdId(4), undefined, "h3");
    await kelp.reportStats();
    const listAfterHandOver = () => {
      const types = execute.mock.calls.map(([{ type }]) => type);
      return types.slice(types.indexOf("osdHandOver") + 1);
    };
    await expect.poll(() => listAfterHandOver().length).toBeGreaterThan(3);
    expect(new Set(listAfterHandOver())).toEqual(new Set(["osdSafeToDestroy"]));
    isReporting = true;
    await replacing;
    expect(readLayout(root)?.daemons.map(({ name }) => name)).toEqual(["osd.4"]);
    expect([uuidInMap(), readdirSync(diskOf(3))]).toEqual([undefined, ["osd.json", "store"]]);
  });

  test("refuses a disk that is too small, and previews one that is not", async () => {
    const check = vi.spyOn(replacement, "checkReplacement");
    onTestFinished(() => check.mockRestore());
    await mkdir(diskOf(4));
    for (const osd of [0, 1, 2, 3]) await kelp.out("osd", "set", `${osd}`, "--weight", "0.0002");
    await kelp.out("osd", "down", "3");
    await expect.poll(() => replace("--dry-run")).toMatchObject({ exitCode: 0 });
    check.mockResolvedValue({ type: "newDisk", bytes: 8 << 20 });
    for (const option of ["--dry-run", "--yes"])
      expect(await replace("--disk", diskOf(4), option)).toMatchObject({ exitCode: 3 });
    check.mockResolvedValue({ type: "newDisk", bytes: 16 << 20 });
    expect(await kelp.json("disk", "replace", "3", "--disk", diskOf(4), "--dry-run")).toMatchObject(
      {
        bytes: 8 << 20,
        fullest: { osd: 3, utilization: 0.5 },
      },
    );
    expect([uuidInMap(), isStopped()]).toEqual([uuidOf(3), false]);
    check.mockResolvedValue({ type: "newDisk", bytes: 8 << 20 });
    expect(await replace("--disk", diskOf(4), "--force")).toMatchObject({ exitCode: 0 });
  });

  test("O14: does nothing during another replacement's step", async () => {
    const lock = { directory: REPLACE_LOCK_PATH, id: "other" };
    const result = await tryWithLock(kelp.client, lock, () => replace("--yes"));
    expect([result?.exitCode === 0, isStopped()]).toEqual([false, false]);
    expect([(await replace("--yes")).exitCode, isStopped()]).toEqual([0, true]);
  });

  test("O14: does not count on an OSD that has outlived its disk", async () => {
    reportState("failed");
    await kelp.out("osd", "down", "0");
    expect(await kelp.run("disk", "replace", "0", "--yes")).toMatchObject({ exitCode: 3 });
    await kelp.out("osd", "down", "3");
    await expect
      .poll(() => kelp.run("disk", "replace", "0", "--yes"))
      .toMatchObject({ exitCode: 0 });
  });

  test("O14: does not count on a running OSD whose agent is silent", async () => {
    await addHost("h0", ["osd"], [], `${address}0`);
    expect(await replace("--yes")).toMatchObject({
      exitCode: 3,
      err: expect.stringContaining("h0"),
    });
    expect(isStopped()).toBe(false);
    await kelp.out("osd", "down", "0");
    await expect.poll(() => replace("--yes")).toMatchObject({ exitCode: 0 });
  });

  test("S2: ignores what an agent reports about another host's disk", async () => {
    const { list } = DiskMonitor.prototype;
    const spy = vi.spyOn(DiskMonitor.prototype, "list");
    onTestFinished(() => spy.mockRestore());
    spy.mockImplementation(function (this: DiskMonitor) {
      const failed = list.call(this).map((disk) => ({ ...disk, state: "failed" as const }));
      return failed.flatMap((disk) => [{ ...disk, osd: osdId(0), uuid: uuidOf(0) }, disk]);
    });
    expect(await waitForCheck(forcing, "DISK_FAILED")).toMatchObject({ count: 1 });
  });
});

test("N8: the file for port 443 changes only once the gateway is about to restart", async () => {
  await addHost("h3", ["osd"]);
  const path = httpsPortPath(root);
  await writeFile(path, "");
  const existed: boolean[] = [];
  const withdraw = vi.spyOn(AddressCandidate.prototype, "withdrawDuring");
  onTestFinished(() => withdraw.mockRestore());
  withdraw.mockImplementation((work) => {
    existed.push(existsSync(path));
    return work();
  });
  const agent = await startAgent([]);
  vi.spyOn(agent, "listen").mockResolvedValue();
  await agent.start();
  await expect
    .poll(() => [existed, existsSync(path)], { timeout: 10_000 })
    .toEqual([[true], false]);
});

test("the controller reports the failing job of an agent without the cluster key", async () => {
  const { client, keyring } = kelp;
  await addHost("h3", ["osd"]);
  // A real credential would need TLS, which this coordinator lacks.
  const keyless = new Proxy(keyring, {
    get(target, name) {
      const value = name === "hasClusterKey" ? false : Reflect.get(target, name);
      return typeof value === "function" ? value.bind(target) : value;
    },
  });
  const { start } = JobRunner.prototype;
  const hurry = vi.spyOn(JobRunner.prototype, "start");
  onTestFinished(() => hurry.mockRestore());
  hurry.mockImplementation(function (this: JobRunner, job) {
    return start.call(this, { ...job, intervalMs: 100, graceMs: 0 });
  });
  // The credential file of osd.3 is missing.
  const agent = await startAgent([3], keyless);
  vi.spyOn(agent, "listen").mockResolvedValue();
  await agent.start();
  const context = { client, keyring, coordinator: "", log: SILENT_LOG, fail: () => {} };
  const jobs = createJobRunner(realClock);
  const checks = new DiskChecks({
    machine: REAL_MACHINE,
    ...context,
    jobs,
    name: peerName("controller.a"),
    map: () => undefined,
  });
  try {
    const details = expect.arrayContaining([expect.stringMatching(/agent\.h3.*osd\.3/)]);
    await expect
      .poll(() => jobs.alerts, { timeout: 30_000 })
      .toMatchObject([{ code: "JOB_FAILED", details }]);
  } finally {
    jobs.stop();
    checks.stop();
  }
});
