/** The admin API's volume routes. The tests attach volumes as a block server does. */
import { beforeAll, expect, onTestFinished, test } from "vitest";
import { openKeyring } from "../../../agent/layout/keyring.ts";
import { keyPath } from "../../../agent/layout/layout.ts";
import { BlockConnection } from "../../../block/connect/connect.ts";
import { FLATTEN_LINEAGE } from "../../../block/volume/clone.ts";
import { hiddenNameOf } from "../../../block/volume/record.ts";
import { processIo } from "../../../client/service-connection.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { openCoordinator } from "../../../cluster/coordination/identity.ts";
import { registerDaemon } from "../../../cluster/coordination/registration.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { useLocalCluster } from "../../harness/cluster/local-cluster.ts";
import { apiClient, apiKeyOf, basicHeader, createUser } from "./api-client.ts";

const MIB = 1 << 20;
const POLL = { timeout: 60_000 };
const TIMEOUT_MS = 120_000;

const cluster = useLocalCluster("--monitors", "1", "--osds", "1");

beforeAll(() => createUser(cluster, "root", "--admin"), TIMEOUT_MS);

/** `line` is a method and a path below /v1. */
async function request(line: string, body?: object) {
  const [method = "", path] = line.split(" ");
  const client = apiClient(cluster.info.dashboard, "root");
  const { status, text } = await client.send(method, `/v1${path}`, JSON.stringify(body) ?? "");
  return { status, ...JSON.parse(text) };
}

async function connect() {
  const keyring = await openKeyring(keyPath(cluster.info.dir));
  const coordinator = cluster.info.zookeeper;
  const zookeeper = openCoordinator({ ...REAL_MACHINE, coordinator, keyring });
  const shared = { log: SILENT_LOG, fail: (error: unknown) => expect.unreachable(String(error)) };
  const io = processIo({ machine: REAL_MACHINE, ...shared, keyring });
  const connection = new BlockConnection({ ...shared, zookeeper, io, label: "nbd on h1" });
  onTestFinished(() => connection.close().then(() => zookeeper.close()));
  await connection.client.ready();
  return { zookeeper, volumes: connection.volumes, fail: shared.fail };
}

test("neither reads nor invalid requests create the pool", { timeout: TIMEOUT_MS }, async () => {
  expect(await request("GET /volumes")).toEqual({ status: 200, volumes: [] });
  for (const line of ["GET /volumes/a", "GET /volumes/a/usage", "DELETE /volumes/a"])
    expect(await request(line), line).toMatchObject({ status: 404, code: "NOT_FOUND" });
  for (const body of [
    { name: "a@b", size: MIB },
    { name: "a", size: 1_000 },
    { name: "a", size: 2 ** 45 },
    { name: "a", size: "1G" },
  ])
    expect(await request("POST /volumes", body)).toMatchObject({ status: 400, code: "INVALID" });
  const { pools } = await request("GET /pools");
  expect(pools).not.toContainEqual(expect.objectContaining({ name: "volumes" }));
});

