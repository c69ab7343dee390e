/**
 * Takes a Linux instance on Kelp volumes from creation to deletion. Run it with `.ci/run nova`.
 *
 * Kelp, Keystone, Placement and Cinder run on this machine. Nova, libvirt and QEMU run in User-Mode
 * Linux, with a path to each of two iSCSI servers. Neutron and Glance are stubs.
 */
import { hash } from "node:crypto";
import { createReadStream } from "node:fs";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { describe, expect, onTestFinished, test } from "vitest";
import { apiKeyOf, createUser } from "../../admin/api/api-client.ts";
import { spawnKelp } from "../../harness/cluster/daemon.ts";
import { type LocalCluster, useLocalCluster } from "../../harness/cluster/local-cluster.ts";
import { NetHosts } from "../../harness/cluster/net-hosts.ts";
import { interopTool, type Suite } from "../../harness/interop.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { expectIntactFiles, startWriting, waitForFiles } from "../vm/file-writer.ts";
import { GUEST_TIMEOUT_MS, type Guest } from "../vm/guest.ts";
import { buildGuestImage, describeWithGuest } from "../vm/guest-image.ts";
import { describeWithLinux } from "../vm/linux-guest.ts";
import { Cinder } from "./cinder.ts";
import { bootComputeHost } from "./compute-host.ts";
import { Keystone, pythonPackage } from "./keystone.ts";
import { Nova } from "./nova.ts";

const { KELP_LONG } = process.env;
const MIB = 2 ** 20;
const GIB = 2 ** 30;
const TIMEOUT_MS = 45 * 60_000;
const POLL = { timeout: GUEST_TIMEOUT_MS, interval: 3_000 };
const ISCSI_PORTS = [3_260, 3_261];
/** The range that the instance writes on its data volume. It spans the volume's original end. */
const EXTENT = { offsetMib: 1_020, lengthMib: 8 };

type Cloud = Awaited<ReturnType<typeof startCloud>>;

interface Instance {
  readonly id: string;
  readonly guest: Guest;
}

const describeWithNova: Suite = (name, body) =>
  describe.runIf(KELP_LONG)("with KELP_LONG", () =>
    describeWithLinux("in User-Mode Linux", () =>
      describeWithGuest("with QEMU", () => interopTool(pythonPackage("nova"))(name, body)),
    ),
  );

describeWithNova("Nova", () => {
  const cluster = useLocalCluster("--monitors", "1", "--osds", "3", "--no-nbd", "--no-nfs");

  test("an instance keeps its data from boot to deletion", { timeout: TIMEOUT_MS }, async () => {
    const cloud = await startCloud(cluster);
    const { cinder, kelp } = cloud;

    // Boot, attach and grow.
    const root = await importRootVolume(cloud);
    let instance = await boot(cloud, root);
    const data = await cinder.create("volume", { size: 1 });
    await attach(cloud, instance, data);
    expect(await readSize(instance, data)).toBe(GIB);
    await cinder.send(`POST /volumes/${data}/action`, { "os-extend": { new_size: 2 } });
    await cloud.nova.waitForAction(instance.id, "extend_volume");
    await expect.poll(() => readSize(instance, data), POLL).toBe(2 * GIB);

    // A snapshot of the attached volume keeps the data that the instance then overwrites.
    const original = await writeExtent(instance, data);
    const snapshot = await cinder.create("snapshot", { volume_id: data });
    const overwritten = await writeExtent(instance, data);
    const clone = await cinder.create("volume", { snapshot_id: snapshot });
    await attach(cloud, instance, clone);
    expect(await readExtent(instance, clone)).toBe(original);
    await detach(cloud, instance, clone);

    // An OSD dies while the instance is writing, and stays down during a hard reboot.
    await startWriting(instance.guest);
    await waitForFiles(instance.guest, 3);
    await kelp("osd kill 0");
    const fileCount = await waitForFiles(instance.guest, 3);
    instance = await reboot(cloud, instance);
    expect(await readExtent(instance, data)).toBe(overwritten);
    const degraded = await writeExtent(instance, data);
    expect(await kelp("osd info 0")).toMatchObject({ up: false });
    await kelp("osd start 0");

    // The volumes outlive the instance.
    await destroy(cloud, instance);
    await expectDetached(cloud, root, "root");
    await expectDetached(cloud, data);
    await expectIntactFiles(await exportVolume(cloud, "root"), fileCount);
    expect(await hashExtent(await exportVolume(cloud, `volume-${data}`))).toBe(degraded);

    // Deleting them returns the space. Only the pool's catalog and its journal remain.
    expect((await readPoolUsage(cloud)).storedBytes).toBeGreaterThan(2 * EXTENT.lengthMib * MIB);
    await cinder.remove("snapshot", snapshot);
    for (const id of [root, data, clone]) await cinder.remove("volume", id);
    await expect.poll(() => readPoolUsage(cloud), POLL).toMatchObject({ objects: 1, degraded: 0 });
    expect((await readPoolUsage(cloud)).storedBytes).toBeLessThan(MIB);
    expect(await kelp("volume ls")).toEqual([]);
  });
});

