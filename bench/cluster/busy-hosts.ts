/** Three joined hosts with a floating address, beside busy loops that take most of the CPU. */
import { type ChildProcess, execFile, spawn, spawnSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { Agent } from "node:https";
import { availableParallelism } from "node:os";
import { setTimeout as delay } from "node:timers/promises";
import { promisify } from "node:util";
import { S3 } from "@aws-sdk/client-s3";
import { assertDefined } from "../../cluster/base/assert.ts";
import { Machine } from "../../test/agent/host/machine.ts";
import { checkNamespaceSupport, NetHosts } from "../../test/harness/cluster/net-hosts.ts";
import { waitFor } from "../../test/harness/cluster/wait.ts";
import { KELP_SCRIPT } from "../../test/harness/kelp-script.ts";
import {
  type Bench,
  elapsedMs,
  type Measurement,
  type Progress,
  withDirectory,
} from "../support/bench.ts";

const { BENCH_LOOPS = 20 * availableParallelism(), BENCH_SECONDS = 240 } = process.env;
const PLANS = {
  full: { loops: Number(BENCH_LOOPS), settleMs: 60_000, measureMs: 1_000 * Number(BENCH_SECONDS) },
  tiny: { loops: 1, settleMs: 0, measureMs: 2_000 },
};
const WAIT = { timeoutMs: 300_000, intervalMs: 250 };
const BUCKET = "busy";
const CLIENTS = 4;

const execute = promisify(execFile);

export const busyHostsBench: Bench = {
  name: "busy-hosts",
  about: "stability of three joined hosts that are short of CPU",
  unavailable: () =>
    spawnSync("keepalived", ["--version"]).error ? "needs keepalived" : checkNamespaceSupport(),
  run: (scale, progress) =>
    withDirectory("kelp-busy-", async (root) => {
      const site = new BusySite(root);
      try {
        progress("joining three hosts");
        return await measure(site, await site.form(), PLANS[scale], progress);
      } finally {
        site.remove();
      }
    }),
};

async function measure(site: BusySite, s3: S3, plan: typeof PLANS.full, progress: Progress) {
  progress(`starting ${plan.loops} busy loops`);
  site.startLoops(plan.loops, plan.settleMs + plan.measureMs + WAIT.timeoutMs);
  await runClients(s3, plan.settleMs, progress);
  progress("measuring");
  const countEvents = () => ({
    elections: site.listElections().length,
    moves: site.searchLogs("address", /Entering MASTER STATE|Stopped Keepalived/g).length,
    markDowns: site.searchLogs("mon.", /marked down/g).length,
  });
  const before = countEvents();
  const [requests, dashboardMs, statusMs] = await Promise.all([
    runClients(s3, plan.measureMs, progress),
    elapsedMs(() => site.openDashboard()),
    elapsedMs(() => site.host(2).run("kelp status")),
  ]);
  const after = countEvents();
  progress("killing the leader's host");
  const electionMs = await elapsedMs(() => site.replaceLeader());
  const count = (what: string, value: number) => ({ what, value, unit: "events" });
  const seconds = (what: string, ms: number) => ({ what, value: ms / 1_000, unit: "s" });
  return [
    { ...count("elections", after.elections - before.elections), atMost: 1 },
    { ...count("changes of the floating address", after.moves - before.moves), atMost: 0 },
    count("OSDs marked down", after.markDowns - before.markDowns),
    count("objects written and read back", requests.succeeded),
    { ...count("failed requests", requests.failed), atMost: 0 },
    seconds("slowest write and read", requests.slowestMs),
    seconds("opening the dashboard", dashboardMs),
    seconds("kelp status", statusMs),
    { ...seconds("replacing the leader", electionMs), atMost: 30 },
  ] satisfies Measurement[];
}

async function runClients(s3: S3, durationMs: number, progress: Progress) {
  const totals = { succeeded: 0, failed: 0, slowestMs: 0 };
  const deadlineMs = performance.now() + durationMs;
  const writeAndRead = async (): Promise<void> => {
    const object = { Bucket: BUCKET, Key: crypto.randomUUID() };
    const data = object.Key.repeat(3_000);
    try {
      await s3.putObject({ ...object, Body: data });
      const { Body } = await s3.getObject(object);
      if ((await Body?.transformToString()) !== data) throw new Error("the object differs");
      totals.succeeded += 1;
    } catch (error) {
      progress(`a request failed: ${error}`);
      totals.failed += 1;
    }
  };
  const runClient = async (): Promise<void> => {
    while (performance.now() < deadlineMs) {
      const ms = await elapsedMs(writeAndRead);
      totals.slowestMs = Math.max(totals.slowestMs, ms);
      await delay(200);
    }
  };
  await Promise.all(Array.from({ length: CLIENTS }, runClient));
  return totals;
}

class BusySite {
  readonly #net = new NetHosts(3);
  readonly #ip = this.#net.ipOf(50);
  readonly #machines: readonly Machine[];
  #loops: readonly ChildProcess[] = [];

  constructor(root: string) {
    this.#machines = this.#net.hosts.map(
      (net, index) => new Machine({ name: `host${index + 1}`, root, script: KELP_SCRIPT, net }),
    );
  }

  remove(): void {
    for (const each of [...this.#loops, ...this.#machines]) each.kill();
    this.#net.remove();
  }

  host(number: number): Machine {
    return assertDefined(this.#machines[number - 1], `host${number}`);
  }

  get #caFile(): string {
    return this.host(1).pathOf("var/lib/kelp/tls/ca.pem");
  }

  /** Returns a client of the floating address, with the SDK's default of three attempts. */
  async form(): Promise<S3> {
    const [first, disk] = [this.host(1), "--disk /mnt/disk1"];
    const banner = await first.run(`kelp bootstrap --address ${this.#net.ipOf(1)} ${disk}`);
    const find = (pattern: RegExp) => assertDefined(pattern.exec(banner)?.[1], `${pattern}`);
    for (const number of [2, 3])
      await this.host(number).run(`kelp join ${find(/(kelp1_\S+)/)} ${disk}`);
    await first.run(`kelp endpoint set --name s3.example.test --address ${this.#ip}/24`);
    await first.run(`kelp bucket create s3://${BUCKET}`);
    const isHealthy = async () => (await first.try("kelp health")).out.includes("HEALTH_OK");
    await waitFor("the cluster is healthy", isHealthy, { ...WAIT, intervalMs: 2_000 });
    return new S3({
      endpoint: `https://${this.#ip}:9000`,
      region: "us-east-1",
      forcePathStyle: true,
      credentials: {
        accessKeyId: find(/access key +(\S+)/),
        secretAccessKey: find(/secret key +(\S+)/),
      },
      requestHandler: {
        httpsAgent: new Agent({ ca: readFileSync(this.#caFile), keepAlive: true }),
        socketTimeout: 60_000,
      },
    });
  }

  /** Each loop gets its own session, because Linux may divide the CPU between sessions first. */
  startLoops(count: number, maxMs: number): void {
    const args = [`${maxMs / 1_000}`, "sh", "-c", "while :; do :; done"];
    const start = () => spawn("timeout", args, { detached: true, stdio: "ignore" });
    this.#loops = Array.from({ length: count }, start);
  }

  async openDashboard(): Promise<void> {
    const url = `https://${this.#ip}:9080/`;
    await execute("curl", ["-fsS", "--noproxy", "*", "--cacert", this.#caFile, url]);
  }

  /** Cuts the leader's power, so that no closed connection tells the other monitors. */
  async replaceLeader(): Promise<void> {
    const elections = this.listElections();
    const { number } = assertDefined(elections.at(-1), "a leader");
    this.#net.host(number).disconnect();
    this.host(number).kill();
    await waitFor("there is a new leader", () => this.listElections()[elections.length], WAIT);
  }

  listElections() {
    return this.searchLogs("mon.", /elected leader of round (\d+)/g).sort(
      (left, right) => Number(left.match[1]) - Number(right.match[1]),
    );
  }

  /** The logs show brief events that polling would miss. */
  searchLogs(prefix: string, pattern: RegExp) {
    return this.#machines.flatMap((machine, index) => {
      const directory = machine.pathOf("var/lib/kelp/log");
      return readdirSync(directory)
        .filter((name) => name.startsWith(prefix))
        .flatMap((name) => [...readFileSync(`${directory}/${name}`, "utf8").matchAll(pattern)])
        .map((match) => ({ number: index + 1, match }));
    });
  }
}
