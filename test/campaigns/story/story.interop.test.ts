/** The life of a small cluster that is installed from the Debian package and runs under systemd. */
import { once } from "node:events";
import { copyFileSync, readdirSync, rmSync } from "node:fs";
import { connect } from "node:net";
import { basename, join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { beforeEach, describe, expect, test, vi } from "vitest";
import { buildCurrentDeb, buildPatchedDeb } from "../../deploy/debs.ts";
import { useCleanup } from "../../harness/cleanup.ts";
import { checkNamespaceSupport } from "../../harness/cluster/net-hosts.ts";
import { interopTool } from "../../harness/interop.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import type { Server } from "./server.ts";
import { Site, WAIT } from "./site.ts";

const TIMEOUT_MS = 25 * 60_000;
const root = useTemporaryDirectory(beforeEach);
const onCleanup = useCleanup();

async function install(site: Site, deb: string): Promise<void> {
  for (const name of readdirSync(site.directory))
    if (name.endsWith(".deb")) rmSync(join(site.directory, name));
  copyFileSync(deb, join(site.directory, basename(deb)));
  await Promise.all(site.servers.map((server) => site.follow(server, "apt install ./kelp_*.deb")));
}

async function startWithOneServer(name: string, disks: [number, number, number]): Promise<Site> {
  const site = new Site(root, disks);
  onCleanup(() => site.close(join(".ci/out", name)));
  await Promise.all(site.servers.map((server) => server.powerOn()));
  await install(site, buildCurrentDeb(root));
  await site.follow(
    site.servers[0],
    "kelp bootstrap --address 10.0.0.1 --disk /mnt/disk*",
    "cp /var/lib/kelp/key /root/kelp.key",
  );
  // The owner moves this copy elsewhere. Here, it must survive the power cuts.
  await site.servers[0].run("sync /root/kelp.key");
  await site.startClients();
  return site;
}

async function waitForTolerance(site: Site, tolerance: object): Promise<void> {
  const readStatus = async () => JSON.parse(await site.servers[0].run("kelp status --json"));
  await expect.poll(readStatus, WAIT).toMatchObject({ tolerance });
  await site.waitForHealth();
}

async function replaceFailedDisk(site: Site): Promise<void> {
  const [host1] = site.servers;
  const device = host1.disks.get("/mnt/disk3");
  host1.failDisks("/mnt/disk3");
  site.log("a disk fails");
  await expect
    .poll(() => host1.run("kelp health --json || true"), WAIT)
    .toMatch(new RegExp(`DISK_FAILED.*host1.*/mnt/disk3.*${device}`, "s"));
  site.log("health names the disk");
  await vi.waitFor(() => host1.run("umount /mnt/disk3"), WAIT);
  await host1.run(`mkfs.ext4 -qF ${device}; mount /mnt/disk3`);
  await site.follow(host1, "kelp disk replace host1:/mnt/disk3");
  await site.waitForHealth();
  expect.soft(await site.resume("the replacement")).toEqual([]);
}

/** A hard NFS mount waits through any outage. The other clients give up after their retries. */
async function resumeAfterOutage(site: Site, event: string): Promise<void> {
  expect((await site.resume(event)).filter((line) => line.startsWith("NFS"))).toEqual([]);
}

async function losePower(site: Site, server: Server): Promise<void> {
  // Like a client that waits for a response, this one sends nothing.
  const silent = connect(9_000, site.localize("10.0.0.100"));
  silent.on("error", () => site.log("a silent client is reset")).resume();
  await once(silent, "connect");
  const wasHolder = server === (await site.waitForHolder());
  await delay(3_000);
  site.log(`${server.name} loses power`);
  await Promise.all([resumeAfterOutage(site, "the power loss"), server.cutPower()]);
  if (wasHolder) await expect.poll(() => silent.errored).toMatchObject({ code: "ECONNRESET" });
  silent.destroy();
  await server.powerOn();
  await site.waitForHealth();
  await resumeAfterOutage(site, "its return");
}

async function upgrade(site: Site): Promise<void> {
  const previous = `*/kelp-${await site.servers[0].run("kelp --version")}.??????/*`;
  await install(site, buildPatchedDeb(root));
  await site.follow(site.servers[1], "kelp restart --rolling");
  for (const server of site.servers) {
    const outdated = await server.run(`find /proc/[0-9]*/exe -lname '${previous}' || true`);
    const supervisor = await server.run("systemctl show --value --property=MainPID kelp");
    expect.soft(outdated).toBe(`/proc/${supervisor}/exe`);
  }
  expect.soft(await site.resume("the upgrade")).toEqual([]);
}

async function loseAllPower(site: Site): Promise<void> {
  site.log("all hosts lose power");
  await Promise.all(site.servers.map((server) => server.cutPower()));
  await Promise.all(site.servers.map((server) => server.powerOn()));
  await site.waitForHealth();
  await resumeAfterOutage(site, "the restart");
}

async function loseAllMonitors(site: Site): Promise<void> {
  const [host1, ...others] = site.servers;
  const destroy = "systemctl kill -s KILL kelp; systemctl stop kelp; rm -r /var/lib/kelp";
  await Promise.all(site.servers.map((server) => server.run(destroy)));
  site.log("all hosts lose /var/lib/kelp");
  for (const server of others) {
    await site.follow(server, "kelp osd extract --dir /mnt/disk* --out /root/extracts/");
    await server.run("cp -r /root/extracts .");
  }
  await host1.run("cp -r extracts /root");
  await site.follow(
    host1,
    "kelp cluster recover /root/extracts/* --key-file /root/kelp.key --disk /mnt/disk* --systemd",
  );
  for (const server of others) {
    await site.follow(host1, `kelp host replace ${server.name}`);
    await site.follow(server, "kelp join TOKEN --disk /mnt/disk* --systemd");
  }
  await site.waitForHealth();
  await resumeAfterOutage(site, "the recovery");
}

/** The witness and the clients still reach both hosts. */
async function partitionStorageHosts(site: Site): Promise<void> {
  const [{ net: first }, { net: second }] = site.servers;
  site.log("host1 and host2 are partitioned");
  first.setFirewall([`INPUT -s ${second.address} -j DROP`]);
  second.setFirewall([`INPUT -s ${first.address} -j DROP`]);
  await resumeAfterOutage(site, "the partition");
  const holder = await site.waitForHolder();
  for (let round = 0; round < 15; round++) {
    await site.clients.waitForWrites();
    expect((await site.waitForHolder()).name).toBe(holder.name);
  }
  await resumeAfterOutage(site, "a while");
  for (const net of [first, second]) net.setFirewall([]);
  await site.waitForHealth();
}

async function freezeKeeper(site: Site): Promise<void> {
  const holder = await site.waitForHolder();
  await holder.run("systemctl kill --signal=STOP kelp-address");
  site.log(`the keeper and keepalived of ${holder.name} hang`);
  await expect.poll(async () => (await site.waitForHolder()).name, WAIT).not.toBe(holder.name);
  await site.waitForHealth();
  await resumeAfterOutage(site, "the hang");
}

describe.skipIf(checkNamespaceSupport())("as root", { timeout: TIMEOUT_MS }, () => {
  interopTool({ command: "linux.uml", debianPackage: "user-mode-linux" })("real hosts", () => {
    test("one server grows to three, and outlives failures and an upgrade", async () => {
      const site = await startWithOneServer("three-servers", [4, 1, 1]);
      const [host1, ...others] = site.servers;
      await waitForTolerance(site, { data: { hosts: 0, disks: 2 } });
      await replaceFailedDisk(site);
      for (const server of others) await site.follow(server, "kelp join TOKEN --disk /mnt/disk*");
      await waitForTolerance(site, { service: { hosts: 1 }, data: { hosts: 2 } });
      site.log(await host1.run("kelp status; kelp host ls; kelp doctor || true"));
      expect.soft(await site.resume("the growth")).toEqual([]);
      await losePower(site, await site.waitForHolder());
      await upgrade(site);
      await loseAllPower(site);
      await loseAllMonitors(site);
      site.log(await site.clients.verify());
    });

    test("two servers and a witness outlive a partition and the loss of any one", async () => {
      const site = await startWithOneServer("witness", [2, 2, 0]);
      await site.follow(site.servers[1], "kelp join TOKEN --disk /mnt/disk*");
      await site.follow(site.servers[2], "kelp join TOKEN --witness");
      await waitForTolerance(site, { service: { hosts: 1, disks: 2 } });
      await partitionStorageHosts(site);
      await freezeKeeper(site);
      for (const server of site.servers) await losePower(site, server);
      site.log(await site.clients.verify());
    });
  });
});
