/** Plants five causes on three bootstrapped hosts, and expects `kelp top` to name each. */
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { Agent } from "node:https";
import { setTimeout as delay } from "node:timers/promises";
import { CreateBucketCommand, PutObjectCommand, S3Client } from "@aws-sdk/client-s3";
import { beforeEach, expect, test } from "vitest";
import type { Charts, Top } from "../../../admin/view/load.ts";
import { COUNT_ONLY, DiskModel } from "../../../bench/disk/disk-model.ts";
import { Machine } from "../../agent/host/machine.ts";
import { NbdClient } from "../../block/nbd/nbd-client.ts";
import { useCleanup } from "../../harness/cleanup.ts";
import { checkNamespaceSupport, NetHosts } from "../../harness/cluster/net-hosts.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";

const POLL = { timeout: 120_000, interval: 500 };
const root = useTemporaryDirectory(beforeEach);
const onCleanup = useCleanup();

async function startHosts() {
  const net = new NetHosts(3);
  onCleanup(async () => net.remove());
  const [first, second, third] = [1, 2, 3].map((number) => {
    const script = "/mnt/kelp/dist/cli/main.js";
    const options = { root, script, net: net.host(number), mounts: { "/mnt/kelp": process.cwd() } };
    const machine = new Machine({ name: `host${number}`, ...options });
    onCleanup(async () => machine.kill());
    return machine;
  }) as [Machine, Machine, Machine];
  const model = await DiskModel.create(root, ["/mnt/disk1"]);
  model.setTiming(COUNT_ONLY);
  const variables = Object.entries(model.env).map(([name, value]) => `${name}=${value}`);
  const options = (number: number) => `--address ${net.ipOf(number)} --no-nfs --disk /mnt/disk1`;
  const { token } = await first.json(`kelp bootstrap ${options(1)}`);
  await second.run(`kelp join ${token} ${options(2)} /mnt/disk2`);
  await third.run(`${variables.join(" ")} kelp join ${token} ${options(3)}`);
  await expect.poll(() => first.json("kelp status"), POLL).toMatchObject({ misplaced: 0 });
  return { net, first, second, model };
}

/** Repeats each request until the returned function is called. */
function keepBusy(requests: readonly (() => Promise<unknown>)[]): () => Promise<unknown> {
  let isStopped = false;
  const loops = requests.map(async (request) => {
    while (!isStopped) await request();
  });
  const ended = Promise.allSettled(loops);
  onCleanup(async () => {
    isStopped = true;
  });
  return () => {
    isStopped = true;
    return ended.then(() => Promise.all(loops));
  };
}

async function createUploader(host: Machine, address: string, user: string) {
  const [accessKeyId, secretAccessKey] = [user.toUpperCase().padEnd(20, "0"), user.padEnd(40, "0")];
  await host.run(
    `kelp user create ${user} --access-key ${accessKeyId} --secret-key ${secretAccessKey}`,
  );
  const ca = readFileSync(host.pathOf("var/lib/kelp/tls/ca.pem"));
  const client = new S3Client({
    endpoint: `https://${address}:9000`,
    region: "us-east-1",
    forcePathStyle: true,
    credentials: { accessKeyId, secretAccessKey },
    requestHandler: { httpsAgent: new Agent({ ca, keepAlive: true }) },
  });
  onCleanup(async () => client.destroy());
  await client.send(new CreateBucketCommand({ Bucket: `${user}-data` }));
  let count = 0;
  return (size: number) => () =>
    client.send(
      new PutObjectCommand({ Bucket: `${user}-data`, Key: `${count++}`, Body: randomBytes(size) }),
    );
}

async function openVolume(host: Machine, address: string): Promise<NbdClient> {
  await host.run(`kelp volume create database --size 1G
    kelp nbd credential vm --out /mnt/vm; kelp volume grant database vm`);
  const [ca, cert, key] = ["ca-cert", "client-cert", "client-key"].map((name) =>
    readFileSync(host.pathOf(`mnt/vm/${name}.pem`)),
  );
  const client = await NbdClient.connect(`${address}:10809`);
  onCleanup(async () => client.close());
  await client.startTls({ ca, cert, key, servername: "", host: address });
  return await client.open("database");
}

