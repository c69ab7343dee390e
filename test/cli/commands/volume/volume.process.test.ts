/** `kelp volume` as shell commands, against a cluster from `kelp up`. The tests run in order. */
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { EXIT_CODE } from "../../../../cli/args/errors.ts";
import { withVolumes } from "../../../../cli/commands/volume/session.ts";
import { type Daemon, spawnKelp } from "../../../harness/cluster/daemon.ts";
import { readHowTo } from "../../../harness/guides.ts";
import { KELP_SCRIPT } from "../../../harness/kelp-script.ts";
import { useTemporaryDirectory } from "../../../harness/temporary-directory.ts";
import { runInProcess } from "../../kelp-command.ts";

const START_TIMEOUT_MS = 120_000;
const CONFIRM = "--yes";

const directory = useTemporaryDirectory(beforeAll);
const { PATH } = process.env;
const env = { PATH, HOME: directory, KELP_DIR: join(directory, "cluster") };
let up: Daemon | undefined;

/** Runs a command in this process, which is much faster than starting one. */
function kelp(line: string) {
  return runInProcess([...line.split(" "), "--dir", env.KELP_DIR]);
}

async function json(line: string) {
  const { out, err } = await kelp(`${line} --json`);
  return JSON.parse(out || err);
}

beforeAll(async () => {
  up = spawnKelp(["up", "--dir", env.KELP_DIR, "--port", "0", "--monitors", "1", "--osds", "2"]);
  await up.waitForLine(/Ready/);
  await kelp("config set global pool-delete-allowed true");
}, START_TIMEOUT_MS);
afterAll(() => up?.kill("SIGINT"), START_TIMEOUT_MS);

test("a rejected command creates no pool", async () => {
  await kelp("pool create other 1 --application s3");
  expect((await kelp("pool create volumes 1 --application block")).exitCode).not.toBe(0);
  for (const [options, exitCode, message] of [
    ["--size 1000", 2, "multiple of 512"],
    ["--size 1.1G", 2, "multiple of 512"],
    ["--size 1T --object-size 4K", 2, "a larger object size"],
    ["--size 17T", 2, "up to 16 TiB"],
    ["--size 1G --object-size 3K", 2, "power of two"],
    ["--size 1G --pool absent", 3, "pool absent does not exist"],
    ["--size 1G --pool other", 2, "used by application s3"],
  ] as const) {
    const result = await kelp(`volume create a ${options}`);
    expect(result).toMatchObject({ exitCode, err: expect.stringContaining(message) });
  }
  expect(await json("volume ls")).toEqual([]);
  expect(await json("pool ls")).not.toContain("volumes");
});

