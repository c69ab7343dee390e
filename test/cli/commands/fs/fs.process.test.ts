/** `kelp fs` and the admin API's routes, against a cluster from `kelp up`. The tests run in order. */
import { expect, onTestFinished, test } from "vitest";
import { openFileSystems } from "../../../../admin/files/file-systems.ts";
import { withContext } from "../../../../cli/connect/controller.ts";
import { apiClient, createUser } from "../../../admin/api/api-client.ts";
import { NfsClient } from "../../../fs/nfs/nfs-client.ts";
import { Nfs4Client } from "../../../fs/nfs4/nfs4-client.ts";
import { useLocalCluster } from "../../../harness/cluster/local-cluster.ts";
import { followAdvice } from "../../../harness/health-advice.ts";
import { runInProcess } from "../../kelp-command.ts";

const cluster = useLocalCluster("--monitors", "1", "--osds", "1", "--no-nbd");
const kelp = (line: string) => runInProcess([...line.split(" "), "--dir", cluster.info.dir]);

async function json(line: string) {
  const { out, err } = await kelp(`${line} --json`);
  return JSON.parse(out || err);
}

async function mount(path: string): Promise<NfsClient> {
  const client = await NfsClient.mount(cluster.info.nfs ?? "", path);
  onTestFinished(() => client.close());
  return client;
}

test("a rejected command creates no pool", async () => {
  for (const [line, exitCode, message] of [
    ["create a/b", 2, "invalid file system name"],
    ["create a --clients example.com", 2, "invalid client address"],
    ["create a --mode 999", 2, "octal mode"],
    ["create a --owner 9999999999:0", 2, "invalid user ID"],
    ["create a --pool absent", 3, "pool absent does not exist"],
    ["set a", 2, "nothing to change"],
    ["clients a", 3, "does not exist"],
    ["evict 10.0.0.1 --yes", 2, "invalid client ID"],
    ["evict 0123456789abcdef --yes", 3, "does not exist"],
    ["mount-command a --server $(id)", 2, "HOST:PORT"],
  ] as const)
    expect(await kelp(`fs ${line}`)).toMatchObject({
      exitCode,
      err: expect.stringContaining(message),
    });
  for (const [line, exitCode] of [
    ["fs:a", 3],
    ["a", 2],
    ["fs:a --repair --yes", 2],
  ] as const)
    expect(await kelp(`check ${line}`), line).toMatchObject({ exitCode });
  expect((await kelp("pool ls")).out).not.toContain("filesystems");
});

test("a new file system is writable at once", async () => {
  expect(await json("fs create home")).not.toHaveProperty("secret");
  const client = await mount("/home");
  expect(await client.getAttributes(client.root)).toMatchObject({ mode: 0o1777 });
  await client.write(await client.create(client.root, "notes"), 0, new Uint8Array(5));
  const servers = [{ address: cluster.info.nfs, isActive: true }];
  expect(await json("fs ls")).toMatchObject([
    {
      state: "active",
      usage: { bytes: 5, files: 2 },
      servers,
      squashesRoot: true,
      requiresPrivilegedPort: true,
    },
  ]);
  expect(await kelp("check fs:home")).toMatchObject({
    exitCode: 0,
    out: expect.stringContaining("No damage"),
  });
});

test("lists the holder of a lock, and evicts it", async () => {
  await kelp("fs create locks");
  const connect = async (ownerId: string) => {
    const client = await Nfs4Client.mount(cluster.info.nfs ?? "", "/locks", { ownerId });
    onTestFinished(() => client.close());
    return client;
  };
  const [holder, waiter] = [await connect("web\x1b[2J"), await connect("waiter")];
  const name = Buffer.from("é\n\u202e.db").toString("latin1");
  const file = await holder.create(await holder.mkdir(holder.root, "data"), name);
  const locked = await holder.lock(file, { offset: 2n ** 60n, length: 2n });
  const wanted = await waiter.open(file.handle);
  const [listed, other] = (await json("fs clients")).clients;
  expect(listed).toMatchObject({
    name: "web?[2J",
    address: "127.0.0.1",
    status: "active",
    fileSystems: ["locks"],
    openCount: 1,
  });
  expect((await kelp("fs clients locks")).out).toContain(
    `${listed.id}  write  ${2n ** 60n}-${2n ** 60n + 1n}  locks:/data/é??.db\n`,
  );
  await kelp("fs create idle");
  expect(await json("fs clients idle")).toEqual({ clients: [], total: 0, problems: [] });

  await createUser(cluster, "support", "--role", "read-only");
  const support = apiClient(cluster.info.dashboard, "support");
  const [seen] = JSON.parse((await support.get("/v1/nfs-clients")).text).clients;
  expect(seen.locks).toEqual([{ ...listed.locks[0], path: undefined }]);
  expect((await support.send("DELETE", `/v1/nfs-clients/${listed.id}`, "")).status).toBe(403);
  expect(await kelp(`fs evict ${listed.id}`)).toMatchObject({ exitCode: 3 });
  await expect(waiter.lock(wanted)).rejects.toMatchObject({ code: "DENIED" });

  expect(await json(`fs evict ${listed.id} --yes`)).toMatchObject({ lockCount: 1 });
  await waiter.lock(wanted);
  await expect(holder.write(locked, 0, new Uint8Array(1))).rejects.toMatchObject({
    code: "BADSESSION",
  });
  expect((await json("fs clients")).clients).toMatchObject([{ id: other.id, lockCount: 1 }]);
});

