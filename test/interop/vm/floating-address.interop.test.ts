/** Three joined hosts with a floating address, used by an S3 client and by Linux's NFS client. */
import { readFileSync } from "node:fs";
import { expect, test, vi } from "vitest";
import { S3Load } from "../../agent/host/s3-load.ts";
import { useCleanup } from "../../harness/cleanup.ts";
import { bootLinux, describeWithLinux } from "./linux-guest.ts";
import { Site } from "./site.ts";

const { KELP_LONG } = process.env;
const WAIT = { timeout: 90_000, interval: 1_000 };
const onCleanup = useCleanup();

/** Leaves the address on host2. Returns the output of `kelp bootstrap`. */
async function formCluster(site: Site): Promise<string> {
  const [first, options] = [site.host(1), "--disk /mnt/disk1 --no-nbd"];
  const banner = await first.run(`kelp bootstrap --address ${site.ipOf(1)} ${options}`);
  const join = `kelp join ${/kelp1_\S+/.exec(banner)?.[0]} ${options}`;
  const set = (ip: string) => `kelp endpoint set --name s3.example.test --address ${ip}/24`;
  expect((await first.try(set(site.ipOf(254)))).err).toMatch(/already\sin\s+use/);
  expect(await first.json("kelp endpoint info")).toEqual({});
  await first.run(set(site.ip));
  // A join can be faster than keepalived's first election.
  await expect.poll(() => site.listHolders(), WAIT).toEqual([1]);
  await site.host(2).run(join);
  expect(site.listHolders()).toEqual([1]);
  await site.restart("gateway", 1);
  expect(site.listHolders()).toEqual([2]);
  // Host2 has no monitor yet.
  const getDashboard = `curl -fsS --cacert /var/lib/kelp/tls/ca.pem https://${site.ip}:9080/`;
  await vi.waitFor(() => first.run(getDashboard), WAIT);
  await site.host(3).run(join);
  await first.run(
    `kelp bucket create s3://photos; kelp fs create shared --clients ${site.ipOf(60)} --no-root-squash`,
  );
  return banner;
}

describeWithLinux("floating address", () => {
  test.runIf(KELP_LONG)("all hosts serve port 443, which outlives the holder", async () => {
    const site = new Site();
    await formCluster(site);
    const first = site.host(1);
    await expect.poll(() => first.run("kelp health --detail"), WAIT).toContain("HEALTH_OK");
    await first.run("echo hello > /mnt/a; kelp s3 cp /mnt/a s3://photos/");
    await first.run("kelp endpoint set --port 443");
    const { url } = await vi.waitFor(() => first.json("kelp s3 share s3://photos/a"), WAIT);
    expect(new URL(url).origin).toBe("https://s3.example.test");
    const waitForObject = (client: number, ip: string) => {
      const get = `curl -fsS -m 10 --cacert /var/lib/kelp/tls/ca.pem --connect-to ::${ip}: '${url}'`;
      return expect.poll(() => site.host(client).run(get), WAIT).toBe("hello\n");
    };
    for (const number of [1, 2, 3]) await waitForObject(1, site.ipOf(number));
    await waitForObject(1, site.ip);
    await expect.poll(() => first.run("kelp health --detail"), WAIT).toContain("HEALTH_OK");

    const [holder = 0] = site.listHolders();
    site.net.host(holder).disconnect();
    site.host(holder).kill();
    await waitForObject((holder % 3) + 1, site.ip);
  });

  test.runIf(KELP_LONG)("clients follow restarts, maintenance and a power loss", async () => {
    const site = new Site();
    const banner = await formCluster(site);
    const guest = await bootLinux(site.net, 60);
    const mount = await site.host(1).run(`kelp fs mount-command shared /mnt --server ${site.ip}`);
    await guest.run(mount.trim().replace("sudo ", ""));
    const version3 = "vers=3,proto=tcp,timeo=50,nolock,port=2049,mountport=2049";
    await guest.run(`mkdir v3 && mount -t nfs -o ${version3} ${site.ip}:/shared v3`);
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
      await guest.run(`echo ${step} >> /mnt/steps4 & echo ${step} >> v3/steps3 && wait $!`);
      const [nfsMs, s3Ms] = [performance.now() - startMs, load.longestMs].map(Math.round);
      process.stdout.write(`${step}: NFS write ${nfsMs} ms, longest S3 request ${s3Ms} ms\n`);
    };
    await expect.poll(() => site.host(3).run("kelp health --detail"), WAIT).toContain("HEALTH_OK");

    const readPid = () => site.host(2).run("cat /var/lib/kelp/address/pid");
    const keepalivedPid = await readPid();
    await site.restart("agent", 2);
    await expect.poll(() => site.host(3).run("kelp host ls"), WAIT).toContain("host2 holds");
    expect(await readPid()).toBe(keepalivedPid);
    await site.host(3).run("kelp host maintenance enter host2");
    await expect.poll(() => site.listHolders(), WAIT).toEqual([1]);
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
    for (const path of ["/mnt/steps3", "v3/steps4"])
      expect(await guest.run(`xargs < ${path}`)).toBe("maintenance restart power end");
    await site.host(1).run("kelp endpoint rm --yes");
    await expect.poll(() => site.listHolders(), WAIT).toEqual([holder]);
  });
});
