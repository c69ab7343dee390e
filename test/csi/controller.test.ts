/** The controller over gRPC, with an admin API that misbehaves. */
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { expect, onTestFinished, test } from "vitest";
import { describeVolume } from "../../admin/view/volumes.ts";
import { createRecord } from "../../block/volume/record.ts";
import { SILENT_LOG } from "../../cluster/base/log.ts";
import { Latch } from "../../cluster/base/waiters.ts";
import { Shutdown } from "../../cluster/runtime/shutdown.ts";
import { startControllers } from "../../csi/drivers.ts";
import { CONTROLLER } from "../../csi/protocol/services.ts";
import { FS_SERVICE } from "../../fs/catalog/environment.ts";
import { DATA_POOL } from "../gateway/store/fake-cluster.ts";
import { expectRejection } from "../harness/expect-rejection.ts";
import { temporaryDirectory } from "../harness/temporary-directory.ts";
import { connect, EXT4, MIB, RAW, SHARED } from "./client.ts";

type Reply = readonly [status: number, body: object | string];
type Api = (route: string, body: string) => Reply | Promise<Reply>;
const nodeId = "iqn.2026-12.internal.kelp.csi:a";

async function serve(api: Api): Promise<URL> {
  const server = createServer(async (request, response) => {
    const [status, body] = await api(`${request.method} ${request.url}`, await text(request));
    const type = typeof body === "string" ? "text/html" : "application/json";
    response.writeHead(status, { "content-type": type }).end(JSON.stringify(body));
  });
  onTestFinished(() => void server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  return new URL(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
}

async function start(...apis: Api[]) {
  const shutdown = new Shutdown(SILENT_LOG);
  const options = {
    directory: temporaryDirectory(),
    domain: "test",
    version: "1",
    log: SILENT_LOG,
    shutdown,
  };
  onTestFinished(() => shutdown.close());
  const urls = await Promise.all(apis.map(serve));
  const [block, shared] = await startControllers(options, urls, async () => ({ apiKey: "a:b" }));
  return {
    block: connect(CONTROLLER, `unix:${block}`),
    shared: connect(CONTROLLER, `unix:${shared}`),
  };
}

test.each([
  [404, "Not Found"],
  [404, { code: "NoSuchRoute" }],
  [200, "Sign in"],
  [503, { code: "NOT_FOUND" }],
] as const)(
  "K2: the response %d %j confirms neither a detach nor a deletion",
  async (...response) => {
    const { block, shared } = await start(() => response);
    const volumeId = "a";
    await expectRejection(block.ControllerUnpublishVolume({ volumeId, nodeId }), "UNAVAILABLE");
    await expectRejection(block.DeleteVolume({ volumeId }), "UNAVAILABLE");
    await expectRejection(shared.DeleteVolume({ volumeId }), "UNAVAILABLE");
  },
);

test("an oversized parameter is not retried", async () => {
  const { block } = await start(() => [431, {}]);
  const parameters = { pool: "a".repeat(20_000) };
  await expectRejection(block.GetCapacity({ parameters }), "INVALID_ARGUMENT");
});

test("moves to the next URL, and stays there", async () => {
  let failures = 0;
  const { block } = await start(
    () => [503, { count: ++failures }],
    () => [200, { availableBytes: 2 ** 50 }],
  );
  for (const _ of [1, 2])
    expect(await block.GetCapacity({})).toEqual({ availableCapacity: 2 ** 50 });
  expect(failures).toBe(1);
});

test("IDs cannot select another route", async () => {
  const { block, shared } = await start(() => [500, {}]);
  for (const volumeId of ["..", "a/snapshots/b", "a?b", "a@b", "%2e", "a\n", "snapshot-a"]) {
    await block.DeleteVolume({ volumeId });
    await shared.DeleteVolume({ volumeId });
    await expectRejection(
      block.CreateSnapshot({ name: "a", sourceVolumeId: volumeId }),
      "NOT_FOUND",
    );
  }
  await block.DeleteSnapshot({ snapshotId: "pvc-a" });
  await block.ControllerUnpublishVolume({ volumeId: "a", nodeId: `${nodeId}/../..` });
  await shared.ControllerUnpublishVolume({ volumeId: "a", nodeId: "..@10.0.0.1" });
});

test("survives an error message that is truncated inside a character", async () => {
  const { block } = await start(() => [500, {}]);
  for (const prefix of ["", "a"]) {
    const sourceVolumeId = prefix + "\u{1f600}".repeat(700);
    await expectRejection(block.CreateSnapshot({ name: "a", sourceVolumeId }), "NOT_FOUND");
  }
});

test("detaches a volume while other requests are stuck", async () => {
  const outage = new Latch();
  const { block } = await start(async (route) => {
    if (!route.includes("/initiators/")) await outage.released;
    return [200, {}];
  });
  const stuck = Array.from({ length: 24 }, (_, n) => block.DeleteVolume({ volumeId: `v${n}` }));
  await block.ControllerUnpublishVolume({ volumeId: "a", nodeId });
  outage.release();
  await Promise.all(stuck);
});

test("keeps an attached volume, and an expansion invents neither a size nor a quota", async () => {
  const entry = { size: 16 * MIB, maxBytes: 0, initiators: [{ initiator: nodeId }] };
  const { block, shared } = await start((route) => [route.startsWith("GET") ? 200 : 500, entry]);
  await expectRejection(block.DeleteVolume({ volumeId: "a" }), "FAILED_PRECONDITION");
  await block.ControllerExpandVolume({ volumeId: "a", capacityRange: {} });
  await shared.ControllerExpandVolume({ volumeId: "a", capacityRange: { requiredBytes: MIB } });
});

const ACCESS = { target: "t", portals: ["127.0.0.1:3260"], wwid: "3", secret: "s" };

test.each([
  [{}, `${MIB}`],
  [{ pages: Uint8Array.of(1) }, undefined],
  [{ pages: undefined }, undefined],
  [{ parent: { name: "b", id: "2", snapshot: "s", layer: 0 } }, undefined],
])("K1: only a volume without data or a source is unwritten: %j", async (fields, expected) => {
  const empty = createRecord(
    { name: "a", id: "1", pool: DATA_POOL, objectSize: MIB, size: MIB },
    0,
  );
  const catalog = { find: async () => empty, read: async () => empty };
  const map = { poolSettings: new Map() };
  const detail = await describeVolume(catalog as never, Object.assign(empty, fields), map as never);
  const { block } = await start(() => [200, { ...detail, ...ACCESS }]);
  const request = { volumeId: "a", nodeId, volumeCapability: EXT4 };
  const { unwrittenSize } = (await block.ControllerPublishVolume(request)).publishContext;
  expect(unwrittenSize).toBe(expected);
});

test("a read-only restore may replay its journal, unless it is a raw volume", async () => {
  const grants: string[] = [];
  const { block } = await start((_, body) => {
    if (body) grants.push(JSON.parse(body).access);
    return [200, { origin: "snapshot-a", ...ACCESS }];
  });
  for (const volumeCapability of [EXT4, RAW]) {
    const request = { volumeId: "a", nodeId, volumeCapability, readonly: true };
    expect(await block.ControllerPublishVolume(request)).toMatchObject({
      publishContext: { access: "read" },
    });
  }
  expect(grants).toEqual(["write", "read"]);
});

test("the shared driver uses its own pool, and does not grant the floating address", async () => {
  const requests: string[] = [];
  const { shared } = await start((route, body) => {
    requests.push(body || route);
    return [200, { floatingAddress: "10.0.0.9:2049" }];
  });
  await shared.GetCapacity({});
  await shared.ControllerPublishVolume({
    volumeId: "a",
    nodeId: "a@10.0.0.5",
    volumeCapability: SHARED,
  });
  expect(requests[0]).toBe(`GET /v1/capacity?pool=${FS_SERVICE.poolName}`);
  expect(requests.at(-1)).toBe('{"addresses":["10.0.0.5"]}');
});

test.each([
  [["localhost:2049", "localhost:2049"], undefined, "127.0.0.1:2049"],
  [["10.0.0.1:2049", "10.0.0.2:2049"], "10.0.0.9:2049", "10.0.0.9:2049"],
  [["10.0.0.1:2049", "10.0.0.2:2049"], undefined, "FAILED_PRECONDITION"],
  [[], undefined, "UNAVAILABLE"],
])(
  "the servers %j with the floating address %s give %s",
  async (addresses, floatingAddress, expected) => {
    const servers = addresses.map((address) => ({ address }));
    const { shared } = await start(() => [200, { servers, floatingAddress }]);
    const request = { volumeId: "a", nodeId: "a@10.0.0.5", volumeCapability: SHARED };
    const result = shared.ControllerPublishVolume(request).then(
      ({ publishContext: { server } }) => server,
      ({ code }) => code,
    );
    expect(await result).toBe(expected);
  },
);

test("lists snapshots beyond an empty page", async () => {
  const volumes = ["snapshot-b", "snapshot-c"].map((name) => ({ name, createdMs: 1_500 }));
  const { block } = await start((route) => [
    200,
    route.endsWith("after=") ? { volumes: [], next: "snapshot-a" } : { volumes },
  ]);
  expect(await block.ListSnapshots({ maxEntries: 1 })).toMatchObject({
    entries: [{ snapshot: { snapshotId: "snapshot-b", creationTime: { seconds: 1, nanos: 5e8 } } }],
    nextToken: "snapshot-b",
  });
});