test("set changes only the given settings", async () => {
  await kelp("fs set home --read-only --no-root-squash --no-privileged-port --no-trust-loopback");
  const settings = {
    isReadOnly: true,
    squashesRoot: false,
    requiresPrivilegedPort: false,
    trustsLoopback: false,
    maxBytes: 1 << 30,
  };
  expect(await json("fs set home --quota 1G")).toMatchObject(settings);
  expect(await json("fs set home --no-read-only --clients none")).toMatchObject({
    ...settings,
    isReadOnly: false,
  });
  await expect(mount("/home")).rejects.toThrow("ACCES");
});

test("mount-command names the server's port, and quotes for the shell", async () => {
  const { host, port } = await json("fs mount-command home");
  expect(`${host}:${port}`).toBe(cluster.info.nfs);
  expect((await kelp("fs mount-command home --os linux --server h")).out).toBe(
    "sudo mount -t nfs -o nosuid,nodev h:/home ./home\n",
  );
  expect((await kelp("fs mount-command home --os linux --server h:12049")).out).toBe(
    "sudo mount -t nfs -o port=12049,nosuid,nodev h:/home ./home\n",
  );
  expect((await kelp("fs mount-command home /a;b --os macos --server [::1]")).out).toContain(
    "locallocks,port=2049,mountport=2049,nosuid,nodev '[::1]:/home' '/a;b'",
  );
});

test("check reports lost data, and rm still removes the file system", async () => {
  const { id } = await json("fs info home");
  const listObjects = async () => (await kelp("object ls filesystems")).out;
  await kelp(`object rm filesystems ${/\w{16}\.data\.\d+/.exec(await listObjects())?.[0]}`);
  expect(await kelp("check fs:home")).toMatchObject({
    exitCode: 1,
    out: expect.stringContaining("/notes"),
  });
  expect(await kelp("fs rm home")).toMatchObject({ exitCode: 3 });
  expect(await json("fs rm home --yes")).toEqual({ name: "home", removed: true });
  expect(await listObjects()).not.toContain(id);
});

test("a file system that has lost its journal is listed as failed", async () => {
  const { id } = await json("fs create lost");
  const client = await mount("/lost");
  await client.create(client.root, "file");
  await kelp("fs set lost --group other");
  await withContext({ dir: cluster.info.dir }, async (context) => {
    const { fileSystems } = await openFileSystems(context);
    await expect.poll(async () => (await fileSystems.require("lost")).holder).toBeUndefined();
  });
  await kelp(`object rm filesystems ${id}.journal`);
  await kelp("fs set lost --group default");
  await expect.poll(() => json("fs info lost")).toMatchObject({ state: "failed" });
  expect((await kelp("check fs:lost --json")).out).toContain("the journal is missing");
  await followAdvice(cluster.kelp, "FS_FAILED", {
    shows: /lost .*failed/,
    fix: async () => expect(await json("fs rm lost --yes")).toMatchObject({ removed: true }),
  });
});

test("the admin API manages a file system that has no server", async () => {
  await createUser(cluster, "root", "--admin");
  const request = async (method: string, path: string, body?: object) => {
    const client = apiClient(cluster.info.dashboard, "root");
    const { status, text } = await client.send(
      method,
      `/v1/file-systems${path}`,
      JSON.stringify(body) ?? "",
    );
    return { status, ...JSON.parse(text) };
  };
  const body = { name: "spare", group: "other" };
  expect(await request("POST", "", body)).toMatchObject({ status: 201, state: "offline" });
  expect(await request("POST", "", body)).toMatchObject({ status: 409, code: "EXISTS" });
  expect(await request("PATCH", "/spare", { readOnly: true })).toMatchObject({ status: 400 });
  expect(await request("GET", "/spare")).toEqual({ status: 200, ...(await json("fs info spare")) });
  expect(await kelp("fs mount-command spare")).toMatchObject({
    exitCode: 3,
    err: expect.stringMatching(/group other.*--server/s),
  });
  expect(await kelp("fs clients spare")).toMatchObject({ exitCode: 75, out: "" });
  expect(await request("DELETE", "/spare")).toMatchObject({ status: 202, state: "removing" });
  await expect.poll(() => request("GET", "/spare")).toMatchObject({ status: 404 });
});

test("lists more file systems than fit in a page", async () => {
  const api = apiClient(cluster.info.dashboard, "root");
  const names = Array.from({ length: 65 }, (_, at) => `pvc-${100 + at}`);
  for (const name of names) await api.send("POST", "/v1/file-systems", JSON.stringify({ name }));
  const page = JSON.parse((await api.get("/v1/file-systems?prefix=pvc")).text);
  expect(page).toMatchObject({ fileSystems: { length: 64 }, next: "pvc-163" });
  expect(await json("fs ls")).toMatchObject(
    ["idle", "locks", ...names].map((name) => ({ name, state: "active" })),
  );
});
