/** Servers die and disks move, and the owner runs only the commands that Kelp prints. */

import { copyFileSync } from "node:fs";
import { join } from "node:path";
import { beforeEach, describe, expect, test, vi } from "vitest";
import type { DiskView } from "../../../admin/view/schemas.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { buildCurrentDeb } from "../../deploy/debs.ts";
import { useCleanup } from "../../harness/cleanup.ts";
import { checkNamespaceSupport } from "../../harness/cluster/net-hosts.ts";
import { interopTool } from "../../harness/interop.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { Server } from "./server.ts";
import { Site, WAIT } from "./site.ts";

const root = useTemporaryDirectory(beforeEach);
const onCleanup = useCleanup();
const [DISK1, DISK2, DISK3] = ["/mnt/disk1", "/mnt/disk2", "/mnt/disk3"];

const diskOf = (server: Server, path: string) => assertDefined(server.disks.get(path), path);
const failureOf = (server: Server, line: string) => server.run(`if ${line} 2>&1; then exit 1; fi`);

/** Cuts the power, and boots with these devices, by mount point. */
async function rebootWith(server: Server, disks: Record<string, string>): Promise<void> {
  const fstab = Object.entries(disks).map(([path, device]) => `${device} ${path} ext4 nofail\n`);
  await server.run(
    `mkdir -p ${Object.keys(disks).join(" ")}; echo '${fstab.join("")}' > /etc/fstab; sync -f /`,
  );
  await server.cutPower();
  server.disks.clear();
  for (const [path, device] of Object.entries(disks)) server.disks.set(path, device);
  await server.powerOn();
}

async function listOsds(site: Site): Promise<Record<string, number>> {
  const disks: DiskView[] = JSON.parse(await site.servers[0].run("kelp disk ls --json"));
  return Object.fromEntries(disks.map(({ host, path, osd }) => [`${host}:${path}`, osd]));
}

async function waitForAdvice(site: Site, command: string): Promise<void> {
  await expect
    .poll(() => site.servers[0].run("kelp health --json || true"), WAIT)
    .toContain(command);
}

async function obtainJoinCommand(site: Site): Promise<string> {
  const output = await site.servers[0].run("kelp host replace host3");
  return assertDefined(/kelp join.*/.exec(output)?.[0], output).replace(
    "/dev/NAME...",
    "/mnt/disk*",
  );
}

async function settle(site: Site, event: string): Promise<void> {
  const readStatus = async () => JSON.parse(await site.servers[0].run("kelp status --json"));
  const tolerance = { service: { hosts: 1 }, data: { hosts: 2 } };
  await expect.poll(readStatus, WAIT).toMatchObject({ tolerance });
  await site.waitForHealth();
  expect((await site.resume(event)).filter((line) => line.startsWith("NFS"))).toEqual([]);
}

async function swapMountPoints(site: Site): Promise<void> {
  const [host3, before] = [site.servers[2], await listOsds(site)];
  await rebootWith(host3, { [DISK1]: diskOf(host3, DISK2), [DISK2]: diskOf(host3, DISK1) });
  await expect
    .poll(() => listOsds(site), WAIT)
    .toMatchObject({ [`host3:${DISK1}`]: before[`host3:${DISK2}`] });
  await settle(site, "the swap");
}

async function rejoinWhileRunning(site: Site, spare: Server): Promise<void> {
  const [host3, command] = [site.servers[2], await obtainJoinCommand(site)];
  expect(await failureOf(spare, command)).toContain(host3.net.address);
  const readPid = () => host3.run("systemctl show --value --property=MainPID kelp");
  const pid = await readPid();
  await host3.run(`mkdir -p /mnt/copy/store; cp ${DISK1}/osd.json /mnt/copy`);
  site.log(await failureOf(host3, `${command} /mnt/copy`));
  expect(await readPid()).toBe(pid);
  // After a remapping, the cluster cannot spare a host until every PG has reported again.
  const rejoin = () =>
    host3.run(command).then(
      () => true,
      (error) => void expect(String(error)).toContain("have not reported"),
    );
  await vi.waitUntil(rejoin, { ...WAIT, interval: 5_000 });
  expect(await readPid()).not.toBe(pid);
  await settle(site, "the rejoin");
}

