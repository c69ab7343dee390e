/** The CSI node service on a real kernel. The test plays the kubelet and the sidecars. */
import { expect, onTestFinished, test } from "vitest";
import { formatBlockNodeId } from "../../../csi/protocol/names.ts";
import type { Outgoing } from "../../../csi/protocol/protobuf.ts";
import { type Capability, type ContentSource, NODE } from "../../../csi/protocol/services.ts";
import { connect, EXT4, MIB, RAW, SHARED, startController, XFS } from "../../csi/client.ts";
import { spawnKelp } from "../../harness/cluster/daemon.ts";
import { type LocalCluster, useLocalCluster } from "../../harness/cluster/local-cluster.ts";
import { NetHosts } from "../../harness/cluster/net-hosts.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { bootLinux, describeWithLinux, startIscsi, startMultipath } from "./linux-guest.ts";

const GUEST = 61;
const PORTS = { block: 7001, shared: 7002 };

/** With `isolatesNetwork`, the driver has no network, so its programs must run in the host's. */
async function startNode(cluster: LocalCluster, kind: keyof typeof PORTS, isolatesNetwork = true) {
  const net = new NetHosts(0);
  onTestFinished(net.remove);
  const ip = net.ipOf(254);
  const commands = {
    block: [3260, 3261].map((port) => `nbd run --listen=127.0.0.1:0 --iscsi=${ip}:${port}`),
    shared: [`nfs run --listen=${ip}:2049`],
  };
  const startServer = async (command: string) => {
    const server = spawnKelp(command.split(" "), { env: { KELP_DIR: cluster.directory } });
    onTestFinished(() => server.kill("SIGTERM"));
    await server.waitForLine(/listening on|standing by/);
    return {
      stop: () => server.kill("SIGTERM"),
      restart: (): Promise<unknown> => startServer(command),
    };
  };
  const servers = await Promise.all(commands[kind].map(startServer));
  const controllers = await startController(cluster);
  const controller = controllers[kind];
  const guest = await bootLinux(net, GUEST, 512);
  if (kind === "block") await startIscsi(guest);
  // The kubelet's directory is a link, and the kernel escapes the space in the mount table.
  await guest.run("mkdir 'real kubelet'; ln -s 'real kubelet' kubelet");
  await guest.run(`socat TCP-LISTEN:${PORTS[kind]},fork UNIX:${kind}.csi.kelp.sock &>socat.log &`);
  // Unlike a container, unshare copies the mounts of volumes. Unmounting must reach the copies.
  await guest.run("mount --make-rshared /");
  const startDriver = async () => {
    const command = "kelp csi node --socket-dir=/run --node-name=a --enter-host";
    await guest.run(
      `: >csi.log; unshare -mu${isolatesNetwork ? "n" : ""} --propagation=slave ${command} &>>csi.log & echo $! >csi.pid`,
    );
    await guest.run(
      "until grep listening csi.log; do kill -0 $(<csi.pid) || exit; sleep 0.5; done",
    );
  };
  await startDriver();
  const node = connect(NODE, `${net.ipOf(GUEST)}:${PORTS[kind]}`);
  const { nodeId } = await node.NodeGetInfo({});

  async function attach(
    name: string,
    volumeCapability: Outgoing<Capability>,
    mib: number,
    volumeContentSource?: Outgoing<ContentSource>,
  ) {
    const capacityRange = { requiredBytes: mib * MIB };
    await controller.CreateVolume({
      name,
      capacityRange,
      volumeCapabilities: [volumeCapability],
      volumeContentSource,
    });
    const ids = { volumeId: name, nodeId, volumeCapability };
    const path = `/run/kubelet/${name}`;
    const paths = { stagingTargetPath: `${path}.stage`, targetPath: path, volumePath: path };
    return { ...ids, ...paths, ...(await controller.ControllerPublishVolume(ids)) };
  }
  type Claim = Awaited<ReturnType<typeof attach>>;

  return {
    guest,
    servers,
    controller,
    node,
    attach,
    async mount(claim: Claim) {
      await node.NodeStageVolume(claim);
      await node.NodePublishVolume(claim);
      return claim;
    },
    async unmount(claim: Claim) {
      await node.NodeUnpublishVolume(claim);
      await node.NodeUnstageVolume(claim);
      expect(await guest.run("cat /proc/mounts")).not.toContain(`kubelet/${claim.volumeId}`);
    },
    async grow(claim: Claim, mib: number) {
      const request = { ...claim, capacityRange: { requiredBytes: mib * MIB } };
      const { nodeExpansionRequired } = await controller.ControllerExpandVolume(request);
      if (nodeExpansionRequired) await node.NodeExpandVolume(request);
    },
    readMib: async (claim: Claim) =>
      ((await node.NodeGetVolumeStats(claim)).usage[0]?.total ?? 0) / MIB,
    /** Kills and restarts the driver while a program keeps writing to one open file. */
    async restartDuringWrites({ targetPath }: Claim) {
      const lines = "until [ -e stop ]; do echo line; sleep 0.1; done";
      await guest.run(
        `(${lines} | dd of=${targetPath}/log bs=5 oflag=sync; echo $? >status) &>dd.log &`,
      );
      await guest.run(`until [ -s ${targetPath}/log ]; do sleep 0.1; done; kill -9 $(<csi.pid)`);
      const readSize = async () => Number(await guest.run(`stat -c %s ${targetPath}/log`));
      await expect.poll(readSize).toBeGreaterThan((await readSize()) + 25);
      await startDriver();
      expect(
        await guest.run("touch stop; until [ -s status ]; do sleep 0.1; done; cat status"),
      ).toBe("0");
    },
    async expectReadOnlyPublishing(claim: Claim) {
      const reader = { ...claim, targetPath: "/run/kubelet/reader", readonly: true };
      await node.NodePublishVolume(reader);
      await expect(guest.run("touch kubelet/reader/new")).rejects.toThrow("Read-only");
      await expectRejection(
        node.NodePublishVolume({ ...reader, readonly: false }),
        "ALREADY_EXISTS",
      );
      await node.NodeUnpublishVolume(reader);
    },
  };
}

