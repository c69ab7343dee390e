/** The cost of encryption at rest: two buckets of one cluster, one of them with SSE-S3. */

import { writeXml } from "../../client/s3/protocol/xml-writer.ts";
import type { S3Endpoint } from "../../client/s3/s3-client.ts";
import { encryptionRuleXml } from "../../gateway/s3/protocol/encryption.ts";
import { startLocalKelp } from "../load/local-kelp.ts";
import { cpuSeconds } from "../load/processes.ts";
import type { S3Server } from "../load/s3-cluster.ts";
import { WORKLOADS } from "../s3/workloads.ts";
import { expectStatus, S3Connection } from "../s3-load/connection.ts";
import { LoadGenerator, type Workload, workloadName } from "../s3-load/load-generator.ts";
import { type Bench, type Measurement, type Progress, summarize } from "../support/bench.ts";

const MIN_RATIO = 0.75;
const SIZES = {
  full: { roundCount: 7, roundMs: 2_000, warmUpMs: 4_000, objectCount: undefined },
  tiny: { roundCount: 1, roundMs: 200, warmUpMs: 0, objectCount: 4 },
};

interface Comparison {
  readonly server: S3Server;
  readonly loads: Readonly<Record<"plaintext" | "SSE-S3", LoadGenerator>>;
  readonly sizes: (typeof SIZES)[keyof typeof SIZES];
  readonly progress: Progress;
}

export const encryptionBench: Bench = {
  name: "encryption",
  about: "S3 throughput of 4 MiB objects with SSE-S3, relative to plaintext",
  async run(scale, progress) {
    const sizes = SIZES[scale];
    progress("starting the cluster");
    const server = await startLocalKelp("--monitors", "1", "--osds", "3");
    try {
      const createLoad = () => new LoadGenerator(server.endpoint, sizes);
      const loads = { plaintext: createLoad(), "SSE-S3": createLoad() };
      for (const load of Object.values(loads)) await load.createBucket();
      await encryptBucket(server.endpoint, loads["SSE-S3"].bucket);
      const comparison = { server, loads, sizes, progress };
      // Reads come first, because the OSDs are busy with compaction after the writes.
      const reads = await compare(WORKLOADS["get-4m"], comparison);
      return [...(await compare(WORKLOADS["put-4m"], comparison)), ...reads];
    } finally {
      await server.close();
    }
  },
};

async function encryptBucket(endpoint: S3Endpoint, bucket: string): Promise<void> {
  const connection = new S3Connection(endpoint);
  const body = Buffer.from(writeXml(encryptionRuleXml({ hasBucketKey: false })));
  const sending = connection.send("PUT", `/${bucket}?encryption=`, body);
  expectStatus(await sending.finally(() => connection.close()), 200, "PutBucketEncryption");
}

async function compare(
  workload: Workload,
  { server, loads, sizes, progress }: Comparison,
): Promise<Measurement[]> {
  const name = workloadName(workload);
  const cpuMs = () => 1_000 * server.pids.reduce((sum, pid) => sum + cpuSeconds(pid), 0);
  const sides = Object.entries(loads).map(([title, load]) => ({
    title,
    load,
    rates: [] as number[],
    costs: [] as number[],
  }));
  progress(`${name}, warm-up`);
  for (const { load } of sides) await load.prepare(workload, sizes.roundMs);
  for (const { load } of sides) await load.run(workload, sizes.warmUpMs);
  for (let round = 1; round <= sizes.roundCount; round++) {
    // Reverse every other round, so that neither side always follows the other.
    for (const { title, load, rates, costs } of round % 2 === 0 ? sides : sides.toReversed()) {
      progress(`${name}, round ${round}: ${title}`);
      const startCpuMs = cpuMs();
      const { perSecond, count } = await load.run(workload, sizes.roundMs);
      rates.push(perSecond);
      costs.push((cpuMs() - startCpuMs) / count);
    }
  }
  const [plain = [], encrypted = []] = sides.map(({ rates }) => rates);
  const ratios = encrypted.map((rate, round) => rate / (plain[round] ?? Number.NaN));
  return [
    ...sides.flatMap(({ title, rates, costs }) => [
      { what: `${name}, ${title}`, ...summarize(rates), unit: "/s" },
      { what: `${name}, ${title}, CPU`, ...summarize(costs), unit: "ms" },
    ]),
    { what: `${name}, SSE-S3 vs plaintext`, ...summarize(ratios), unit: "x", atLeast: MIN_RATIO },
  ];
}
