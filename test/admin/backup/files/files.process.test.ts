/** The tests run in order. The second cluster is both the remote and the place of the last restore. */

import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { TreeLoader } from "../../../../admin/backup/files/loader.ts";
import { FileHistory } from "../../../../admin/history/file-systems.ts";
import { TreeReader } from "../../../../admin/repository/tree.ts";
import { OperationError } from "../../../../cluster/base/operation-error.ts";
import { runInProcess } from "../../../cli/kelp-command.ts";
import { NfsClient } from "../../../fs/nfs/nfs-client.ts";
import { useLocalCluster } from "../../../harness/cluster/local-cluster.ts";
import { KELP_SCRIPT } from "../../../harness/kelp-script.ts";
import { useTemporaryDirectory } from "../../../harness/temporary-directory.ts";

const home = useLocalCluster("--monitors", "1", "--osds", "1", "--no-nbd");
const away = useLocalCluster("--monitors", "1", "--osds", "1", "--no-nbd");
const keyFile = join(useTemporaryDirectory(beforeAll), "key");
const kelp = (line: string, on = home) => runInProcess([...line.split(" "), "--dir", on.info.dir]);
let time = "";

async function json(line: string, on = home) {
  const outcome = await kelp(`${line} --json`, on);
  expect(outcome.exitCode, JSON.stringify(outcome)).toBe(0);
  return JSON.parse(outcome.out);
}

async function mount(name = "home", on = home) {
  const client = await NfsClient.mount(on.info.nfs ?? "", `/${name}`, { reconnectMs: 50 });
  onTestFinished(() => client.close());
  const list = async () => (await client.list(client.root)).map((each) => each.name).sort();
  const read = async () =>
    Buffer.from(await client.read(await client.lookup(client.root, "file"), 0, 9)).toString();
  return { client, list, read };
}

test("a backup leaves no snapshot", async () => {
  const { endpoint, accessKey, secretKey } = away.info.s3;
  for (const on of [home, away])
    await json(
      `remote create vault ${endpoint} --access-key ${accessKey} --secret-key=${secretKey}`,
      on,
    );
  await json("fs create home");
  await json("fs set home --history off --yes");
  const { client } = await mount();
  await client.write(await client.create(client.root, "file"), 0, Buffer.from("old"));
  await json("backup enable vault/backups --no-lock --yes");
  await expect.poll(async () => (await kelp("backup run")).exitCode, { timeout: 60_000 }).toBe(0);
  await expect
    .poll(async () => (await json("fs ls"))[0].usage, { timeout: 60_000 })
    .toEqual({ bytes: 3, files: 2 });
  // The remote dates objects in whole seconds.
  await delay(1_100);
  time = new Date().toISOString();
});

test("restores a path or everything into the live file system, despite a crash of its server", async () => {
  const { client, list, read } = await mount();
  await client.rename(client.root, "file", client.root, "moved");
  expect((await kelp(`restore fs:home/file --at ${time}`)).exitCode).not.toBe(0);
  await json("fs set home --history 7d");
  expect(await json(`restore fs:home/file --at ${time} --dry-run`)).toMatchObject({ restored: 1 });
  expect((await kelp(`restore fs:home/moved --at ${time}`)).exitCode).not.toBe(0);
  expect(await list()).toEqual(["moved"]);
  process.kill(await home.pidOf("nfs.1"), "SIGKILL");
  await json(`restore fs:home/file --at ${time}`);
  expect(await read()).toBe("old");
  const { undoMs } = await json(`restore fs:home --at ${time} --delete`);
  expect(await list()).toEqual(["file"]);
  await json(`restore fs:home --at ${new Date(undoMs).toISOString()}`);
  expect(await list()).toEqual(["file", "moved"]);
  await json(`restore fs:home --at ${time} --to fs:copy`);
  const left = (await json("fs ls")).filter(({ state }: { state: string }) => state !== "removing");
  expect(left).toMatchObject([{ name: "copy", clients: [] }, { name: "home" }]);
});