describeWithLinux("the CSI node service", () => {
  const cluster = useLocalCluster("--single");

  test("restores and grows file systems, and restarts without interrupting I/O", async () => {
    const f = await startNode(cluster, "block");
    for (const [name, capability] of Object.entries({ ext4: EXT4, xfs: XFS })) {
      const claim = await f.mount(await f.attach(name, capability, 320));
      expect(await f.guest.run(`findmnt -no FSTYPE kubelet/${name}`)).toBe(name);
      await f.guest.run(`echo before >kubelet/${name}/file; sync kubelet/${name}/file`);
      const snapshotId = `snapshot-${name}`;
      await f.controller.CreateSnapshot({ name: snapshotId, sourceVolumeId: name });
      await f.guest.run(`echo after >kubelet/${name}/file; sync`);
      const copy = await f.mount(
        await f.attach(`copy-${name}`, capability, 640, { snapshot: { snapshotId } }),
      );
      expect(await f.guest.run(`cat kubelet/{copy-,}${name}/file`)).toBe("before\nafter");
      expect(await f.readMib(copy)).toBeGreaterThan(500);
      if (name === "ext4") {
        await f.restartDuringWrites(claim);
        // The kubelet repeats its calls after a restart.
        await f.mount(claim);
        await f.expectReadOnlyPublishing(claim);
      }
      await f.grow(claim, 1_024);
      expect(await f.readMib(claim)).toBeGreaterThan(900);
      await Promise.all([claim, copy].map(f.unmount));
    }
    expect(await f.guest.run("ls /sys/class/iscsi_session")).toBe("");
  });

  test("K1, K2: keeps raw data, and fences a node that is detached by force", async () => {
    const f = await startNode(cluster, "block");
    await startMultipath(f.guest);
    const raw = await f.mount(await f.attach("raw", RAW, 16));
    await f.grow(raw, 32);
    expect(await f.readMib(raw)).toBe(32);
    await f.guest.run("echo data | dd of=kubelet/raw bs=1M seek=3 conv=fsync");
    const copy = await f.attach("copy", EXT4, 32, { volume: { volumeId: "raw" } });
    await expectRejection(f.node.NodeStageVolume(copy), "FAILED_PRECONDITION");
    expect(await f.guest.run("cat /sys/class/iscsi_session/*/targetname")).not.toContain(":copy:");
    await f.mount({ ...copy, volumeCapability: RAW });
    await f.guest.run("cmp -n 4M kubelet/raw kubelet/copy");
    await Promise.all([raw, copy].map(f.unmount));

    const claim = await f.mount(await f.attach("fenced", EXT4, 32));
    await f.guest.run("echo before >kubelet/fenced/file; sync");
    const elsewhere = { ...claim, nodeId: formatBlockNodeId("b") };
    await expectRejection(f.controller.ControllerPublishVolume(elsewhere), "FAILED_PRECONDITION");
    await f.controller.ControllerUnpublishVolume(claim);
    await f.guest.run("echo after >>kubelet/fenced/file");
    // Even a new grant for the same node must not revive the old mount.
    const again = await f.attach("fenced", EXT4, 32);
    await expect(f.node.NodeStageVolume(again)).rejects.toThrow("mounted");
    await f.unmount(claim);
    await f.mount(again);
    expect(await f.guest.run("cat kubelet/fenced/file")).toBe("before");
  });

  test("adds the path to a server that was down, and grows while another is down", async () => {
    const f = await startNode(cluster, "block", false);
    const [first, second] = f.servers;
    const countPaths = async () => Number(await f.guest.run("ls /sys/block/dm-0/slaves | wc -l"));
    await startMultipath(f.guest);
    await second?.stop();
    const claim = await f.mount(await f.attach("paths", EXT4, 32));
    expect(await countPaths()).toBe(1);
    await second?.restart();
    await expect.poll(countPaths, { interval: 1_000 }).toBe(2);

    await first?.stop();
    await f.guest.run("echo data >kubelet/paths/file; sync");
    await f.grow(claim, 128);
    expect(await f.readMib(claim)).toBeGreaterThan(100);
    expect(await countPaths()).toBe(1);
    await first?.restart();
    await expect.poll(countPaths, { interval: 1_000 }).toBe(2);
    expect(await f.guest.run("dd if=kubelet/paths/file iflag=direct status=none")).toBe("data");
  });

  test("mounts a shared volume without open-iscsi, enforces its size, and fences", async () => {
    const f = await startNode(cluster, "shared");
    const claim = await f.mount(await f.attach("shared", SHARED, 2));
    await f.restartDuringWrites(claim);
    await f.expectReadOnlyPublishing(claim);
    const fill = "dd if=/dev/zero of=kubelet/shared/file bs=1M count=4 oflag=direct";
    await expect(f.guest.run(fill)).rejects.toThrow("quota");
    await f.grow(claim, 8);
    await expect.poll(() => f.readMib(claim)).toBe(8);
    // The kubelet applies a pod's fsGroup in this way.
    await f.guest.run(`${fill} && chgrp -R 2000 kubelet/shared && chmod g+s kubelet/shared`);
    await f.controller.ControllerUnpublishVolume(claim);
    await expect(f.guest.run(fill)).rejects.toThrow("Permission denied");
    await f.unmount(claim);
    await f.mount(await f.attach("shared", SHARED, 8));
    expect(await f.guest.run("stat -c '%s %g' kubelet/shared/file")).toBe(`${4 * MIB} 2000`);
    await f.unmount(claim);
  });
});