function readCharts(host: Machine, address: string, query: string): Promise<Charts> {
  const script = `key=$(kelp user key create default --api | awk '{print $3}' | paste -sd:)
    curl -sS --cacert /var/lib/kelp/tls/ca.pem --user "$key" 'https://${address}:9080/v1/load/charts?${query}'`;
  return host.run(script).then(JSON.parse);
}

test.skipIf(checkNamespaceSupport())(
  "kelp top names each of five causes, and remembers them after a failover",
  { timeout: 900_000 },
  async () => {
    const { net, first, second, model } = await startHosts();
    const top = (options = ""): Promise<Top> => second.json(`kelp top ${options}`);
    const expectFinding = async (label: string, id: RegExp | undefined): Promise<Top> => {
      const startMs = performance.now();
      let latest!: Top;
      const readIds = async () => {
        latest = await top();
        return latest.seconds === 0 ? undefined : latest.findings.map((each) => each.id).join();
      };
      await expect.poll(readIds, POLL).toMatch(id ?? /^$/);
      const seconds = ((performance.now() - startMs) / 1_000).toFixed(0);
      process.stdout.write(`top: ${label} after ${seconds} s: ${latest.findings[0]?.text ?? ""}\n`);
      return latest;
    };
    const alice = await createUploader(first, net.ipOf(1), "alice");
    const bob = await createUploader(first, net.ipOf(1), "bob");
    const volume = await openVolume(first, net.ipOf(2));
    const stopBob = keepBusy([() => bob(1_000)().then(() => delay(500))]);
    await expectFinding("nothing", undefined);
    const startedAt = new Date().toISOString();

    let stop = keepBusy(Array(4).fill(alice(256 << 10)));
    const { consumers } = await expectFinding("a user", /user:alice/);
    const names = consumers.map(({ kind, name }) => `${kind} ${name}`);
    expect(names).toEqual(
      expect.arrayContaining(["user bob", "bucket alice-data", `client ${net.ipOf(254)}`]),
    );
    await stop();

    stop = keepBusy([() => volume.write(0, randomBytes(64 << 10))]);
    await expectFinding("a volume", /volume:database/);
    await stop();

    model.setTiming({ ...COUNT_ONLY, delayUs: 200_000 });
    await expectFinding("a slow disk", /^disk:osd\.3\b/);
    model.setTiming(COUNT_ONLY);
    await expectFinding("nothing", undefined);

    const shape = (qdisc: string) =>
      execFileSync("tc", `qdisc replace dev ${net.host(3).namespace} root ${qdisc}`.split(" "));
    shape("tbf rate 20mbit burst 32k latency 200ms");
    stop = keepBusy(Array(4).fill(alice(1 << 20)));
    await expectFinding("a link", /^link:host3 user:alice$/);
    shape("noqueue");
    await stop();

    await first.run("kelp osd out 1");
    await expectFinding("a rebuild", /background:recovery/);
    await stopBob();
    await expectFinding("nothing", undefined);

    // The recorder saves every 30 seconds, and the first host has the active controller.
    await delay(35_000);
    first.kill();
    await expect
      .poll(async () => (await top().catch(() => undefined))?.seconds, POLL)
      .toBeGreaterThan(0);
    const hours = [await top(`--at ${startedAt}`), await top("--at now")];
    const ids = hours.flatMap(({ findings }) => findings.map(({ id }) => id)).join();
    for (const id of ["user:alice", "volume:database", "disk:osd.3", "link:host3", "recovery"])
      expect(ids).toContain(id);

    const readKinds = async () =>
      (await readCharts(second, net.ipOf(2), "range=hour")).marks.map(({ kind }) => kind);
    await expect.poll(readKinds, POLL).toEqual(expect.arrayContaining(["rebuild", "incident"]));
    const { series } = await readCharts(second, net.ipOf(2), "range=hour&of=host&host=host3");
    const peakOf = (name: string) =>
      Math.max(...(series.find(({ metric }) => metric === name)?.values ?? []).map(Number));
    expect(peakOf("meanMs")).toBeGreaterThan(100);
    expect(peakOf("receivedBytes")).toBeGreaterThan(1e6);
  },
);