test("another cluster gets the files and settings, and a repetition keeps later changes", async () => {
  await json("backup run");
  writeFileSync(keyFile, await home.kelp("backup", "key"));
  const restore = (name: string) =>
    kelp(`backup restore fs:${name} --from vault/backups --backup-key ${keyFile}`, away);
  for (const name of ["copy", "home"]) await json(`fs create ${name}`, away);
  await (await mount("copy", away)).list();
  expect((await restore("copy")).exitCode).not.toBe(0);
  expect(await restore("home")).toMatchObject({ exitCode: 0 });
  expect((await json("fs ls", away))[1]).toMatchObject({ historyMs: 7 * 86_400_000 });
  const { client, list, read } = await mount("home", away);
  expect(await read()).toBe("old");
  await client.rename(client.root, "moved", client.root, "new");
  expect(await restore("home")).toMatchObject({ exitCode: 0 });
  expect(await list()).toEqual(["file", "new"]);
  await json("check", away);
});

test("downloads an extent only if it differs, and not in a dry run", async () => {
  const { client } = await mount();
  const data = randomBytes(300_000);
  const file = await client.create(client.root, "large");
  await client.write(file, 0, data);
  await json("backup run");
  await delay(1_100);
  time = new Date().toISOString();
  const reads = vi.spyOn(TreeReader.prototype, "readBlob");
  const countDownloads = () => reads.mock.calls.filter(([{ blob }]) => blob?.digest).length;
  const restore = `restore fs:home/large --from-backup --at ${time}`;
  expect(await json(restore)).toMatchObject({ unchanged: 1 });
  await client.write(file, 0, Buffer.from("changed"));
  expect(await json(`${restore} --dry-run`)).toMatchObject({ restored: 1, bytes: data.length });
  expect(countDownloads()).toBe(0);
  expect(await json(restore)).toMatchObject({ restored: 1 });
  expect(countDownloads()).toBe(1);
});

test("a backup removes the staging file system of a killed restore, and no other", async () => {
  const listNames = async () => {
    const all: { name: string; state: string }[] = await json("fs ls");
    const names = all.filter(({ state }) => state !== "removing").map(({ name }) => name);
    return names.filter((name) => name.startsWith("restore-"));
  };
  const waitForNames = () => expect.poll(listNames, { interval: 250 });
  const source = `--from-backup --at ${time}`;
  const kept = ["restore-0123456789abcdef-unfinished", "restore-0123456789abcdef-user"];
  vi.spyOn(TreeLoader.prototype, "load").mockRejectedValueOnce(new OperationError("IO", "crash"));
  expect((await kelp(`restore fs:home ${source} --to fs:${kept[0]}`)).exitCode).not.toBe(0);
  await json(`fs create ${kept[1]}`);
  await waitForNames().toEqual(kept);

  // The restore cannot finish while the server is stopped.
  const server = await home.pidOf("nfs.1");
  process.kill(server, "SIGSTOP");
  const args = [...`restore fs:home/large ${source} --dir`.split(" "), home.info.dir];
  const child = spawn(process.execPath, [KELP_SCRIPT, ...args], { stdio: "ignore" });
  try {
    await waitForNames().toHaveLength(3);
  } finally {
    child.kill("SIGKILL");
    process.kill(server, "SIGCONT");
  }
  const [killed] = (await listNames()).filter((name) => !kept.includes(name));

  const copy = vi.spyOn(FileHistory.prototype, "copy");
  copy.mockImplementationOnce(async function (this: FileHistory, ...parameters) {
    const backUp = () => json("backup run").then(listNames);
    await expect.poll(backUp, { interval: 2_000 }).not.toContain(killed);
    expect(await listNames()).toContain(parameters[0].record.name);
    return await this.copy(...parameters);
  });
  // The nested commands end the capture of this one's output.
  expect(await kelp(`restore fs:home/file ${source}`)).toMatchObject({ exitCode: 0 });
  await waitForNames().toEqual(kept);
});
