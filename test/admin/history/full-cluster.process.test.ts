/** History on a nearly full, and then a full cluster (invariants H14 and H15). The tests run in order. */
import { expect, onTestFinished, test } from "vitest";
import { openFileSystems } from "../../../admin/files/file-systems.ts";
import { IdleSpans } from "../../../admin/history/idle-spans.ts";
import { openVolumes } from "../../../admin/volumes/volumes.ts";
import { EXIT_CODE } from "../../../cli/args/errors.ts";
import { withContext } from "../../../cli/connect/controller.ts";
import { FLUSH_DELAY_MS } from "../../../fs/core/write-buffer.ts";
import { runInProcess } from "../../cli/kelp-command.ts";
import { NfsClient } from "../../fs/nfs/nfs-client.ts";
import { useLocalCluster } from "../../harness/cluster/local-cluster.ts";
import { apiClient, createUser } from "../api/api-client.ts";

const home = useLocalCluster("--monitors", "1", "--osds", "1", "--no-nbd");
const away = useLocalCluster("--monitors", "1", "--osds", "1", "--no-nbd", "--no-nfs");
const POLL = { timeout: 180_000, interval: 500 };
const LONG = { timeout: 300_000 };
const run = (line: string) => runInProcess([...line.split(" "), "--dir", home.info.dir]);
const iso = (wallMs: number) => new Date(wallMs).toISOString();
/** A time long after the last snapshots and just before a backup, and one just after that backup. */
let [staleMs, backedUpMs] = [0, 0];

async function json(line: string) {
  const outcome = await run(`${line} --json`);
  expect(outcome.exitCode, JSON.stringify(outcome)).toBe(0);
  return JSON.parse(outcome.out);
}

async function mount(name: string) {
  const client = await NfsClient.mount(home.info.nfs ?? "", `/${name}`, { reconnectMs: 50 });
  onTestFinished(() => client.close());
  const find = () => client.lookup(client.root, "file");
  return {
    client,
    write: async (text: string) => client.write(await find(), 0, Buffer.from(text)),
    read: async () => Buffer.from(await client.read(await find(), 0, 9)).toString(),
  };
}

const writeVolume = (text: string) =>
  withContext({ dir: home.info.dir }, async (context) => {
    const disk = await (await openVolumes(context)).volumes.attach({ name: "vm" });
    await disk.write(0, Buffer.alloc(512, text)).finally(() => disk.close());
  });

async function listTimes(target: string): Promise<number[]> {
  return (await json(`history ${target}`)).map(({ fromMs }: { fromMs: number }) => fromMs);
}

async function setRatios(flags: string, code: string) {
  await json(`osd set-ratios ${flags}`);
  await expect.poll(async () => (await run("health --json")).out, POLL).toContain(code);
}

test("a purge names its losses, and reports what it frees", LONG, async () => {
  for (const name of ["share", "idle", "junk"]) {
    await json(`fs create ${name}`);
    const { client, write } = await mount(name);
    await client.create(client.root, "file");
    await write("old");
    await json(`fs set ${name} --history 2h`);
  }
  const waitForSnapshots = (name: string, count: number) =>
    expect.poll(() => listTimes(`fs:${name}`), POLL).toHaveLength(count);
  for (const name of ["share", "idle", "junk"]) await waitForSnapshots(name, 1);
  expect(await json("history purge fs:junk --before now")).toMatchObject({ bytes: 0 });
  for (const count of [2, 3]) {
    await (await mount("junk")).write(`version ${count}`);
    await waitForSnapshots("junk", count);
  }
  const [first = 0, second = 0, third] = await listTimes("fs:junk");
  const purge = `history purge fs:junk --before ${iso(second)}`;
  const { err } = await run(purge);
  for (const time of [first, second - 1]) expect(err).toContain(iso(time));
  expect(await json(`${purge} --yes`)).toMatchObject({ bytes: 3 });
  expect(await listTimes("fs:junk")).toEqual([second, third]);
});

