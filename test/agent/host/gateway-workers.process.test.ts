/** A gateway with three processes, on a bootstrapped host with TLS. */
import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { Agent } from "node:https";
import { connect } from "node:net";
import { S3 } from "@aws-sdk/client-s3";
import {
  afterAll,
  beforeAll,
  beforeEach,
  describe,
  expect,
  onTestFinished,
  test,
  vi,
} from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { Machine } from "./machine.ts";
import { type LoadOptions, S3Load } from "./s3-load.ts";

const OPTIONS = { timeout: 180_000, skip: spawnSync("unshare", ["-mu", "true"]).status !== 0 };
const POLL = { timeout: 90_000, interval: 250 };
/** Hosts use fixed ports, so each gets a loopback address that no other test has. */
const ADDRESS = `127.94.${process.pid % 250}.1`;
const ENDPOINT = `https://${ADDRESS}:9000`;
const BUCKET = { Bucket: "photos" };

const root = useTemporaryDirectory(beforeAll);
let host: Machine;
let access: LoadOptions;

const runTool = (tool: string, ...args: string[]) => `${spawnSync(tool, args).stdout}`;
const findPids = (...args: string[]) =>
  runTool("pgrep", ...args)
    .split("\n")
    .filter(Boolean)
    .map(Number);
const listWorkers = () => findPids("-f", `gateway run --listen ${ADDRESS}:.*--worker-of`);
const findPrimary = () =>
  assertDefined(findPids("-of", `gateway run --listen ${ADDRESS}:`)[0], "the primary");

/** Returns the sum of a metric's series. */
async function readMetric(name: string): Promise<number> {
  const owner = `pid=${findPrimary()},`;
  const listeners = runTool("ss", "-Hltnp", "sport != 9000").split("\n");
  const address = listeners.find((line) => line.includes(owner))?.split(/ +/)[3];
  const lines = (await (await fetch(`http://${address}/metrics`)).text()).split("\n");
  const series = lines.filter((line) => line.startsWith(name));
  return series.reduce((sum, line) => sum + Number(line.split(" ").at(-1)), 0);
}

const waitForProcesses = (count: number) =>
  vi.waitFor(async () => expect(await readMetric("kelp_s3_workers")).toBe(count), POLL);

/** Returns a client with one connection and no retries. */
function openClient(): S3 {
  const { ca, credentials } = access;
  const client = new S3({
    endpoint: ENDPOINT,
    region: "us-east-1",
    credentials,
    maxAttempts: 1,
    requestChecksumCalculation: "WHEN_REQUIRED",
    requestHandler: { httpsAgent: new Agent({ ca, keepAlive: true, maxSockets: 1 }) },
  });
  onTestFinished(() => client.destroy());
  return client;
}

/** Sends a request, and returns the ID of the process that served it. */
async function identify(client: S3): Promise<string> {
  return assertDefined((await client.headBucket(BUCKET)).$metadata.extendedRequestId, "a host ID");
}

async function connectToEachProcess(): Promise<S3[]> {
  const clients = new Map<string, S3>();
  await vi.waitUntil(async () => {
    const client = openClient();
    return clients.set(await identify(client), client).size === 3;
  }, POLL);
  return [...clients.values()];
}

