/** The node service over gRPC, with scripted host programs. test/interop/vm has the real ones. */
import { writeFileSync } from "node:fs";
import { expect, onTestFinished, test, vi } from "vitest";
import { Initiator } from "../../block/initiator/initiator.ts";
import { targetNameOf } from "../../block/volume/initiators.ts";
import { SILENT_LOG } from "../../cluster/base/log.ts";
import { Latch } from "../../cluster/base/waiters.ts";
import { createBlockNode } from "../../csi/node/block.ts";
import { Host } from "../../csi/node/host.ts";
import { createSharedNode } from "../../csi/node/shared.ts";
import { DriverServer } from "../../csi/protocol/server.ts";
import { NODE, REGISTRATION } from "../../csi/protocol/services.ts";
import { expectRejection } from "../harness/expect-rejection.ts";
import { temporaryDirectory } from "../harness/temporary-directory.ts";
import { connect, SHARED } from "./client.ts";

type Programs = Record<string, (args: readonly string[]) => string | Promise<string>>;

async function start(programs: Programs = {}, nodeName = "a") {
  const started: string[] = [];
  const mountTable = `${temporaryDirectory()}/mounts`;
  writeFileSync(mountTable, "s:/a /pod/a nfs4 rw 0 0\n");
  const host = new Host(async (file, args) => {
    started.push(file);
    return { status: 0, stdout: (await programs[file]?.(args)) ?? "", stderr: "" };
  }, mountTable);
  const server = new DriverServer("shared.test", "1", SILENT_LOG);
  server.add(NODE, createSharedNode(nodeName, host)).addRegistration();
  const address = `unix:${await server.listen(temporaryDirectory())}`;
  onTestFinished(() => server.close());
  return { node: connect(NODE, address), address, started, host };
}

const requestFor = (volumeId: string) => ({
  volumeId,
  publishContext: { server: "10.0.0.1:2049" },
  stagingTargetPath: `/stage/${volumeId}`,
  targetPath: `/pod/${volumeId}`,
  volumePath: `/pod/${volumeId}`,
  volumeCapability: SHARED,
});

function createHang() {
  const [entered, ended] = [new Latch(), new Latch()];
  const run = () => {
    entered.release();
    return ended.released.then(() => "");
  };
  return { run, entered: entered.released, end: ended.release };
}

test("registers with the kubelet", async () => {
  const info = await connect(REGISTRATION, (await start()).address).GetInfo({});
  expect(info).toEqual({ type: "CSIPlugin", name: "shared.test", supportedVersions: ["1.0.0"] });
});

test("a hung mount blocks only its own volume", async () => {
  const hang = createHang();
  const { node } = await start({ mount: (args) => (args.includes("/stage/a") ? hang.run() : "") });
  const staging = node.NodeStageVolume(requestFor("a"));
  await hang.entered;
  await expectRejection(node.NodeUnstageVolume(requestFor("a")), "ABORTED");
  await node.NodeStageVolume(requestFor("b"));
  hang.end();
  await staging;
  await node.NodeUnstageVolume(requestFor("a"));
});

test("a hung statfs is not repeated, and does not block unpublishing", async () => {
  const hang = createHang();
  const { node, started } = await start({ stat: hang.run });
  const stats = node.NodeGetVolumeStats(requestFor("a"));
  await hang.entered;
  await expectRejection(node.NodeGetVolumeStats(requestFor("a")), "ABORTED");
  await node.NodeUnpublishVolume(requestFor("a"));
  expect(started).toContain("umount");
  hang.end();
  await stats;
});

test("does not publish an empty staging directory", async () => {
  const { node, started } = await start();
  await expectRejection(node.NodePublishVolume(requestFor("a")), "FAILED_PRECONDITION");
  expect(started).not.toContain("mount");
});

test.each([
  { volumeId: "" },
  { volumeCapability: null },
  { volumeCapability: { mount: {}, accessMode: { mode: 99 } } },
  { stagingTargetPath: "--all" },
  { publishContext: {} },
])("runs nothing for the request %j", async (change) => {
  const { node, started } = await start();
  const request = Object.assign(requestFor("a"), change);
  await expectRejection(node.NodeStageVolume(request), "INVALID_ARGUMENT");
  expect(started).toEqual([]);
});

test("unstaging keeps cached writes during an outage, and drops them after a revocation", async () => {
  const initiator = new Initiator();
  vi.spyOn(initiator, "listTargets").mockResolvedValue([targetNameOf({ name: "a", id: "1" })]);
  vi.spyOn(initiator, "isReachable").mockResolvedValue(false);
  vi.spyOn(initiator, "isRevoked").mockResolvedValueOnce(false).mockResolvedValue(true);
  const abandon = vi.spyOn(initiator, "abandon").mockResolvedValue();
  const disconnect = vi.spyOn(initiator, "disconnect").mockResolvedValue();
  const node = createBlockNode("a", (await start()).host, initiator);
  await expect(node.NodeUnstageVolume?.(requestFor("a"))).rejects.toMatchObject({
    status: "UNAVAILABLE",
  });
  expect([abandon.mock.calls, disconnect.mock.calls]).toEqual([[], []]);
  await node.NodeUnstageVolume?.(requestFor("a"));
  expect(abandon).toHaveBeenCalledBefore(disconnect);
});

function link(operstate: string, ...addresses: string[]) {
  const entries = addresses.map((each) => each.split("/"));
  return {
    operstate,
    addr_info: entries.map(([local, bits]) => ({ local, prefixlen: Number(bits) })),
  };
}

test("the node ID has the addresses of tunnels and bridges, but no virtual ones", async () => {
  const links = [
    link("UNKNOWN", "127.0.0.1/8"),
    link("UP", "192.0.2.1/24", "192.0.2.100/32", "198.51.100.1/24"),
    link("UNKNOWN", "10.244.1.0/32"),
    link("UP", "10.244.1.1/24"),
    link("DOWN", "10.96.0.1/32"),
    {},
  ];
  const { node } = await start({ ip: () => JSON.stringify(links) });
  expect(await node.NodeGetInfo({})).toEqual({
    nodeId: "a@192.0.2.1,198.51.100.1,10.244.1.0,10.244.1.1",
  });
});

test.each([63, 253])("the node ID fits 256 bytes with a name of %d", async (length) => {
  const links = Array.from({ length: 50 }, (_, index) =>
    link("UP", `192.168.${100 + index}.100/24`),
  );
  const { node } = await start({ ip: () => JSON.stringify(links) }, "n".repeat(length));
  expect((await node.NodeGetInfo({})).nodeId.length).toBeLessThanOrEqual(256);
});