test("follows a volume from its creation to its removal", { timeout: TIMEOUT_MS }, async () => {
  const disk = { name: "disk", size: 8 * MIB };
  expect(await request("POST /volumes", disk)).toMatchObject({ status: 201, ...disk });
  expect(await request("POST /volumes", disk)).toMatchObject({ status: 409, code: "EXISTS" });
  const { zookeeper, volumes, fail } = await connect();
  const daemon = { address: "0.0.0.0:10809", nonce: 1, host: "h1", version: "", uuid: "h1" };
  const registration = registerDaemon({
    client: zookeeper,
    kind: "nbd",
    name: "h1",
    daemon: { ...daemon, publicUrl: "nbds://0.0.0.0:10809" },
    onFailure: fail,
  });
  await volumes.setGrant("disk", "vm1", "read");
  const attachment = await volumes.attach({ name: "disk" });
  await attachment.write(0, Buffer.alloc(2 * MIB, 1));
  expect((await request("POST /volumes/disk/snapshots", { name: "base" })).status).toBe(201);
  await attachment.write(0, Buffer.alloc(512, 2));
  await expect
    .poll(() => request("GET /volumes/disk"), POLL)
    .toMatchObject({
      snapshots: [{ name: "base", clones: [] }],
      attachments: [{ label: "nbd on h1" }],
      attachedBy: ["nbd on h1"],
      lockHolder: { label: "nbd on h1" },
      grants: [{ client: "vm1", access: "read" }],
      urls: expect.arrayContaining(["nbds://h1:10809/disk"]),
    });
  expect(await request("GET /volumes/disk/usage")).toMatchObject({
    totalBytes: 2 * MIB + 4_096,
    views: [{ snapshot: "base", exclusiveBytes: 4_096 }, { referencedBytes: 2 * MIB }],
  });
  const busy = (text: string) => ({ status: 409, message: expect.stringContaining(text) });
  const rollback = "POST /volumes/disk/snapshots/base/rollback";
  for (const line of ["DELETE /volumes/disk", rollback])
    expect(await request(line), line).toMatchObject(busy("attached by nbd on h1"));
  await attachment.close();
  await registration.stop();

  expect(await request("PATCH /volumes/disk", { size: MIB })).toMatchObject({ status: 400 });
  const limit = "PATCH /volumes/disk/rate-limit";
  const rateLimit = { requestsPerSecond: 100, bytesPerSecond: MIB };
  expect(await request(limit, rateLimit)).toMatchObject({ status: 200, rateLimit });
  for (const bytesPerSecond of [-1, 0.5, 2 ** 53, "1M"]) {
    const response = await request(limit, { requestsPerSecond: 1, bytesPerSecond });
    expect(response, `${bytesPerSecond}`).toMatchObject({ status: 400, code: "INVALID" });
  }
  expect(await request("GET /volumes/disk")).toMatchObject({ rateLimit });
  const shrink = { size: MIB, allowShrink: true };
  expect(await request("PATCH /volumes/disk", shrink)).toMatchObject({ status: 200, size: MIB });
  expect(await request(rollback)).toMatchObject({ status: 200, size: disk.size });
  const clone = await request("POST /volumes/disk/snapshots/base/clones", { name: "copy" });
  expect(clone).toMatchObject({ status: 201, name: "copy", parent: "disk@base" });
  expect(await request("POST /volumes/copy/flatten")).toMatchObject({
    status: 202,
    pendingWork: { task: "flatten" },
    isPaused: false,
  });
  await expect.poll(() => request("GET /volumes/copy"), POLL).not.toHaveProperty("parent");
  expect(await request("GET /volumes/copy/usage")).toMatchObject({ totalBytes: 2 * MIB });
  expect((await request("DELETE /volumes/disk/snapshots/base")).status).toBe(200);
  expect(await request("DELETE /volumes/disk")).toMatchObject({ status: 202, state: "removing" });
  await expect.poll(() => request("GET /volumes/disk"), POLL).toMatchObject({ status: 404 });

  const log = JSON.stringify(await request("GET /log"));
  for (const text of ["created volume disk", "rolled volume disk back", "flattening volume copy"])
    expect(log).toContain(text);
  expect(log.match(/removed volume disk/g)).toHaveLength(1);
});

test("PUT is idempotent, and a source can be deleted first", { timeout: TIMEOUT_MS }, async () => {
  const { volumes } = await connect();
  const repeat = async (line: string, body: object, expected: object) => {
    const racing = await Promise.all([request(line, body), request(line, body)]);
    for (const response of [...racing, await request(line, body)])
      expect(response, line).toMatchObject({ status: 200, ...expected });
  };
  await repeat("PUT /volumes/src", { size: MIB }, { size: MIB });
  const attachment = await volumes.attach({ name: "src" });
  await attachment.write(0, Buffer.from("data"));
  await repeat("PUT /volumes/src/snapshots/s", {}, { snapshotCount: 1 });
  const clone = { source: "src", size: 2 * MIB };
  await repeat("PUT /volumes/dst", clone, { origin: "src", parent: "src", size: 2 * MIB });
  await attachment.close();
  for (const [name, body, status] of [
    ["src", { size: 2 * MIB }, 409],
    ["dst", { size: 2 * MIB }, 409],
    ["dst", { source: "src@s" }, 409],
    ["new", {}, 400],
    ["new", { source: "dst", size: MIB }, 400],
    ["new", { source: "src@.2" }, 400],
    ["new", { source: "src@t" }, 404],
    ["new", { source: "none" }, 404],
  ] as const)
    expect((await request(`PUT /volumes/${name}`, body)).status, JSON.stringify(body)).toBe(status);

  expect(await request("DELETE /volumes/src")).toMatchObject({ name: "src", state: "removing" });
  for (const name of ["src", hiddenNameOf(attachment.volume)]) {
    for (const method of ["GET", "DELETE"])
      expect((await request(`${method} /volumes/${name}`)).status).toBe(404);
    expect((await request(`GET /volumes?prefix=${name}`)).volumes).toEqual([]);
  }
  await repeat("PUT /volumes/dst", clone, { origin: "src" });
  expect(await request("GET /volumes/dst")).toMatchObject({ isParentRemoved: true });
  const { removedAncestors } = await request("GET /volumes/dst/usage");
  expect(removedAncestors).toEqual([{ name: "src", totalBytes: MIB }]);
  await request("DELETE /volumes/dst");
  await expect.poll(() => volumes.catalog.find(attachment.volume), POLL).toBeUndefined();
  expect(JSON.stringify(await request("GET /log")).match(/to volume dst/g)).toHaveLength(1);
});

