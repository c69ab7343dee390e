/** `kelp csi controller` with a real cluster, over HTTPS. */
import { randomBytes } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { expect, test } from "vitest";
import { formatBlockNodeId } from "../../csi/protocol/names.ts";
import { useLocalCluster } from "../harness/cluster/local-cluster.ts";
import { expectRejection } from "../harness/expect-rejection.ts";
import { EXT4, MIB, RAW, SHARED, startController } from "./client.ts";

const cluster = useLocalCluster("--monitors=1", "--osds=1", "--hosts=1", "--tls");
const query = async (command: string) =>
  JSON.parse(await cluster.kelp(...command.split(" "), "--json"));
const claim = (name: string, mib = 16) => ({
  name,
  capacityRange: { requiredBytes: mib * MIB },
  volumeCapabilities: [EXT4],
});

test("invalid requests create nothing", async () => {
  const { block, shared } = await startController(cluster);
  for (const [code, change] of [
    ["INVALID_ARGUMENT", { name: "" }],
    ["INVALID_ARGUMENT", { capacityRange: { requiredBytes: -1 } }],
    ["INVALID_ARGUMENT", { parameters: { poool: "a" } }],
    ["INVALID_ARGUMENT", { volumeCapabilities: [{ ...RAW, accessMode: SHARED.accessMode }] }],
    ["INVALID_ARGUMENT", { volumeContentSource: {} }],
    ["OUT_OF_RANGE", { capacityRange: { requiredBytes: 2 ** 62 } }],
    ["OUT_OF_RANGE", { capacityRange: { requiredBytes: 32 * MIB, limitBytes: 16 * MIB } }],
    ["PERMISSION_DENIED", { parameters: { pool: "gateway.index" } }],
    ["RESOURCE_EXHAUSTED", { name: "a".repeat(MIB) }],
  ] as const)
    for (const driver of [block, shared])
      await expectRejection(driver.CreateVolume({ ...claim("a"), ...change }), code);
  expect([await query("volume ls"), await query("fs ls")]).toEqual([[], []]);
  expect((await block.GetCapacity({})).availableCapacity).toBeGreaterThan(0);
});

test("a snapshot outlives its volume, and deleting everything frees all objects", async () => {
  const { block, directory } = await startController(cluster);
  const data = randomBytes(2 * MIB);
  writeFileSync(`${directory}/image`, data);
  await cluster.kelp("volume", "import", `${directory}/image`, "first");
  // The driver cannot touch a volume until it owns it.
  await block.DeleteVolume({ volumeId: "first" });
  await cluster.kelp("user", "assign", "csi", "volume", "first");

  const request = { name: "../Nightly snapshot", sourceVolumeId: "first" };
  const { snapshot } = await block.CreateSnapshot(request);
  await block.DeleteVolume({ volumeId: "first" });
  expect(await block.CreateSnapshot(request)).toEqual({ snapshot });
  expect((await block.ListSnapshots({ sourceVolumeId: "first" })).entries).toEqual([{ snapshot }]);

  const restore = { ...claim("second"), volumeContentSource: { snapshot } };
  const restored = await block.CreateVolume(restore);
  await block.DeleteSnapshot({ ...snapshot });
  expect(await block.CreateVolume(restore)).toEqual(restored);
  await expectRejection(block.CreateVolume({ ...restore, name: "third" }), "NOT_FOUND");
  await expectRejection(block.CreateVolume(claim("second")), "ALREADY_EXISTS");
  await cluster.kelp("volume", "export", "second", `${directory}/copy`);
  expect(readFileSync(`${directory}/copy`).equals(Buffer.concat([data], 16 * MIB))).toBe(true);

  const { pool } = await query("volume info second");
  await block.DeleteVolume({ volumeId: "second" });
  await expect.poll(() => cluster.kelp("object", "ls", pool)).toMatch(/NAME\n.* catalog\n$/);
});

