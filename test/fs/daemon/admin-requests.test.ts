import { randomUUID } from "node:crypto";
import { expect, test, vi } from "vitest";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { NFS_REQUESTS_PATH } from "../../../cluster/coordination/paths.ts";
import { DAEMON_PATHS, encodeRegistration } from "../../../cluster/coordination/registration.ts";
import { ensurePath } from "../../../cluster/zookeeper/recipe/ensure-path.ts";
import type { FileSystem } from "../../../fs/core/file-system.ts";
import { handleAdminRequest, handleSnapshotRequest } from "../../../fs/daemon/admin-handler.ts";
import {
  type AdminRequest,
  MAX_LISTED_LOCKS,
  MAX_LISTED_PATH_SIZE,
  type SnapshotRequest,
  sendAdminRequest,
  sendSnapshotRequest,
  serveAdminRequests,
} from "../../../fs/daemon/admin-requests.ts";
import { RestoreTasks } from "../../../fs/daemon/restore-tasks.ts";
import type { Export } from "../../../fs/nfs/exports.ts";
import { ROOT_INO } from "../../../fs/store/schema.ts";
import { MapFixture } from "../../cluster/coordination/map-fixture.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { MemoryStorage, ROOT } from "../core/fixture.ts";
import { StateFixture } from "../state/fixture.ts";

const LIST = { type: "list", withPaths: true } as const;

test("executes each request once, and answers while another request or server is stuck", async () => {
  const fixture = await MapFixture.start();
  const client = fixture.connect();
  const handle = vi.fn(async (request: AdminRequest) => {
    if (request.type === "evict") await new Promise(() => {});
    else if (request.type === "list" && !request.withPaths) throw new Error("broken");
    return { clients: [], total: 7 };
  });
  serveAdminRequests({
    client: fixture.connect(),
    server: "a",
    log: SILENT_LOG,
    handle,
    fail: vi.fn(),
  });
  const send = (id: string, request: AdminRequest, servers = ["a"]) =>
    sendAdminRequest(client, request, { servers, id, timeoutMs: 1_000 }).catch(
      (error: unknown) => error,
    );
  const stuck = send("1", { type: "evict", id: "" });
  expect(await fixture.until(send("2", LIST, ["absent", "a"]))).toMatchObject({ total: 7 });
  expect(await fixture.until(send("3", { ...LIST, withPaths: false }))).toMatchObject({
    code: "FAILED",
    message: "broken",
  });
  expect(await fixture.until(stuck)).toMatchObject({ code: "TIMEOUT" });
  expect(handle).toHaveBeenCalledTimes(3);
  expect((await fixture.until(client.getChildren(NFS_REQUESTS_PATH))).children).toEqual([]);
});

test("a snapshot request survives a lost response, and tells a refusal from an unknown outcome", async () => {
  const fixture = await MapFixture.start();
  const client = fixture.connect();
  const storage = new MemoryStorage();
  const files = await storage.open();
  const restores = new RestoreTasks(storage.clock);
  let lostCount = 1;
  const handle = async (request: AdminRequest) => {
    const result = await handleSnapshotRequest(
      { fileSystem: () => files },
      restores,
      request as SnapshotRequest,
    );
    return lostCount-- > 0 ? new Promise<never>(() => {}) : result;
  };
  const options = { client, group: "default", newId: randomUUID };
  const take = (name: string) =>
    fixture.until(sendSnapshotRequest({ type: "ensureSnapshot", fileSystem: "", name }, options));
  await fixture.until(ensurePath(client, DAEMON_PATHS.nfs));
  await expectRejection(take("a"), "REJECTED");

  const group = { name: "default", isActive: true, failedIds: [] };
  const daemon = { address: "a:1", nonce: 1, host: "a", version: "", uuid: "", group };
  await fixture.until(client.create(`${DAEMON_PATHS.nfs}/a`, encodeRegistration(daemon)));
  serveAdminRequests({ client, server: "a", log: SILENT_LOG, handle, fail: vi.fn() });
  expect(await take("a")).toBeUndefined();
  storage.cluster.isFull = true;
  await expectRejection(take("b"), "FULL");
  lostCount = Infinity;
  expect(await take("b")).toBeTypeOf("string");
  expect(await files.snapshots.list()).toMatchObject([{ name: "a" }]);
});

/** One client that holds `count` locks on a file with a long path. */
async function lockDeepFile(count: number) {
  const storage = new MemoryStorage();
  const { clock } = storage;
  const files = await storage.open();
  let ino = ROOT_INO;
  for (const name of ["a".repeat(200), "b".repeat(200), "file"]) {
    const type = name === "file" ? name : "directory";
    ino = (await files.create(ROOT, { directory: ino, name }, { type, attributes: {} })).value;
  }
  const state = await StateFixture.start();
  const { table } = state;
  const client = await state.mount("a");
  for (let at = 0n; at < count; at++)
    await state.lock(client, { offset: 2n * at, length: 1n }, { fileSystem: "test", ino });
  const list = async (fileSystem: () => Promise<FileSystem>) => {
    const exports = { findById: () => ({ fileSystem }) as unknown as Export };
    return (await handleAdminRequest({ clock, table, exports }, LIST)).clients[0];
  };
  return { clock, files, ino, list };
}

test("bounds the number of locks and the length of paths", async () => {
  const { files, list } = await lockDeepFile(MAX_LISTED_LOCKS + 1);
  const client = await list(async () => files);
  expect(client?.lockCount).toBe(MAX_LISTED_LOCKS + 1);
  expect(client?.locks).toHaveLength(MAX_LISTED_LOCKS);
  expect(client?.locks[0]?.path).toHaveLength(MAX_LISTED_PATH_SIZE);
  expect(client?.locks[0]?.path).toMatch(/^\/\.\.\.a+\/b{200}\/file$/);
});

test("lists the locks of a failed or stuck file system without paths", async () => {
  const { clock, ino, list } = await lockDeepFile(1);
  const expected = { locks: [{ ino, path: undefined }] };
  expect(await list(() => Promise.reject(new Error("damaged")))).toMatchObject(expected);
  expect(await list(() => new Promise(() => void clock.advance(3_000)))).toMatchObject(expected);
});