/** Everything but the cluster stops at the end of the current test. */
async function startCloud(cluster: LocalCluster) {
  const net = new NetHosts(0);
  onTestFinished(net.remove);
  const address = net.ipOf(254);
  for (const port of ISCSI_PORTS) {
    const listeners = ["--listen", "127.0.0.1:0", "--iscsi", `${address}:${port}`];
    const server = spawnKelp(["nbd", "run", "--dir", cluster.directory, ...listeners]);
    onTestFinished(() => server.kill());
    await server.waitForLine(/listening on/);
  }
  await createUser(cluster, "cinder", "--role", "provisioner");
  const backend = {
    kelp_api_urls: new URL(cluster.info.dashboard).origin,
    kelp_access_key: apiKeyOf("cinder").accessKey,
    kelp_secret_key: apiKeyOf("cinder").secretKey,
    kelp_ca_file: "",
  };

  const keystone = await Keystone.start(temporaryDirectory(), address);
  onTestFinished(() => keystone.daemon.kill());
  // The instance belongs to the same project as its volumes.
  const user = await keystone.createUser("nova", "admin", "cinder");
  const cinder = await Cinder.start(keystone, temporaryDirectory(), backend, {
    nova: keystone.credentialsOf(user),
  });
  onTestFinished(() => cinder.daemon.kill());
  const host = await bootComputeHost(net);
  const nova = await Nova.start(keystone, user, host);
  const kelp = async (line: string) => JSON.parse(await cluster.kelp(...line.split(" "), "--json"));
  return { cinder, host, kelp, nova };
}

/** Creates the Kelp volume "root", and returns its ID in Cinder. */
async function importRootVolume({ cinder, kelp }: Cloud): Promise<string> {
  await kelp(`volume import ${await buildGuestImage(temporaryDirectory())} root`);
  await kelp("user assign cinder volume root");
  const volume = { host: "node@kelp#kelp", ref: { "source-name": "root" }, bootable: true };
  return cinder.create("volume", volume, "manageable_volumes");
}

async function boot({ nova }: Cloud, uuid: string): Promise<Instance> {
  const { flavor } = await nova.send("POST /flavors", {
    flavor: { name: "small", ram: 256, vcpus: 1, disk: 0 },
  });
  const disk = { uuid, source_type: "volume", destination_type: "volume", boot_index: 0 };
  const { server } = await nova.send("POST /servers", {
    server: { name: "vm", flavorRef: flavor.id, networks: "none", block_device_mapping_v2: [disk] },
  });
  await nova.waitForAction(server.id, "create");
  return { id: server.id, guest: await nova.openConsole(server.id) };
}

