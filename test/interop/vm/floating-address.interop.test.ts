/** Three joined hosts with a floating address, used by an S3 client and by Linux's NFS client. */
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { resolve } from "node:path";
import { beforeEach, describe, expect, test, vi } from "vitest";
import { openKeyring } from "../../../agent/layout/keyring.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { runAgentCommand } from "../../../cluster/coordination/agent-requests.ts";
import { AGENT_PORT } from "../../../cluster/coordination/host-store.ts";
import { Machine } from "../../agent/host/machine.ts";
import { S3Load } from "../../agent/host/s3-load.ts";
import { useCleanup } from "../../support/cleanup.ts";
import { checkNamespaceSupport, NetHosts } from "../../support/cluster/net-hosts.ts";
import { temporaryDirectory, useTemporaryDirectory } from "../../support/temporary-directory.ts";
import { bootGuest } from "./guest.ts";
import { buildGuestImage, describeWithGuest, NFS_MODULES } from "./guest-image.ts";

const { KELP_LONG } = process.env;
const WAIT = { timeout: 90_000, interval: 1_000 };
const root = useTemporaryDirectory(beforeEach);
const onCleanup = useCleanup();

class Site {
  readonly net = new NetHosts(3);
  readonly ip = this.ipOf(50);
  readonly #machines = this.net.hosts.map(
    (net, index) =>
      new Machine({ name: `host${index + 1}`, root, script: resolve("dist/cli/main.js"), net }),
  );

  constructor() {
    onCleanup(() => {
      for (const machine of this.#machines) machine.kill();
      this.net.remove();
    });
  }

  ipOf(number: number): string {
    return this.net.host(1).address.replace(/1$/, `${number}`);
  }

  host(number: number): Machine {
    return assertDefined(this.#machines[number - 1], `host${number}`);
  }

  readonly listHolders = (): number[] =>
    this.net.hosts.flatMap(({ namespace }, index) =>
      execFileSync("ip", ["-n", namespace, "address"]).includes(`${this.ip}/24`) ? index + 1 : [],
    );

  /** Restarts a daemon as `kelp restart --rolling` does. */
  async restart(kind: string, number: number): Promise<void> {
    const keyring = await openKeyring(this.host(1).pathOf("var/lib/kelp/key"));
    const agent = { keyring, uuid: `host${number}`, address: `${this.ipOf(number)}:${AGENT_PORT}` };
    await runAgentCommand(agent, { type: "restartDaemon", name: `${kind}.host${number}` });
  }

  /** Boots a guest on the hosts' bridge, and mounts the file system "shared". */
  async mount() {
    const [bridge = ""] = this.net.host(1).namespace.split("-");
    const { guest } = await bootGuest(
      ...["-drive", `file=${await buildGuestImage(temporaryDirectory())},format=raw,if=virtio`],
      ...["-netdev", `tap,id=net,ifname=${bridge}-g,script=no,downscript=no`],
      ...["-device", "virtio-net-pci,netdev=net,romfile="],
    );
    execFileSync("ip", ["link", "set", `${bridge}-g`, "master", bridge, "up"]);
    await guest.run(`for each in ${NFS_MODULES.join(" ")}; do insmod /$each.ko || exit; done`);
    await guest.run(`ip link set eth0 up && ip address add ${this.ipOf(60)}/24 dev eth0`);
    const command = await this.host(1).run(`kelp fs mount-command shared /mnt --server ${this.ip}`);
    await guest.run(command.trim().replace("sudo ", ""));
    return guest;
  }
}

/** Leaves the address on host2. Returns the output of `kelp bootstrap`. */
async function formCluster(site: Site): Promise<string> {
  const [first, options] = [site.host(1), "--disk /mnt/disk1 --no-nbd"];
  const banner = await first.run(`kelp bootstrap --address ${site.ipOf(1)} ${options}`);
  const join = `kelp join ${/kelp1_\S+/.exec(banner)?.[0]} ${options}`;
  const set = (ip: string) => `kelp endpoint set --name s3.example.test --address ${ip}/24`;
  expect((await first.try(set(site.ipOf(254)))).err).toMatch(/already\sin\s+use/);
  expect(await first.json("kelp endpoint info")).toEqual({});
  await first.run(set(site.ip));
  await site.host(2).run(join);
  expect(site.listHolders()).toEqual([1]);
  await site.restart("gateway", 1);
  expect(site.listHolders()).toEqual([2]);
  // Host2 has no monitor yet.
  const getDashboard = `curl -fsS --cacert /var/lib/kelp/tls/ca.pem https://${site.ip}:9080/`;
  await vi.waitFor(() => first.run(getDashboard), WAIT);
  await site.host(3).run(join);
  await first.run(
    `kelp s3 mb s3://photos; kelp fs create shared --clients ${site.ipOf(60)} --no-root-squash`,
  );
  return banner;
}

describe.skipIf(!KELP_LONG || checkNamespaceSupport())("as root", { timeout: 600_000 }, () => {
  describeWithGuest("floating address", () => {
    test("clients follow restarts, maintenance and a power loss", async () => {
      const site = new Site();
      const banner = await formCluster(site);
      const guest = await site.mount();
      const load = new S3Load({
        endpoints: [`https://${site.ip}:9000`],
        bucket: "photos",
        ca: readFileSync(site.host(1).pathOf("var/lib/kelp/tls/ca.pem"), "utf8"),
        credentials: {
          accessKeyId: /access key +(\S+)/.exec(banner)?.[1] ?? "",
          secretAccessKey: /secret key +(\S+)/.exec(banner)?.[1] ?? "",
        },
      });
      onCleanup(() => load.close());
      const write = async (step: string): Promise<void> => {
        const startMs = performance.now();
        await guest.run(`echo ${step} >> /mnt/steps`);
        const [nfsMs, s3Ms] = [performance.now() - startMs, load.longestMs].map(Math.round);
        process.stdout.write(`${step}: NFS write ${nfsMs} ms, longest S3 request ${s3Ms} ms\n`);
      };
      await expect
        .poll(() => site.host(3).run("kelp health --detail"), WAIT)
        .toContain("HEALTH_OK");

      const readPid = () => site.host(2).run("cat /var/lib/kelp/address/pid");
      const keepalivedPid = await readPid();
      await site.restart("agent", 2);
      await expect.poll(() => site.host(3).run("kelp host ls"), WAIT).toContain("host2 holds");
      expect(await readPid()).toBe(keepalivedPid);
      await site.host(3).run("kelp host maintenance enter host2");
      await expect.poll(site.listHolders, WAIT).toEqual([1]);
      await write("maintenance");
      await site.host(3).run("kelp host maintenance exit host2");
      await site.restart("nfs", 1);
      await write("restart");

      // The holder's kernel acknowledges a call that its stopped server never answers.
      const [holder = 0] = site.listHolders();
      expect(holder).toBeGreaterThan(1);
      await site.host(holder).run("kill -STOP $(pgrep --ns $$ --nslist net -f 'nfs ru[n]')");
      const writing = write("power");
      await expect
        .poll(() => site.host(holder).run("ss -Htn sport = 2049"), { ...WAIT, interval: 50 })
        .toMatch(/ESTAB +[1-9]/);
      site.net.host(holder).disconnect();
      site.host(holder).kill();
      await writing;
      await load.stop();
      await write("end");
      await load.verify();
      expect(load.errors).toEqual([]);
      const steps = await guest.run("echo 3 > /proc/sys/vm/drop_caches; xargs < /mnt/steps");
      expect(steps).toContain("maintenance restart power end");
      await site.host(1).run("kelp endpoint rm --yes");
      await expect.poll(site.listHolders, WAIT).toEqual([holder]);
    });
  });
});
