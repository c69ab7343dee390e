/** Three joined hosts with three floating addresses and the real keepalived, under S3 load. */
import { readFileSync } from "node:fs";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { checkNamespaceSupport } from "../../harness/cluster/net-hosts.ts";
import { interopTool } from "../../harness/interop.ts";
import { Site } from "../../interop/vm/site.ts";
import { type LoadOptions, S3Load } from "../host/s3-load.ts";

const { KELP_LONG } = process.env;
const NAME = "s3.example.test";
const CA_FILE = "/var/lib/kelp/tls/ca.pem";
/** Finds processes on one host. */
const PGREP = "pgrep --ns $$ --nslist net -f";
/** Covers a hold-down that has doubled twice. */
const WAIT = { timeout: 240_000, interval: 1_000 };

/** Sets the addresses on a single host, which the others then join. Returns the S3 credentials. */
async function formCluster(site: Site, ips: readonly string[]) {
  const [first, options] = [site.host(1), "--disk /mnt/disk1 --no-nbd"];
  const banner = await first.run(`kelp bootstrap --address ${site.ipOf(1)} ${options}`);
  const find = (pattern: RegExp) => pattern.exec(banner)?.[1] ?? "";
  const set = (list: readonly string[]) =>
    `kelp endpoint set --name ${NAME} --address ${list.map((ip) => `${ip}/24`).join(" ")}`;
  await first.run(set([site.ip]));
  expect((await first.try(set([site.ip, site.ipOf(254)]))).err).toMatch(/already\sin\s+use/);
  await first.run(`${set(ips)}; kelp config set gateway workers 2`);
  for (const number of [2, 3])
    await site.host(number).run(`kelp join ${find(/(kelp1_\S+)/)} ${options}`);
  return { accessKeyId: find(/access key +(\S+)/), secretAccessKey: find(/secret key +(\S+)/) };
}

/** Each client resolves the name to only one address, so it cannot evade one that has no holder. */
async function startLoads(
  site: Site,
  ips: readonly string[],
  credentials: LoadOptions["credentials"],
) {
  const ca = readFileSync(site.host(1).pathOf(CA_FILE), "utf8");
  const loads: S3Load[] = [];
  for (const [index, ip] of ips.entries()) {
    const bucket = `load${index}`;
    await site.host(1).run(`kelp bucket create s3://${bucket}`);
    const load = new S3Load({ endpoints: [`https://${NAME}:9000`], ip, bucket, ca, credentials });
    onTestFinished(() => load.close());
    loads.push(load);
  }
  return loads;
}

async function waitForWrites(loads: readonly S3Load[]): Promise<void> {
  for (const { acknowledged, errors } of loads) {
    await expect.poll(() => acknowledged.length, WAIT).toBeGreaterThan(acknowledged.length + 4);
    expect(errors).toEqual([]);
  }
}

describe.skipIf(!KELP_LONG || checkNamespaceSupport())("as root", { timeout: 1_500_000 }, () => {
  interopTool({ command: "keepalived", debianPackage: "keepalived" })("three addresses", () => {
    test("survive the loss of each worker and host, and spread again around the first", async () => {
      const site = new Site();
      const ips = [site.ip, site.ipOf(51), site.ipOf(52)];
      const listHolders = () => ips.flatMap((ip) => site.listHolders(ip));
      const waitForSpread = async (): Promise<void> => {
        await expect.poll(() => listHolders().sort(), WAIT).toEqual([1, 2, 3]);
        const readHealth = () => site.host(1).run("kelp health --detail");
        await expect.poll(readHealth, WAIT).toContain("HEALTH_OK");
      };
      const credentials = await formCluster(site, ips);
      await waitForSpread();
      expect(site.listHolders()).toEqual([1]);
      for (const ip of ips)
        await site.host(1).run(`curl -fsS --cacert ${CA_FILE} https://${ip}:9080/`);
      const loads = await startLoads(site, ips, credentials);
      await site.host(1).run("kelp fs create shared");
      const listNfsPorts = () => site.host(1).run("ss -Hltn sport = 2049");
      await expect.poll(listNfsPorts, WAIT).toContain(site.ip);
      expect(await listNfsPorts()).not.toContain(ips[1]);
      const returnWith = async (number: number, command: string): Promise<void> => {
        await waitForWrites(loads);
        const nfsHolders = site.listHolders();
        await site.host(number).run(command);
        await waitForSpread();
        expect(site.listHolders()).toEqual(nfsHolders);
        await waitForWrites(loads);
      };

      const holders = listHolders();
      for (const number of holders) {
        const findWorker = () => site.host(number).run(`${PGREP} 'worker-o[f]'`);
        process.kill(Number(await vi.waitFor(findWorker, WAIT)), "SIGKILL");
        await waitForWrites(loads);
      }
      expect(listHolders()).toEqual(holders);

      for (const number of [1, 2, 3]) {
        const link = site.net.host(number);
        link.disconnect();
        site.host(number).kill();
        await waitForWrites(loads);
        link.resetAddresses();
        link.reconnect();
        await returnWith(number, "kelp agent --detach");
      }

      await site.host(1).run("kelp host maintenance enter host1");
      await expect.poll(listHolders, WAIT).not.toContain(1);
      await returnWith(1, "kelp host maintenance exit host1");

      await site.restart("gateway", 2);
      expect(listHolders()).not.toContain(2);
      await waitForWrites(loads);

      const gateway = `$(${PGREP} 'gateway ru[n]')`;
      await site.host(3).run(`kill -STOP ${gateway}`);
      await expect.poll(listHolders, WAIT).not.toContain(3);
      await site.host(3).run(`kill -CONT ${gateway}`);
      await waitForWrites(loads);
      for (const load of loads) await load.stop();
      for (const load of loads) await load.verify();
      expect(loads.flatMap(({ errors }) => errors)).toEqual([]);

      await site.host(1).run(`kelp endpoint set --address ${site.ip}/24`);
      await expect.poll(listHolders, WAIT).toEqual(site.listHolders());
    });
  });
});
