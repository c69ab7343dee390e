/**
 * A CloudStack instance on Kelp file systems, with a real management server and KVM agent. Needs
 * root, Java 17, the packages and guest kernel of the `vm` stage, and CloudStack 4.22:
 *
 * - KELP_CLOUDSTACK is the API of a disposable management server, as in cloudstack.interop.test.ts.
 *   Run the test in that server's network namespace. It leaves a disabled zone behind.
 * - KELP_CLOUDSTACK_AGENT is a directory with the KVM agent's JAR files in `lib`, and CloudStack's
 *   `scripts` directory.
 *
 * The agent reboots its machine if its storage heartbeat fails, so it runs in User-Mode Linux.
 */
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { connect } from "node:net";
import { describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { expectWrittenFiles, startWriting, waitForFiles } from "../vm/file-writer.ts";
import { Guest } from "../vm/guest.ts";
import { Site } from "../vm/site.ts";
import { API_URL, logIn } from "./cloudstack-api.ts";
import {
  AGENT_DIRECTORY,
  AGENT_LOG,
  createZone,
  POLL,
  registerTemplate,
  startKvmHost,
} from "./cloudstack-zone.ts";
import { installFiles } from "./compute-host.ts";

const GIB = 2 ** 30;
const TIMEOUT_MS = 45 * 60_000;
/** The range that the instance writes on its data disk. It spans the disk's original end. */
const EXTENT = { offsetMib: 1_020, lengthMib: 8 };

type Cloud = Awaited<ReturnType<typeof startCloud>>;

const isMissing = API_URL === "" || AGENT_DIRECTORY === "";

describe.skipIf(isMissing)("CloudStack (needs KELP_CLOUDSTACK and KELP_CLOUDSTACK_AGENT)", () => {
  test("an instance keeps its disks through failures", { timeout: TIMEOUT_MS }, async () => {
    const cloud = await startCloud();
    const { api, primary, shell, site, zoneid } = cloud;
    const checkImage = (file: string) => shell.run(`qemu-img check ${primary.path}/${file}`);

    // Create an instance, and attach, grow and snapshot a disk.
    const { id, instancename } = await deployInstance(cloud);
    let guest = await openConsole(cloud, instancename, 7_001);
    const { diskoffering } = await api("listDiskOfferings", { name: "Custom" });
    const disk = { name: "data", zoneid, diskofferingid: diskoffering[0].id, size: "1" };
    const data = (await api("createVolume", disk)).volume.id;
    await api("attachVolume", { id: data, virtualmachineid: id });
    await expect.poll(() => guest.run("blockdev --getsize64 /dev/vdb"), POLL).toBe(`${GIB}`);
    await api("resizeVolume", { id: data, size: "2" });
    await expect.poll(() => guest.run("blockdev --getsize64 /dev/vdb"), POLL).toBe(`${2 * GIB}`);
    const original = await writeExtent(guest);
    const { snapshot } = await api("createSnapshot", { volumeid: data });
    expect(snapshot.state).toBe("BackedUp");
    await shell.run(`mkdir secondary && mount -t nfs ${site.ip}:/secondary secondary`);
    expect(await shell.run("qemu-img check secondary/snapshots/*/*/*")).toContain("No errors");

    // Servers fail while the instance is writing. The host that loses power stays down.
    await startWriting(guest);
    let fileCount = await waitForFiles(guest, 3);
    for (const fault of ["kill -9", "power loss"]) {
      await expect.poll(() => site.host(1).run("kelp health"), POLL).toContain("HEALTH_OK");
      const [holder = 0] = site.listHolders();
      if (fault === "kill -9")
        for (const kind of ["osd", "nfs"])
          await site.host(holder).run(`kill -9 $(pgrep --ns $$ --nslist net -f '${kind} ru[n]')`);
      else {
        site.net.host(holder).disconnect();
        site.host(holder).kill();
      }
      const startMs = performance.now();
      const faultTime = Number(await shell.run("date +%s"));
      fileCount = await waitForFiles(guest, 3);
      const stallMs = Math.round(performance.now() - startMs);
      process.stdout.write(`the instance wrote again ${stallMs} ms after ${fault}\n`);
      const readHeartbeat = async () => Number(await shell.run(`cat ${primary.path}/KVMHA/hb-*`));
      await expect.poll(readHeartbeat, POLL).toBeGreaterThan(faultTime + stallMs / 1_000);
      await expect(checkImage(data)).rejects.toThrow('Failed to get shared "write" lock');
    }
    const overwritten = await writeExtent(guest);

    // Both disks and the snapshot are intact after a restart.
    await api("stopVirtualMachine", { id });
    for (const { path } of (await api("listVolumes", { virtualmachineid: id })).volume)
      expect(await checkImage(path)).toContain("No errors");
    await api("startVirtualMachine", { id });
    guest = await openConsole(cloud, instancename, 7_002);
    await expectWrittenFiles(guest, fileCount);
    expect(await readExtent(guest, "/dev/vdb")).toBe(overwritten);
    const { volume: copy } = await api("createVolume", { name: "copy", snapshotid: snapshot.id });
    await api("attachVolume", { id: copy.id, virtualmachineid: id });
    expect(await readExtent(guest, "/dev/vdc")).toBe(original);

    // Destroying the instance deletes its disks.
    const { volume: volumes } = await api("listVolumes", { virtualmachineid: id });
    await api("destroyVirtualMachine", { id, expunge: "true", volumeids: `${data},${copy.id}` });
    for (const { path } of volumes)
      await expect.poll(() => shell.run(`ls ${primary.path}`), POLL).not.toContain(path);

    // The agent logs each failed heartbeat, and reboots the host after five in a row.
    expect(await shell.run(`cat ${AGENT_LOG}`)).not.toContain("Write heartbeat for pool");
    await api("enableStorageMaintenance", { id: primary.id });
    expect(await shell.run("cat /proc/mounts")).not.toContain(primary.path);
  });
});

/** Follows docs/how-to/clouds.md. Everything stops at the end of the test. */
async function startCloud() {
  const site = new Site();
  const api = await logIn("admin", "password");
  const name = `kelp-${randomUUID()}`;
  const zone = await createZone(api, site.net, name);
  const [{ address, shell }] = await Promise.all([
    startKvmHost(api, site.net, name),
    formCluster(site),
  ]);
  const guide = readFileSync("docs/how-to/clouds.md", "utf8");
  const config = assertDefined(/\[ Server [^`]*/.exec(guide)?.[0], "nfsmount.conf in the guide");
  await installFiles(shell, { "/etc/nfsmount.conf": config.replace("192.0.2.100", site.ip) });
  const url = `nfs://${site.ip}`;
  const { storagepool } = await api("createStoragePool", { name, url: `${url}/primary`, ...zone });
  const { zoneid } = zone;
  await api("addImageStore", { name, provider: "NFS", url: `${url}/secondary`, zoneid });
  const primary = { id: storagepool.id, path: `/mnt/${storagepool.id}` };
  expect(await shell.run(`findmnt --output OPTIONS ${primary.path}`)).toMatch(/vers=4\.2.*,hard/);
  return { address, api, primary, shell, site, zoneid };
}

async function formCluster(site: Site): Promise<void> {
  const [first, options] = [site.host(1), "--disk /mnt/disk1 --no-nbd"];
  const banner = await first.run(`kelp bootstrap --address ${site.ipOf(1)} ${options}`);
  await first.run(`kelp endpoint set --name s3.example.test --address ${site.ip}/24`);
  for (const name of ["primary", "secondary"])
    await first.run(`kelp fs create ${name} --clients ${site.ipOf(0)}/24 --no-root-squash`);
  for (const number of [2, 3])
    await site.host(number).run(`kelp join ${/kelp1_\S+/.exec(banner)?.[0]} ${options}`);
}

/** An L2 network needs no virtual router. */
async function deployInstance({ api, site, zoneid }: Cloud) {
  const offerings = await api("listNetworkOfferings", { name: "DefaultL2NetworkOffering" });
  const l2 = offerings.networkoffering.find(({ name = "" }) => name === "DefaultL2NetworkOffering");
  const { network } = await api("createNetwork", { name: "l2", networkofferingid: l2.id, zoneid });
  const size = { cpunumber: "1", cpuspeed: "500", memory: "256" };
  const { serviceoffering } = await api("createServiceOffering", { name: "tiny", ...size });
  const { virtualmachine } = await api("deployVirtualMachine", {
    templateid: await registerTemplate(api, site.net, zoneid),
    serviceofferingid: serviceoffering.id,
    networkids: network.id,
    zoneid,
  });
  expect(virtualmachine.state).toBe("Running");
  return virtualmachine;
}

async function openConsole({ address, shell }: Cloud, domain: string, port: number) {
  const terminal = await shell.run(`virsh ttyconsole ${domain}`);
  await shell.run(`socat TCP-LISTEN:${port} ${terminal},rawer &>socat.log &`);
  await shell.run(`until ss -Hltn sport = ${port} | grep .; do sleep 1; done`);
  return Guest.waitForBoot(connect(port, address), POLL.timeout);
}

/** Writes random data to the data disk, and returns its MD5 digest. */
async function writeExtent(guest: Guest): Promise<string> {
  await guest.run(`dd if=/dev/urandom of=/tmp/extent bs=1M count=${EXTENT.lengthMib}`);
  await guest.run(`dd if=/tmp/extent of=/dev/vdb bs=1M seek=${EXTENT.offsetMib} conv=fsync`);
  return guest.run("md5sum </tmp/extent");
}

async function readExtent(guest: Guest, device: string): Promise<string> {
  await guest.run(`until [ -e ${device} ]; do sleep 1; done`);
  const range = `bs=1M skip=${EXTENT.offsetMib} count=${EXTENT.lengthMib}`;
  await guest.run(`dd if=${device} of=/tmp/extent ${range}`);
  return guest.run("md5sum </tmp/extent");
}