test("flattens a deep chain in the background", { timeout: TIMEOUT_MS }, async () => {
  await request("PUT /volumes/link0", { size: MIB });
  for (let index = 0; index < FLATTEN_LINEAGE; index++) {
    await request(`PUT /volumes/link${index}/snapshots/s`, {});
    await request(`PUT /volumes/link${index + 1}`, { source: `link${index}@s` });
  }
  const read = () => request(`GET /volumes/link${FLATTEN_LINEAGE - 1}`);
  await expect.poll(read, POLL).not.toHaveProperty("parent");
  expect(await read()).toMatchObject({ origin: `link${FLATTEN_LINEAGE - 2}@s` });
});

test("lists the volumes with a prefix in pages", { timeout: TIMEOUT_MS }, async () => {
  const { volumes } = await connect();
  const names = ["vm", ...Array.from({ length: 55 }, (_, index) => `vm${index + 10}`)];
  await Promise.all([...names, "web"].map((name) => volumes.create(name, { size: MIB })));
  const first = await request("GET /volumes?prefix=vm");
  const second = await request(`GET /volumes?prefix=vm&after=${first.next}`);
  expect([first.volumes.length, second.next]).toEqual([50, undefined]);
  expect([...first.volumes, ...second.volumes].map(({ name }) => name)).toEqual(names);
});

test("a monitor that stops releases its locks", { timeout: TIMEOUT_MS }, async () => {
  // Removing the largest volume deletes 16,384 pages of its object map, which takes seconds.
  await request("POST /volumes", { name: "huge", size: 2 ** 44 });
  const read = () => request("GET /volumes/huge");
  const pid = await cluster.pidOf("mon.1");
  await request("DELETE /volumes/huge");
  await expect.poll(read, POLL).toHaveProperty("lockHolder");
  process.kill(pid, "SIGTERM");
  await expect.poll(() => cluster.pidOf("mon.1"), POLL).not.toBe(pid);
  await expect.poll(read, POLL).toMatchObject({ state: "removing", isPaused: true });
  expect((await request("POST /volumes/huge/resume")).status).toBe(202);
  await expect.poll(read, POLL).toMatchObject({ status: 404 });
});

test.for([
  ["POST", "/snapshots/base/rollback"],
  ["DELETE", "/initiators/iqn.2026-01.test:host"],
] as const)(
  "cancels %s %s if its client disconnects",
  { timeout: TIMEOUT_MS },
  async ([method, path]) => {
    const name = `late-${method}`;
    await request(`PUT /volumes/${name}`, { size: MIB });
    const { volumes } = await connect();
    await volumes.snapshot(name, "base");
    if (method === "DELETE")
      await volumes.grantInitiator(name, "iqn.2026-01.test:host", {
        access: "write",
        newSecret: "0123456789ab",
      });
    const readWaiter = async () => (await volumes.catalog.require({ name })).lock?.waiter;
    const abandonRequest = async () => {
      const client = new AbortController();
      const response = fetch(new URL(`/v1/volumes/${name}${path}`, cluster.info.dashboard), {
        method,
        headers: { ...basicHeader(apiKeyOf("root")), "content-type": "application/json" },
        body: "{}",
        signal: client.signal,
      });
      await expect.poll(readWaiter, POLL).toBeDefined();
      client.abort();
      await expect(response).rejects.toMatchObject({ name: "AbortError" });
      await expect.poll(readWaiter, POLL).toBeUndefined();
    };
    await volumes.changeLocked({ name }, (volume) => ({ ...volume }), abandonRequest);
  },
);