test("K2: a block volume has one node at a time", async () => {
  const { block, daemon } = await startController(cluster);
  await block.CreateVolume(claim("single"));
  const on = (name: string) => ({
    volumeId: "single",
    nodeId: formatBlockNodeId(name),
    volumeCapability: EXT4,
  });
  const { publishContext } = await block.ControllerPublishVolume(on("a"));
  expect(await block.ControllerPublishVolume(on("a"))).toEqual({ publishContext });
  await block.ControllerUnpublishVolume(on("b"));
  await expectRejection(block.ControllerPublishVolume(on("b")), "FAILED_PRECONDITION");
  await block.ControllerUnpublishVolume(on("a"));
  await block.ControllerPublishVolume({ ...on("b"), readonly: true });
  expect((await query("volume info single")).initiators).toEqual([
    { initiator: on("b").nodeId, access: "read" },
  ]);
  await block.ControllerUnpublishVolume({ volumeId: "single" });
  expect((await query("volume info single")).initiators).toEqual([]);
  const { secret = "" } = publishContext;
  expect(daemon.stderr).not.toContain(secret);
});

test("a shared volume admits only its nodes, even if their addresses change", async () => {
  const { shared } = await startController(cluster);
  expect(await shared.CreateVolume(claim("many"))).toEqual(
    await shared.CreateVolume(claim("many")),
  );
  await expectRejection(shared.CreateVolume(claim("many", 32)), "ALREADY_EXISTS");
  const on = (nodeId: string) => ({ volumeId: "many", nodeId, volumeCapability: SHARED });
  await Promise.all(
    ["a@10.0.0.1,10.1.0.1", "b@10.0.0.1"].map((id) => shared.ControllerPublishVolume(on(id))),
  );
  await shared.ControllerUnpublishVolume(on("a@10.0.0.3"));
  for (const mib of [64, 32])
    await shared.ControllerExpandVolume({ volumeId: "many", ...claim("", mib) });
  expect(await query("fs info many")).toMatchObject({
    clients: [],
    grants: [{ host: "b", addresses: ["10.0.0.1"] }],
    maxBytes: 64 * MIB,
  });
  await expectRejection(shared.DeleteVolume({ volumeId: "many" }), "FAILED_PRECONDITION");
  await shared.ControllerUnpublishVolume({ volumeId: "many" });
  await shared.DeleteVolume({ volumeId: "many" });
  await expect.poll(() => query("fs ls")).toEqual([]);
  await shared.ControllerUnpublishVolume(on("b@10.0.0.1"));
});

test("a shared volume stays until its snapshots are deleted, and a restore copies one", async () => {
  const { shared } = await startController(cluster);
  const take = (name: string, sourceVolumeId = "a") =>
    shared.CreateSnapshot({ name, sourceVolumeId });
  for (const name of ["a", "a-b"]) await shared.CreateVolume(claim(name));
  const { snapshot } = await take("Nightly snapshot");
  const others = [await take("snapshot-z"), await take("snapshot-0", "a-b")];
  await cluster.kelp("fs", "snapshot", "a@by-hand");
  expect(await take("Nightly snapshot")).toEqual({ snapshot });
  await expectRejection(take("Nightly snapshot", "a-b"), "ALREADY_EXISTS");
  const { entries, nextToken: startingToken } = await shared.ListSnapshots({ maxEntries: 1 });
  expect(entries).toEqual([{ snapshot }]);
  expect((await shared.ListSnapshots({ startingToken })).entries).toEqual(others);
  await expectRejection(shared.DeleteVolume({ volumeId: "a" }), "FAILED_PRECONDITION");

  const restore = { ...claim("restored", 32), volumeContentSource: { snapshot } };
  const restored = await shared.CreateVolume(restore);
  expect(await query("fs info restored")).toMatchObject({
    state: "active",
    origin: snapshot?.snapshotId,
    maxBytes: 32 * MIB,
  });
  for (const each of [{ snapshot }, ...others]) await shared.DeleteSnapshot({ ...each.snapshot });
  await shared.DeleteVolume({ volumeId: "a" });
  await shared.DeleteSnapshot({ ...snapshot });
  expect(await shared.CreateVolume(restore)).toEqual(restored);
  await expectRejection(shared.CreateVolume({ ...restore, name: "third" }), "NOT_FOUND");
  await expectRejection(shared.CreateVolume(claim("restored", 32)), "ALREADY_EXISTS");
});