async function reboot({ nova }: Cloud, { id, guest }: Instance): Promise<Instance> {
  const readBootId = "cat /proc/sys/kernel/random/boot_id";
  const bootId = await guest.run(readBootId);
  await nova.send(`POST /servers/${id}/action`, { reboot: { type: "HARD" } });
  await nova.waitForAction(id, "reboot");
  const rebooted = await nova.openConsole(id);
  expect(await rebooted.run(readBootId)).not.toBe(bootId);
  return { id, guest: rebooted };
}

async function destroy({ host, nova }: Cloud, { id }: Instance): Promise<void> {
  await nova.send(`DELETE /servers/${id}`);
  await nova.waitForAction(id, "delete");
  expect(await host.shell.run("ls /sys/class/iscsi_session")).toBe("");
  expect(await host.shell.run("ls /sys/block")).not.toMatch(/dm-|sd/);
}

async function attach({ host, kelp, nova }: Cloud, { id }: Instance, volumeId: string) {
  await nova.send(`POST /servers/${id}/os-volume_attachments`, { volumeAttachment: { volumeId } });
  await nova.waitForAction(id, "attach_volume");
  const { initiators } = await kelp(`volume info volume-${volumeId}`);
  expect(initiators).toMatchObject([{ initiator: host.initiator }]);
  // os-brick falls back to a single path without an error.
  expect(await host.shell.run(`virsh domblklist ${id}`)).not.toContain("/dev/sd");
}

async function detach(cloud: Cloud, { id }: Instance, volumeId: string): Promise<void> {
  await cloud.nova.send(`DELETE /servers/${id}/os-volume_attachments/${volumeId}`);
  await cloud.nova.waitForAction(id, "detach_volume");
  await expectDetached(cloud, volumeId);
}

async function expectDetached({ cinder, kelp }: Cloud, id: string, name = `volume-${id}`) {
  expect(await cinder.settle("volume", id)).toBe("available");
  expect((await kelp(`volume info ${name}`)).initiators).toEqual([]);
}

/** Returns the instance's device, whose serial number is the start of the volume's ID. */
async function findDisk({ guest }: Instance, volumeId: string): Promise<string> {
  const search = `grep -ls ${volumeId.slice(0, 20)} */serial`;
  const path = await guest.run(`cd /sys/block; until ${search}; do sleep 1; done`);
  return `/dev/${path.split("/")[0]}`;
}

async function readSize(instance: Instance, volumeId: string): Promise<number> {
  const disk = await findDisk(instance, volumeId);
  return Number(await instance.guest.run(`blockdev --getsize64 ${disk}`));
}

/** Writes random data, and returns its MD5 digest. */
async function writeExtent(instance: Instance, volumeId: string): Promise<string> {
  const { guest } = instance;
  const disk = await findDisk(instance, volumeId);
  await guest.run(`dd if=/dev/urandom of=/tmp/extent bs=1M count=${EXTENT.lengthMib}`);
  await guest.run(`dd if=/tmp/extent of=${disk} bs=1M seek=${EXTENT.offsetMib} conv=fsync`);
  return guest.run("md5sum /tmp/extent | head -c 32");
}

/** Returns the MD5 digest of the extent, as the instance reads it. */
async function readExtent(instance: Instance, volumeId: string): Promise<string> {
  const disk = await findDisk(instance, volumeId);
  const range = `bs=1M skip=${EXTENT.offsetMib} count=${EXTENT.lengthMib}`;
  await instance.guest.run(`dd if=${disk} of=/tmp/extent ${range}`);
  return instance.guest.run("md5sum /tmp/extent | head -c 32");
}

async function hashExtent(image: string): Promise<string> {
  const start = EXTENT.offsetMib * MIB;
  const end = start + EXTENT.lengthMib * MIB - 1;
  return hash("md5", await buffer(createReadStream(image, { start, end })));
}

async function exportVolume({ kelp }: Cloud, name: string): Promise<string> {
  const image = join(temporaryDirectory(), "image.raw");
  await kelp(`volume export ${name} ${image}`);
  return image;
}

async function readPoolUsage({ kelp }: Cloud) {
  return (await kelp("df")).pools.find(({ name = "" }) => name === "volumes");
}