async function replaceWithoutDisks(site: Site): Promise<void> {
  const [host3, before] = [site.servers[2], Object.values(await listOsds(site))];
  await host3.run("systemctl kill -s KILL kelp; systemctl stop kelp; rm -r /var/lib/kelp");
  for (const [path, device] of host3.disks)
    await vi.waitFor(() => host3.run(`umount -q ${path} || true; mkfs.ext4 -qF ${device}`), WAIT);
  await waitForAdvice(site, "kelp host replace host3");
  const command = await obtainJoinCommand(site);
  expect(await failureOf(host3, command)).toContain("--force");
  await host3.run("mount --all");
  for (const file of ["join.pending", "key", "host.json"])
    await host3.run(
      `${command} & while [ ! -e /var/lib/kelp/${file} ] && kill -0 $!; do sleep 0.01; done; kill -9 $!; wait`,
    );
  site.log(await host3.run(`${command} 2>&1`));
  await settle(site, "the replacement without disks");
  expect(Object.values(await listOsds(site))).toEqual(before);
}

async function replaceAtAnotherAddress(site: Site, spare: Server): Promise<void> {
  const [[host1, , host3], before] = [site.servers, await listOsds(site)];
  const readIdentities = (server: Server) => server.run("cat /mnt/disk*/osd.json");
  const [disks, identities] = [Object.fromEntries(host3.disks), await readIdentities(host3)];
  await host3.run(": > /etc/fstab; sync -f /");
  await host3.cutPower();
  host3.disks.clear();
  await rebootWith(spare, disks);
  await waitForAdvice(site, "kelp host replace host3");
  site.log(await spare.run(`${await obtainJoinCommand(site)} 2>&1`));
  await settle(site, "the replacement with disks");
  expect([await listOsds(site), await readIdentities(spare)]).toEqual([before, identities]);

  await host3.powerOn();
  await expect.poll(() => host3.run("systemctl is-active kelp || true"), WAIT).toBe("inactive");
  const quorum = await host1.run("kelp monitor ls --json");
  expect(quorum).toContain(`${spare.net.address}:`);
  expect(quorum).not.toContain(`${host3.net.address}:`);
  await settle(site, "the old machine's return");
}

async function moveDisk(site: Site, from: Server): Promise<void> {
  const [host1, host2] = site.servers;
  const [device, osd] = [diskOf(from, DISK2), (await listOsds(site))[`host3:${DISK2}`]];
  await rebootWith(from, { [DISK1]: diskOf(from, DISK1) });
  await waitForAdvice(site, "kelp disk add HOST:PATH");
  await rebootWith(host2, { ...Object.fromEntries(host2.disks), [DISK3]: device });
  await expect.poll(() => listOsds(site), WAIT).toHaveProperty([`host2:${DISK1}`]);
  const command = `kelp disk add host2:${DISK3} --yes`;
  const refusal = await failureOf(host1, command);
  site.log(refusal);
  await host2.run(assertDefined(/chown .*/.exec(refusal)?.[0], refusal));
  for (let run = 0; run < 2; run++) site.log(await host1.run(command));
  await settle(site, "the move");
  expect(await listOsds(site)).toMatchObject({ [`host2:${DISK3}`]: osd });
  await expect.poll(() => from.run("ls /var/lib/kelp/tls"), WAIT).not.toContain(`osd.${osd}.pem`);
}

describe.skipIf(checkNamespaceSupport())("as root", { timeout: 25 * 60_000 }, () => {
  interopTool({ command: "linux.uml", debianPackage: "user-mode-linux" })("real hosts", () => {
    test("mount points swap, a host is replaced, and a disk moves", async () => {
      const site = new Site(root, [1, 1, 2]);
      const spare = new Server({ name: "spare", root, net: site.spareNets[0], diskCount: 1 });
      onCleanup(() => spare.remove().finally(() => site.close(".ci/out/replacement")));
      const [host1, ...others] = site.servers;
      copyFileSync(buildCurrentDeb(root), join(site.directory, "kelp_current.deb"));
      const install = async (server: Server) => {
        await server.powerOn();
        if (server === spare)
          await server.run("useradd --system --uid 777 kelp || usermod --uid 777 kelp");
        await site.follow(server, "apt install ./kelp_*.deb");
      };
      await Promise.all([...site.servers, spare].map(install));
      await site.follow(host1, "kelp bootstrap --address 10.0.0.1 --disk /mnt/disk*");
      for (const server of others) await site.follow(server, "kelp join TOKEN --disk /mnt/disk*");
      await site.waitForHealth();
      await site.startClients();
      await settle(site, "the setup");
      await swapMountPoints(site);
      await rejoinWhileRunning(site, spare);
      await replaceWithoutDisks(site);
      await replaceAtAnotherAddress(site, spare);
      await moveDisk(site, spare);
      site.log(await site.clients.verify());
    });
  });
});