describe("gateway workers", OPTIONS, () => {
  beforeAll(async () => {
    const script = "/mnt/kelp/dist/cli/main.js";
    host = new Machine({ name: "a", root, script, mounts: { "/mnt/kelp": process.cwd() } });
    const banner = await host.run(
      `kelp bootstrap --address ${ADDRESS} --no-nbd --no-nfs --disk /mnt/disk1`,
    );
    await host.run("kelp config set gateway workers 3; kelp bucket create s3://photos");
    access = {
      endpoints: [ENDPOINT],
      bucket: BUCKET.Bucket,
      ca: readFileSync(host.pathOf("var/lib/kelp/tls/ca.pem"), "utf8"),
      credentials: {
        accessKeyId: /access key +(\S+)/.exec(banner)?.[1] ?? "",
        secretAccessKey: /secret key +(\S+)/.exec(banner)?.[1] ?? "",
      },
    };
  }, OPTIONS.timeout);
  beforeEach(() => waitForProcesses(3), OPTIONS.timeout);
  afterAll(() => host.kill());

  test("divide the connections evenly, and count every request once", async () => {
    const before = await readMetric("kelp_s3_requests_total");
    const counts = new Map<string, number>();
    for (let index = 0; index < 60; index++) {
      const id = await identify(openClient());
      counts.set(id, (counts.get(id) ?? 0) + 1);
    }
    expect(counts.size).toBe(3);
    // A starved worker misses its turn.
    expect(Math.min(...counts.values())).toBeGreaterThanOrEqual(15);
    await expect.poll(() => readMetric("kelp_s3_requests_total"), POLL).toBe(before + 60);
  });

  test("share a user's rate limit", async () => {
    const clients = await connectToEachProcess();
    await host.run("kelp user set default --request-rate 5");
    onTestFinished(async () => void (await host.run("kelp user set default --request-rate 0")));
    const startMs = performance.now();
    for (let round = 0; round < 12; round++) await Promise.all(clients.map(identify));
    // One limit needs 6.2 s for these requests, and three separate limits would need 1.4 s.
    expect(performance.now() - startMs).toBeGreaterThan(4_000);
  });

  test("share a quota", async () => {
    await host.run("kelp bucket create limited; kelp bucket set limited --quota 1KiB");
    const object = { Bucket: "limited", Body: Buffer.alloc(1 << 10) };
    const put = (client: S3, index: number) =>
      client.putObject({ ...object, Key: `${index}` }).then(
        () => "stored",
        ({ name }) => name,
      );
    const results = await Promise.all((await connectToEachProcess()).map(put));
    expect(results.sort()).toEqual(["QuotaExceeded", "QuotaExceeded", "stored"]);
  });

  test("report their last requests when they are drained", async () => {
    const clients = await connectToEachProcess();
    const before = await readMetric("kelp_s3_requests_total");
    await Promise.all(clients.map(identify));
    await host.run("kelp config set gateway workers 1");
    await expect.poll(listWorkers, POLL).toEqual([]);
    await host.run("kelp config set gateway workers 3");
    expect(await readMetric("kelp_s3_requests_total")).toBeGreaterThanOrEqual(before + 3);
  });

  test("serve new clients, probes and scrapes while one is frozen", async () => {
    const frozen = assertDefined(listWorkers()[0], "a worker");
    process.kill(frozen, "SIGSTOP");
    onTestFinished(() => void process.kill(frozen, "SIGCONT"));
    for (let index = 0; index < 3; index++)
      await once(connect(9000, ADDRESS).end().resume(), "end");
    for (let index = 0; index < 3; index++) await identify(openClient());
    await waitForProcesses(2);
  });

  test("keep a verified load running through SIGKILL of each process", async () => {
    const loads = [0, 1, 2].map(() => new S3Load(access));
    for (const load of loads) onTestFinished(() => load.close());
    const waitForWrites = async ({ acknowledged }: S3Load) => {
      const target = acknowledged.length + 4;
      await vi.waitUntil(() => acknowledged.length >= target, POLL);
    };
    const primary = findPrimary();
    for (const worker of listWorkers()) {
      await Promise.all(loads.map(waitForWrites));
      const before = await readMetric("kelp_s3_requests_total");
      process.kill(worker, "SIGKILL");
      await expect.poll(listWorkers, POLL).not.toContain(worker);
      expect(await readMetric("kelp_s3_requests_total")).toBeGreaterThanOrEqual(before);
      await waitForProcesses(3);
    }
    const orphans = listWorkers();
    expect(orphans).toHaveLength(2);
    process.kill(primary, "SIGKILL");
    for (const orphan of orphans) await expect.poll(listWorkers, POLL).not.toContain(orphan);
    await waitForProcesses(3);
    for (const load of loads) {
      await waitForWrites(load);
      await load.stop();
      expect(load.errors).toEqual([]);
      await load.verify();
    }
  });

  test("follow the setting, and finish their downloads when the gateway stops", async () => {
    await host.run("kelp config set gateway workers 1");
    await expect.poll(listWorkers, POLL).toEqual([]);
    const primaryId = await identify(openClient());
    await host.run("kelp config set gateway workers 3");
    // The object exceeds the socket buffers, so a download that is not read stays in flight.
    const [object, bytes] = [{ ...BUCKET, Key: "large" }, Buffer.alloc(16 << 20)];
    await openClient().putObject({ ...object, Body: bytes });
    const clients = await connectToEachProcess();
    const downloads = await Promise.all(clients.map((client) => client.getObject(object)));
    const finishDownloads = async (isPrimary: boolean) => {
      for (const { Body, $metadata } of downloads) {
        if (($metadata.extendedRequestId === primaryId) !== isPrimary) continue;
        expect((await Body?.transformToByteArray())?.length).toBe(bytes.length);
      }
    };
    process.kill(findPrimary(), "SIGTERM");
    await expect.poll(() => runTool("ss", "-Hltn", `src ${ADDRESS}:9000`), POLL).toBe("");
    await finishDownloads(false);
    await expect.poll(listWorkers, POLL).toEqual([]);
    await finishDownloads(true);
  });
});
