/** Three servers with systemd change their addresses. The owner runs only what Kelp prints. */
import { copyFileSync } from "node:fs";
import { basename, join } from "node:path";
import { beforeEach, describe, expect, test, vi } from "vitest";
import { buildCurrentDeb } from "../../deploy/debs.ts";
import { useCleanup } from "../../harness/cleanup.ts";
import { checkNamespaceSupport } from "../../harness/cluster/net-hosts.ts";
import { followAdvice } from "../../harness/health-advice.ts";
import { interopTool } from "../../harness/interop.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import type { Server } from "./server.ts";
import { Site, WAIT } from "./site.ts";

const root = useTemporaryDirectory(beforeEach);
const onCleanup = useCleanup();

async function startSite(): Promise<Site> {
  const site = new Site(root, [1, 1, 1]);
  onCleanup(() => site.close(".ci/out/addresses"));
  const [host1, ...others] = site.servers;
  const deb = buildCurrentDeb(root);
  copyFileSync(deb, join(site.directory, basename(deb)));
  await Promise.all(site.servers.map((server) => server.powerOn()));
  await Promise.all(site.servers.map((server) => site.follow(server, "apt install ./kelp_*.deb")));
  await site.follow(host1, "kelp bootstrap --address 10.0.0.1 --disk /mnt/disk*");
  for (const server of others) await site.follow(server, "kelp join TOKEN --disk /mnt/disk*");
  await site.startClients();
  await site.waitForHealth();
  return site;
}

/** Returns the command that every diagnostic suggests, with the new addresses filled in. */
async function readAdvice(site: Site, server: Server): Promise<string> {
  const { command } = JSON.parse(await server.run("! kelp health --json")).incidents[0];
  for (const source of ["! kelp status", "! kelp doctor", "systemctl status kelp | grep Status:"])
    await expect.poll(() => server.run(source), { ...WAIT, timeout: 60_000 }).toContain(command);
  return site.servers.reduce<string>(
    (text, { name, net }) => text.replace(`${name}=IP`, `${name}=${net.address}`),
    command,
  );
}

/** Checks the monitors' configuration, and each server's listeners and certificates. */
async function verifyAddresses(site: Site): Promise<void> {
  await site.waitForHealth();
  for (const server of site.servers) {
    const { address } = server.net;
    const script = `kelp znode get /zookeeper/config | grep -F =${address}:
      for port in 3260 10809; do ss -Hltn src ${address}:$port | grep .; done
      openssl s_client -connect ${address}:9000 -CAfile ca.pem -verify_ip ${address} -verify_return_error
      openssl verify -CAfile ca.pem -verify_ip ${address} /var/lib/kelp/tls/nbd.${server.name}.pem
      test -z "$(systemctl show --value --property=StatusText kelp)"`;
    await vi.waitFor(() => server.run(script), { ...WAIT, timeout: 60_000 });
  }
  // Only the active NFS server listens.
  await vi.waitFor(async () => {
    const holder = await site.waitForHolder();
    await holder.run(`ss -Hltn src ${holder.net.address}:2049 | grep .`);
  }, WAIT);
}

async function moveOneUnderLoad(site: Site): Promise<void> {
  const holder = await site.waitForHolder();
  holder.net.changeAddress(site.localize("10.0.0.21"));
  site.log(await holder.run("! kelp health"));
  site.log(await holder.run(await readAdvice(site, holder)));
  await verifyAddresses(site);
  const failures = await site.resume("the move of one host");
  expect(failures.filter((line) => line.startsWith("NFS"))).toEqual([]);
}

async function moveAllWhileOff(site: Site): Promise<void> {
  const [host1, host2, host3] = site.servers;
  await Promise.all(site.servers.map((server) => server.cutPower()));
  await site.clients.handOver();
  site.changeSubnet();
  await Promise.all(site.servers.map((server) => server.powerOn()));
  site.log(await host3.run("! kelp doctor"));
  const command = `${await readAdvice(site, host3)} --floating ${site.localize("10.0.0.100/24")}`;
  site.log(await host3.run(command));
  // The pending move must survive a power cut, and the command a kill.
  await host3.cutPower();
  await host3.powerOn();
  await host1.run(`${command} & until grep -q '"move"' /var/lib/kelp/host.json; do
    kill -0 $!; sleep 0.05; done; kill -KILL $!`);
  site.log(await host1.run(command));
  const output = await host2.run(command);
  site.log(output);
  const fix = "kelp fs set shared --clients LIST";
  expect(output).toContain(fix);
  expect(await host2.run("kelp fs info shared --json")).not.toContain(site.localize("10.0.0.0/"));
  await host2.run(fix.replace("LIST", site.localize("10.0.0.0/24")));
  const kelp = (...args: string[]) => host3.run(`kelp ${args.join(" ")}`);
  await followAdvice(kelp, "MOVE_UNCONFIRMED", { confirm: true });
  await verifyAddresses(site);
  await site.connectClients();
}

describe.skipIf(checkNamespaceSupport())("as root", { timeout: 25 * 60_000 }, () => {
  interopTool({ command: "linux.uml", debianPackage: "user-mode-linux" })("real hosts", () => {
    test("one address changes under load, and then all while the power is off", async () => {
      const site = await startSite();
      await moveOneUnderLoad(site);
      await moveAllWhileOff(site);
      site.log(await site.clients.verify());
    });
  });
});