test("the commands in docs/how-to/volumes.md work", async () => {
  const guide = readHowTo("volumes", "Manage volumes");
  const blocks = [...guide.matchAll(/^```sh\n([^`]*)```$/gm)].map(([, code]) => code);
  const prelude = `kelp() { "${process.execPath}" "${KELP_SCRIPT}" "$@"; }\n`;
  const args = ["-e", "-o", "pipefail", "-c", prelude + blocks.join("")];
  const { stdout } = await promisify(execFile)("bash", args, { env, cwd: directory });
  expect(stdout.split("\n").filter(({ length }) => length > 80)).toEqual([]);
  expect(await json("volume ls")).toMatchObject([
    { name: "backup", size: 64 << 20, snapshotCount: 2, state: "available" },
    { name: "data", size: 512 << 20, pool: "volumes" },
    { name: "restored", size: 32 << 20 },
    { name: "temp", pool: "scratch" },
    { name: "vm2", size: 32 << 20 },
  ]);
  expect(await json("pool info scratch application")).toEqual({ application: "block" });
  const image = readFileSync(join(directory, "disk.raw"));
  for (const name of ["restored", "vm2", "backup@v1"]) {
    const path = join(directory, "copy.raw");
    expect((await kelp(`volume export ${name} ${path}`)).err).toContain("already exists");
    await kelp(`volume export ${name} ${path} --force`);
    expect(readFileSync(path).equals(image), name).toBe(true);
  }
  expect(await json("df volume:vm2")).toMatchObject([{ totalBytes: 3 << 20 }]);
});

test("destructive commands give the reason for a refusal, or ask for confirmation", async () => {
  await kelp("volume clone backup@v1 child");
  await kelp("volume grant backup host1 --read-only");
  const before = await json("volume info backup");
  expect(before).toMatchObject({
    snapshots: [{ name: "v1", clones: ["child"] }, { clones: [] }],
    grants: [{ client: "host1", access: "read" }],
  });
  for (const [line, message] of [
    ["rm backup", CONFIRM],
    ["rm backup@v1", CONFIRM],
    ["rm backup@v2", CONFIRM],
    [`rm backup@v3 ${CONFIRM}`, "does not exist"],
    ["rm child", CONFIRM],
    ["rollback backup@v1", CONFIRM],
    ["set backup --size 1M", CONFIRM],
    ["revoke backup host2", "has no grant"],
  ] as const) {
    const result = await kelp(`volume ${line}`);
    expect(result).toMatchObject({ exitCode: 3, err: expect.stringContaining(message) });
  }
  expect(await json("volume info backup")).toEqual(before);
  expect((await kelp("volume ls --names")).out).toMatch(/^backup\nbackup@v1\nbackup@v2\nchild\n/);
});

test("a removed volume appears only in df, until its clone is removed", async () => {
  await kelp("volume clone vm2 first");
  await kelp("volume flatten first");
  expect(await json("volume clone first second --size 1G")).toMatchObject({ size: 2 ** 30 });
  await kelp(`volume rm first ${CONFIRM}`);
  expect((await kelp("volume ls --names")).out).not.toContain("first");
  expect((await kelp("volume info second")).out).toContain("first (removed)");
  const removed = { name: "first", isRemoved: true, totalBytes: 3 << 20 };
  expect(await json("df --volumes")).toContainEqual(expect.objectContaining(removed));
  await kelp(`volume rm second ${CONFIRM}`);
  expect((await kelp("df --volumes")).out).not.toContain("first");
});

test("Ctrl-C stops an import that waits for input, and releases the volume", async () => {
  const child = spawn(process.execPath, [KELP_SCRIPT, "volume", "import", "-", "piped"], { env });
  onTestFinished(() => void child.kill("SIGKILL"));
  const [exited, stderr] = [once(child, "exit"), text(child.stderr)];
  child.stdin.on("error", () => {}).write(Buffer.alloc(2 << 20, 1));
  const info = () => json("volume info piped").catch(() => undefined);
  await expect.poll(info, { timeout: 60_000, interval: 300 }).toHaveProperty("lockHolder");
  child.kill("SIGINT");
  expect(await exited).toEqual([130, null]);
  expect(await stderr).toContain("Volume piped is incomplete. Remove it");
  expect(await info()).toMatchObject({ state: "importing", attachments: [] });
  expect(await info()).not.toHaveProperty("lockHolder");
  expect(await json(`volume rm piped ${CONFIRM}`)).toEqual({ name: "piped", removed: true });
});

test("an export to standard output fails if its last write is cut short", async () => {
  await kelp("volume create small --size 64K");
  const script = 'ulimit -f 32; exec "$@" volume export small - > short.raw';
  const args = ["-c", script, "bash", process.execPath, KELP_SCRIPT];
  await expect(promisify(execFile)("bash", args, { env, cwd: directory })).rejects.toMatchObject({
    code: 1,
    stderr: expect.stringContaining("standard output: EFBIG"),
  });
  expect(await json("volume info small")).toMatchObject({ attachments: [] });
});

test("Ctrl-C stops an export to a stalled pipe", async () => {
  const child = spawn(process.execPath, [KELP_SCRIPT, "volume", "export", "vm2", "-"], { env });
  onTestFinished(() => void child.kill("SIGKILL"));
  await once(child.stdout, "readable");
  child.kill("SIGINT");
  expect(await once(child, "exit")).toEqual([130, null]);
  expect(await json("volume info vm2")).toMatchObject({ attachments: [] });
});

test("rm refuses an unknown snapshot while garbage collection is pending", async () => {
  await withVolumes({ dir: env.KELP_DIR }, ({ volumes }) => volumes.resize("data", 1 << 20));
  expect(await json("volume info data")).toHaveProperty("pendingWork");
  expect(await kelp(`volume rm data@typo ${CONFIRM}`)).toMatchObject({ exitCode: 3 });
});

test("a volume whose pool was deleted is unreadable, but can be measured and removed", async () => {
  await withVolumes({ dir: env.KELP_DIR }, async ({ volumes }) => {
    const disk = await volumes.attach({ name: "temp" });
    await disk.write(0, Uint8Array.of(1)).finally(() => disk.close());
  });
  await expect
    .poll(() => kelp(`pool rm scratch scratch ${CONFIRM} --force`))
    .toMatchObject({ exitCode: 0 });
  expect((await kelp(`volume export temp ${directory}/temp.raw`)).err).toContain("was deleted");
  expect(await json("volume info temp")).not.toHaveProperty("lockHolder");
  expect(await json("df volume:temp")).toMatchObject([{ totalBytes: 0 }]);
  expect(await json(`volume rm temp ${CONFIRM}`)).toEqual({ name: "temp", removed: true });
});

test("a pool stays while a clone in another pool reads its hidden parent", async () => {
  for (const pool of ["old", "new"]) await json(`pool create ${pool} 1 --application block`);
  await json(`volume import ${KELP_SCRIPT} template --pool old`);
  await json("volume clone template moved --pool new");
  await json(`volume rm template ${CONFIRM}`);
  const [object] = /data\.\S+/.exec((await kelp("object ls old")).out) ?? [];
  const removePool = `pool rm old ${CONFIRM} --force`;
  for (const line of [`object rm old ${object}`, removePool])
    expect(await kelp(line)).toMatchObject({ exitCode: EXIT_CODE.rejected });
  await json("volume flatten moved");
  expect(await kelp(removePool)).toMatchObject({ exitCode: 0 });
  await json(`volume export moved ${directory}/moved.raw`);
  expect(readFileSync(`${directory}/moved.raw`, "utf8")).toContain(
    readFileSync(KELP_SCRIPT, "utf8"),
  );
});

test("a missing page or catalog fails commands and raises a health check", async () => {
  const { id } = await json("volume info vm2");
  await kelp(`object rm volumes map.${id}.0`);
  expect(await kelp(`volume export vm2 ${directory}/lost.raw`)).toMatchObject({ exitCode: 1 });
  const readHealth = async () => (await kelp("health --json")).out;
  await expect.poll(readHealth).toContain("DATA_DAMAGED");
  await kelp("object rm volumes catalog");
  for (const line of ["volume create new --size 1M", "volume ls"])
    expect(await kelp(line)).toMatchObject({ exitCode: 1 });
});
