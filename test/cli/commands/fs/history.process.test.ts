/** File system history on daemons that have only their own credentials. The tests run in order. */
import { setTimeout as delay } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";
import { NfsClient } from "../../../fs/nfs/nfs-client.ts";
import { useLocalCluster } from "../../../harness/cluster/local-cluster.ts";
import { expectRejection } from "../../../harness/expect-rejection.ts";
import { runInProcess } from "../../kelp-command.ts";

const cluster = useLocalCluster("--monitors", "1", "--osds", "1", "--no-nbd", "--tls");
const kelp = (line: string) => runInProcess([...line.split(" "), "--dir", cluster.info.dir]);
const POLL = { timeout: 120_000, interval: 500 };
let time = "";

async function json(line: string) {
  const outcome = await kelp(`${line} --json`);
  expect(outcome.exitCode, JSON.stringify(outcome)).toBe(0);
  return JSON.parse(outcome.out);
}

async function mount(name = "home") {
  const client = await NfsClient.mount(cluster.info.nfs ?? "", `/${name}`, { reconnectMs: 50 });
  onTestFinished(() => client.close());
  const list = async (directory: string) => {
    const entries = await client.list(await client.lookup(client.root, directory));
    return entries.map((each) => each.name).filter((each) => each !== "." && each !== "..");
  };
  const read = async (file = "file") =>
    Buffer.from(await client.read(await client.lookup(client.root, file), 0, 9)).toString();
  return { client, list, read };
}

const listObjects = async () => (await kelp("object ls filesystems")).out;

test("scheduled snapshots skip an unchanged file system, and cannot be named in commands", async () => {
  for (const name of ["brief", "home"]) {
    await json(`fs create ${name}`);
    const { client } = await mount(name);
    await client.write(await client.create(client.root, "file"), 0, Buffer.from("old"));
  }
  await json("fs set brief --history 30s");
  await json("fs rm brief --yes");
  await json("fs set home --history 30m");
  const { list } = await mount();
  await expect.poll(() => list(".snapshot-by-time"), POLL).toHaveLength(1);
  await delay(7_000);
  time = new Date().toISOString();
  const names = await list(".snapshot");
  expect(names).toHaveLength(1);
  expect(await json("fs ls home")).toEqual([]);
  for (const line of [`fs rm home@${names[0]} --yes`, "fs snapshot home@_auto-1"])
    expect(await kelp(line)).toMatchObject({ exitCode: 2 });
});

test("a restore outlasts a crash of the server, and can be undone", async () => {
  const { client, read, list } = await mount();
  await client.rename(client.root, "file", client.root, "moved");
  await expect.poll(() => list(".snapshot"), POLL).toHaveLength(2);
  expect((await kelp("history fs:home/file --json")).out.match(/fromMs/g)).toHaveLength(2);
  expect(await kelp("restore fs:home --at 2020-01-01T00:00:00Z")).toMatchObject({ exitCode: 3 });
  process.kill(await cluster.pidOf("nfs.1"), "SIGKILL");
  const { undoMs } = await json(`restore fs:home/file --at ${time}`);
  expect(await read()).toBe("old");
  await json(`restore fs:home/file --at ${new Date(undoMs).toISOString()} --delete`);
  expect(await list(".")).toEqual(["moved"]);
});

test("a removed file system returns under its name, or under another if that is taken", async () => {
  const { client } = await mount();
  await client.create(client.root, "last");
  await json("fs rm home --yes");
  const removal = new Date().toISOString();
  expect(await json("fs ls")).toEqual([]);
  await json("fs create home");
  expect(await (await mount()).list(".snapshot")).toEqual([]);
  await expectRejection(client.getAttributes(client.root), "STALE");
  expect(await kelp(`restore fs:home --at ${time}`)).toMatchObject({ exitCode: 3 });
  for (const flag of [" --dry-run", ""])
    expect((await json(`restore fs:home --at ${removal} --to fs:copy${flag}`)).restored).toBe(3);
  await json("fs rm home --yes");
  await json(`restore fs:home --at ${time}`);
  expect(await json("fs ls")).toMatchObject([{ clients: [] }, { clients: [] }]);
  await json("fs set home --clients 127.0.0.1");
  expect(await (await mount()).read()).toBe("old");
  await expectRejection(client.getAttributes(client.root), "BADHANDLE");
});

test("a removed file system returns even if no server can take its snapshot", async () => {
  await json("fs set home --group nowhere");
  await json("fs rm home --yes");
  const outcome = await kelp(`restore fs:home --at ${new Date().toISOString()}`);
  expect(outcome.exitCode).toBe(3);
  await json("fs set home --group default --clients 127.0.0.1");
  await expect.poll(async () => (await mount()).read(), POLL).toBe("old");
});

test("turning history off, a purge and expiry free everything", { timeout: 240_000 }, async () => {
  const { list } = await mount();
  await json("fs set home --history off --yes");
  await expect.poll(() => list(".snapshot"), POLL).toEqual([]);
  for (const name of ["home", "copy"]) await json(`fs rm ${name} --yes`);
  await json("history purge fs:copy --yes");
  await expect.poll(listObjects, POLL).not.toMatch(/\.(?:data|shard|journal)/);
});