test("a restore asks before it uses a stale snapshot", LONG, async () => {
  await json("volume create vm --size 1M");
  await writeVolume("old");
  await json("volume set vm --history 2h");
  await setRatios("--nearfull 0.0001 --backfillfull 0.0002", "OSD_BACKFILLFULL");
  const { read, write } = await mount("share");
  await write("new");
  await writeVolume("new");
  for (const target of ["fs:share", "volume:vm"]) {
    const preview = () => json(`restore ${target} --at now --dry-run`);
    await expect.poll(async () => (await preview()).warnings, POLL).toHaveLength(1);
    expect((await run(`restore ${target} --at now`)).exitCode).toBe(EXIT_CODE.rejected);
    expect(await listTimes(target)).toHaveLength(1);
  }
  staleMs = Date.now();
  expect(await read()).toBe("new");
});

test("a newer backup wins, except over a snapshot of unchanged data", LONG, async () => {
  const { endpoint, accessKey, secretKey } = away.info.s3;
  await json(`remote create vault ${endpoint} --access-key ${accessKey} --secret-key=${secretKey}`);
  await json("backup enable vault/backups --no-lock --yes");
  await expect.poll(async () => (await run("backup run")).exitCode, POLL).toBe(0);
  // The remote dates objects in whole seconds.
  backedUpMs = Date.now() + 1_100;
  const [idleMs = 0] = await listTimes("fs:idle");
  await withContext({ dir: home.info.dir }, async (context) => {
    const { id } = await (await openFileSystems(context)).fileSystems.require("idle");
    const spans = new IdleSpans(context.session.client, "fs");
    await expect.poll(() => spans.readEnd(id, idleMs), POLL).toBeGreaterThan(backedUpMs);
    // The span ends before any write that the server may still have been buffering.
    expect(await spans.readEnd(id, idleMs)).toBeLessThan(Date.now() - FLUSH_DELAY_MS);
  });
  const [share, idle] = [await mount("share"), await mount("idle")];
  for (const each of [share, idle]) await each.write("bad");
  const restore = (target: string) => json(`restore ${target} --at ${iso(backedUpMs)} --yes`);
  expect(await restore("fs:idle")).toMatchObject({ usedMs: idleMs, warnings: [] });
  for (const target of ["fs:share", "volume:vm"])
    expect((await restore(target)).usedMs).toBeGreaterThan(staleMs);
  expect([await share.read(), await idle.read()]).toEqual(["new", "old"]);
});

test("the admin API needs a confirmation, and reads no backup", async () => {
  await createUser(home, "root", "--admin");
  const api = apiClient(home.info.dashboard, "root");
  const restore = async (confirm: boolean) => {
    const input = { target: "fs:share", atMs: backedUpMs, confirm };
    let job = JSON.parse((await api.post("/v1/restores", JSON.stringify(input))).text);
    while (job.id && !job.report) job = JSON.parse((await api.get(`/v1/restores/${job.id}`)).text);
    return job;
  };
  const { read } = await mount("share");
  expect(await restore(false)).toMatchObject({ code: "UNCONFIRMED" });
  expect(await read()).toBe("new");
  expect((await restore(true)).report.warnings).toHaveLength(1);
  expect(await read()).toBe("old");
});

test("a hanging remote does not block a restore from history", async () => {
  const pid = await away.pidOf("gateway.1");
  process.kill(pid, "SIGSTOP");
  onTestFinished(() => void process.kill(pid, "SIGCONT"));
  const report = await json(`restore volume:vm --at ${iso(backedUpMs)} --yes`);
  expect(report).toMatchObject({ restored: 1, usedMs: (await listTimes("volume:vm"))[0] });
});

test("deleting files on a full cluster frees their space", LONG, async () => {
  await setRatios("--full 0.0003", "OSD_FULL");
  const { client } = await mount("junk");
  await client.remove(client.root, "file");
  await json("fs set junk --history 30s --yes");
  const id = await withContext({ dir: home.info.dir }, async (context) => {
    return (await (await openFileSystems(context)).fileSystems.require("junk")).id;
  });
  const listObjects = async () => (await run("object ls filesystems")).out;
  expect(await listObjects()).toContain(`${id}.data`);
  await expect.poll(listObjects, POLL).not.toContain(`${id}.data`);
});
