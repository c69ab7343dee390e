/** Changes of address without systemd. test/campaigns/story has those of three packaged servers. */
import { readFileSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { beforeEach, describe, expect, test } from "vitest";
import { REPLICATION_INTERVAL_MS } from "../../../gateway/replication/replicator.ts";
import { useCleanup } from "../../harness/cleanup.ts";
import { checkNamespaceSupport, NetHosts } from "../../harness/cluster/net-hosts.ts";
import { KELP_SCRIPT } from "../../harness/kelp-script.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { Machine } from "./machine.ts";

const { KELP_LONG } = process.env;
const POLL = { timeout: 90_000, interval: 2_000 };
const OPTIONS = "--disk /mnt/disk1 --no-nbd --no-nfs";
const root = useTemporaryDirectory(beforeEach);
const onCleanup = useCleanup();

function createHosts() {
  const network = new NetHosts(4);
  onCleanup(network.remove);
  const create = (number: number) => {
    const net = network.host(number);
    const machine = new Machine({ name: `host${number}`, root, script: KELP_SCRIPT, net });
    onCleanup(() => machine.kill());
    return Object.assign(machine, { net });
  };
  const ip = (number: number) => network.ipOf(number);
  return { ip, hosts: [create(1), create(2), create(3), create(4)] as const };
}

const waitFor = (host: Machine, command: string, text: string) =>
  expect.poll(() => host.run(command), POLL).toContain(text);
const readLayout = (host: Machine) => readFileSync(host.pathOf("var/lib/kelp/host.json"), "utf8");

const CONFIG = "kelp znode get /zookeeper/config";

/** Starts a server and two witnesses. The fourth machine is a spare. */
async function startMonitors() {
  const { ip, hosts } = createHosts();
  const { token } = await hosts[0].json(`kelp bootstrap --address ${ip(1)} ${OPTIONS}`);
  for (const host of hosts.slice(1, 3)) await host.run(`kelp join ${token} --witness`);
  await waitFor(hosts[0], CONFIG, `server.3=${ip(3)}:`);
  // An agent saves the members a moment later.
  for (const host of hosts.slice(0, 3))
    await expect.poll(() => readLayout(host), POLL).toContain("server.3=");
  return { ip, hosts };
}

const readAddresses = async (host: Machine) =>
  (await host.json("kelp host ls")).flatMap((each: { addresses: string[] }) => each.addresses);

describe.skipIf(checkNamespaceSupport())("as root", { timeout: 600_000 }, () => {
  test("a copy is refused while the original runs, and then writes nothing off-site", async () => {
    const { ip, hosts } = createHosts();
    const [original, copy, vault] = hosts;
    await original.run(`kelp bootstrap --address ${ip(1)} ${OPTIONS}`);
    await vault.run(`kelp bootstrap --address ${ip(3)} ${OPTIONS}; kelp auth ca > ${root}/ca.pem`);
    const keysOf = (name: string) =>
      `--access-key ${name.repeat(4)} --secret-key ${name.repeat(8)}`;
    for (const name of ["vault", "away"]) {
      await vault.run(`kelp user create ${name} ${keysOf(name)}`);
      const url = `https://${ip(3)}:9000 --ca-file ${root}/ca.pem`;
      await original.run(`kelp remote create ${name} ${url} ${keysOf(name)}`);
    }
    await original.run(`kelp bucket create photos; kelp bucket replicate photos away/photos
      kelp backup enable vault/backups --every 5s --keep 20m --no-lock --yes
      kelp config set monitor anonymous-clients ${ip(1)}
      kelp down --yes; cp -a /mnt ${copy.pathOf("")}; cp -a /var/lib ${copy.pathOf("var")}
      kelp agent --detach`);
    await waitFor(original, "kelp host ls", "agent");
    const [command, before] = [`kelp host set-address host1=${ip(2)}`, readLayout(copy)];
    for (const refused of [command, `${command} host9=${ip(9)}`, `${command}0`, `${command}x`])
      expect((await copy.try(refused)).isSuccess, refused).toBe(false);
    expect(readLayout(copy)).toBe(before);

    original.kill();
    const listBackups = () => vault.run(`kelp s3 ls -r s3://backups ${keysOf("vault")}`);
    const listReplicas = `kelp s3 ls s3://photos ${keysOf("away")}`;
    const backups = await listBackups();
    const outdated = [{ addresses: [ip(1)] }];
    expect(await copy.json(command)).toMatchObject({ isPending: false, isPaused: true, outdated });
    await waitFor(copy, `kelp s3 cp ${root}/ca.pem s3://photos/late`, "late");
    expect((await copy.try("kelp backup run")).err).toContain("confirm-move");
    await delay(5 * REPLICATION_INTERVAL_MS);
    expect(await vault.run(listReplicas)).not.toContain("late");
    expect(await listBackups()).toBe(backups);
    await copy.run("kelp host confirm-move --yes");
    await waitFor(vault, listReplicas, "late");
    await expect.poll(listBackups, POLL).not.toBe(backups);

    await copy.run("kelp down --yes; cp /var/lib/kelp/key /mnt; rm -r /var/lib/kelp");
    copy.net.changeAddress(ip(12));
    const recover = "kelp cluster recover --key-file /mnt/key --disk /mnt/disk1 --force";
    await copy.run(`${recover} --address ${ip(12)}`);
    await waitFor(copy, "kelp health --json", "MOVE_UNCONFIRMED");
    await waitFor(copy, "kelp s3 cp s3://photos/late -", "CERTIFICATE");
  });

  test("hosts swap addresses, and a storage host needs the cluster key's consent", async () => {
    const { ip, hosts } = await startMonitors();
    const [host1, host2, host3, host4] = hosts;
    await host4.run(`kelp join ${(await host1.json("kelp host add")).token} ${OPTIONS}`);
    await host1.run("kelp bucket create photos; echo early | kelp s3 cp - s3://photos/early");

    host4.net.changeAddress(ip(14));
    const command = `kelp host set-address host4=${ip(14)}`;
    expect(await host4.json(command)).toMatchObject({ isPending: true });
    expect(await host1.json(command)).toMatchObject({ isPaused: false });
    await waitFor(host4, "openssl x509 -text -in /var/lib/kelp/tls/gateway.host4.pem", ip(14));
    // Without a quorum, a move starts from the addresses that the agent has saved.
    const peers = host1.pathOf("var/lib/kelp/tls/peers");
    await expect.poll(() => readFileSync(peers, "latin1"), POLL).toContain(`${ip(14)}:`);

    // Two monitors swap, the storage host moves back, and host3 misses it all.
    for (const host of hosts) host.kill();
    host1.net.changeAddress(ip(2));
    host2.net.changeAddress(ip(1));
    host4.net.changeAddress(ip(4));
    const swap = `kelp host set-address host1=${ip(2)} host2=${ip(1)} host4=${ip(4)}`;
    for (const host of [host4, host1, host1, host2]) await host.run(swap);
    await waitFor(host1, CONFIG, `server.1=${ip(2)}:`);
    host2.kill();
    await host3.run("kelp agent --detach");
    await waitFor(host3, `${CONFIG} | grep server.2`, `${ip(1)}:`);
    await waitFor(host3, "kelp host ls | grep host4", "1/1");
    await waitFor(host1, "kelp s3 cp s3://photos/early -", "early");

    await host1.run("kelp auth revoke agent.host4");
    host4.net.changeAddress(ip(14));
    expect((await host4.try(command)).err).toMatch(/replace\s+host4/);
  });

  test.runIf(KELP_LONG)("abandoned moves, copies and old machines move no host", async () => {
    const { ip, hosts } = await startMonitors();
    const [host1, , host3, spare] = hosts;
    const original = [ip(1), ip(2), ip(3)];
    host3.kill();
    await host3.run(`cp -a /var/lib ${spare.pathOf("var")}`);
    host3.net.disconnect();
    host3.net.changeAddress(ip(13));
    await host3.run(`kelp host set-address host2=${ip(12)} host3=${ip(13)}`);
    host3.kill();
    host3.net.changeAddress(ip(3));
    host3.net.reconnect();
    await host3.run(`kelp host set-address host3=${ip(3)}`);
    expect(await readAddresses(host1), "abandoned").toEqual(original);

    const takeOver = `kelp host set-address host3=${ip(4)}`;
    spare.net.disconnect();
    await spare.run(takeOver);
    spare.net.reconnect();
    await expect.poll(() => spare.listPids(), POLL).toEqual([]);
    expect(JSON.parse(readLayout(spare))).not.toHaveProperty("move");
    expect(await readAddresses(host1), "copy").toEqual(original);

    for (const host of [spare, host3]) host.kill();
    const { token } = await host1.json("kelp host replace host3");
    await host3.run(`rm -r /var/lib/kelp; kelp join ${token}`);
    host3.kill();
    expect((await spare.try(takeOver)).isSuccess, "replaced").toBe(false);
    expect(await readAddresses(host1)).toEqual(original);
  });

  test.runIf(KELP_LONG)("a move survives a typo, and a host that never returns", async () => {
    const { ip, hosts } = await startMonitors();
    const [host1, host2, host3] = hosts;
    for (const [index, host] of hosts.entries()) {
      host.kill();
      host.net.changeAddress(ip(11 + index));
    }
    // Without its list of peers, host2 can name only itself.
    await host2.run(`rm /var/lib/kelp/tls/peers; kelp host set-address host2=${ip(12)}`);
    await host3.run(`kelp host set-address host1=${ip(11)} host3=${ip(13)}; kelp down --yes`);
    await host1.run(`kelp host set-address host1=${ip(11)} host2=${ip(12)} host3=${ip(31)}`);
    await waitFor(host1, "kelp host ls --json", ip(31));
    await host3.run("kelp agent --detach");
    await waitFor(host1, CONFIG, `server.3=${ip(13)}:`);

    host3.kill();
    host3.net.changeAddress(ip(23));
    await host1.run(`kelp host set-address host3=${ip(23)}`);
    const { token } = await host1.json("kelp host replace host3");
    await host3.run(`rm -r /var/lib/kelp; kelp join ${token}`);
    await waitFor(host1, CONFIG, `server.3=${ip(23)}:`);
    host2.kill();
    await waitFor(host3, "kelp host confirm-move --yes; echo done", "done");
  });
});
