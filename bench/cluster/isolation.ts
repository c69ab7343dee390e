/**
 * Measures how much one unavailable PG delays other requests, in S3, NBD and NFS.
 *
 * Each protocol has a second pool of one PG, which is taken below min_size while its primary stays
 * up. Clients then send it more than the servers' memory limits, give up, reconnect and try again.
 */
import { randomBytes } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { S3 } from "@aws-sdk/client-s3";
import type { ConnectionInfo } from "../../agent/local/local-cluster.ts";
import { COMMAND } from "../../block/nbd/protocol.ts";
import { assert, assertDefined } from "../../cluster/base/assert.ts";
import { NbdClient } from "../../test/block/nbd/nbd-client.ts";
import { NfsClient } from "../../test/fs/nfs/nfs-client.ts";
import { startKelp } from "../load/ceph-comparison.ts";
import { runLoad } from "../load/closed-loop.ts";
import { type LocalKelp, withLocalKelp } from "../load/local-kelp.ts";
import type { Bench, Measurement } from "../support/bench.ts";

const MIB = 1 << 20;
/** Too large to be stored inline in S3, or for the memory that an idle connection has reserved. */
const BLOCK = randomBytes(68 << 10);
const STUCK_CLIENTS = 4;
const DURATIONS_MS = { full: 8_000, tiny: 200 };

interface Workload {
  /** Writes and reads one block in a healthy pool. */
  probe(): Promise<unknown>;
  /** Sends requests to the unavailable PG. Returns a function that abandons them. */
  stall(client: number): Promise<() => void>;
  close(): void;
}

type Prepare = (kelp: LocalKelp, info: ConnectionInfo, pool: string) => Promise<Workload>;

const prepareS3: Prepare = async (kelp, { s3: { endpoint, accessKey, secretKey } }, pool) => {
  await kelp.run("gateway", "class", "set", "COLD", pool);
  const credentials = { accessKeyId: accessKey, secretAccessKey: secretKey };
  const s3 = new S3({
    endpoint,
    credentials,
    region: "us-east-1",
    forcePathStyle: true,
    requestChecksumCalculation: "WHEN_REQUIRED",
  });
  // Hashing the large uploads would delay the probes within this process.
  s3.middlewareStack.add(
    (next) => (args) => {
      const { headers } = args.request as { headers: Record<string, string> };
      headers["x-amz-content-sha256"] = "UNSIGNED-PAYLOAD";
      return next(args);
    },
    { step: "build" },
  );
  const target = { Bucket: "bench", Key: "probe" };
  const upload = {
    ...target,
    Key: "stuck",
    Body: randomBytes(12 * MIB),
    StorageClass: "COLD" as never,
  };
  await s3.createBucket(target);
  await s3.putObject(upload);
  return {
    async probe() {
      await s3.putObject({ ...target, Body: BLOCK });
      await (await s3.getObject(target)).Body?.transformToByteArray();
    },
    async stall() {
      const abort = new AbortController();
      s3.putObject(upload, { abortSignal: abort.signal }).catch(() => {});
      return () => abort.abort();
    },
    close: () => s3.destroy(),
  };
};

const prepareNbd: Prepare = async (kelp, { nbd }, pool) => {
  const { host } = new URL(assertDefined(nbd, "the NBD address"));
  const open = async (name: string) => await (await NbdClient.connect(host)).open(name);
  await kelp.run("volume", "create", "probe", "--size=1G");
  for (const name of ["stuck0", "stuck1"])
    await kelp.run("volume", "create", name, "--size=1G", `--pool=${pool}`);
  const client = await open("probe");
  const data = randomBytes(16 * MIB);
  return {
    async probe() {
      const replies = [await client.write(0, BLOCK), await client.read(0, BLOCK.length)];
      assert(!replies.some(({ error }) => error), "requests for a healthy volume must succeed");
    },
    async stall(index) {
      const stuck = await open(`stuck${index % 2}`);
      stuck.send({ command: COMMAND.write, offset: index * data.length, data });
      return () => stuck.close();
    },
    close: () => client.close(),
  };
};

const prepareNfs: Prepare = async (kelp, { nfs }, pool) => {
  const mount = (path: string) => NfsClient.mount(assertDefined(nfs, "the NFS address"), path);
  await kelp.run("fs", "create", "probe");
  await kelp.run("fs", "create", "stuck", `--pool=${pool}`);
  const [client, setup] = [await mount("/probe"), await mount("/stuck")];
  const [file, stuckFile] = [
    await client.create(client.root, "a"),
    await setup.create(setup.root, "a"),
  ];
  const data = randomBytes(MIB);
  await setup.write(stuckFile, 0, data);
  setup.close();
  return {
    async probe() {
      await client.write(file, 0, BLOCK);
      await client.read(file, 0, BLOCK.length);
    },
    async stall() {
      const stuck = await mount("/stuck");
      for (let count = 0; count < 12; count++) {
        stuck.read(stuckFile, 0, MIB).catch(() => {});
        stuck.write(stuckFile, 0, data).catch(() => {});
      }
      return () => stuck.close();
    },
    close: () => client.close(),
  };
};

/** Each stuck client gives up and retries once during the measurement. */
async function measureDegraded({ probe, stall }: Workload, durationMs: number): Promise<number> {
  const attempts = await Promise.all(
    Array.from({ length: STUCK_CLIENTS }, (_, index) => stall(index)),
  );
  await delay(durationMs / 8);
  const retries = attempts.map(async (abandon, index) => {
    await delay((index * durationMs) / STUCK_CLIENTS);
    abandon();
    return await stall(index);
  });
  const { p99Ms } = await runLoad(probe, 1, durationMs);
  for (const abandon of await Promise.all(retries)) abandon();
  return p99Ms;
}

export const isolationBench: Bench = {
  name: "isolation",
  about: "latency of S3, NBD and NFS while clients retry against an unavailable PG",
  run: (scale, progress) =>
    withLocalKelp(async (kelp) => {
      const durationMs = DURATIONS_MS[scale];
      const info = await startKelp(kelp);
      const measurements: Measurement[] = [];
      for (const [name, prepare] of Object.entries({
        S3: prepareS3,
        NBD: prepareNbd,
        NFS: prepareNfs,
      })) {
        progress(name);
        const pool = `stuck-${name}`;
        // With three OSDs, a fourth replica cannot be placed.
        await kelp.run("pool", "create", pool, "1", "--size=4", "--min-size=2");
        const workload = await prepare(kelp, info, pool);
        await runLoad(workload.probe, 1, durationMs / 4);
        const { p99Ms: normalMs } = await runLoad(workload.probe, 1, durationMs);
        await kelp.run("pool", "set", pool, "min_size", "4", "--force");
        const degradedMs = await measureDegraded(workload, durationMs);
        workload.close();
        measurements.push(
          { what: `${name} p99, normal`, value: normalMs, unit: "ms" },
          { what: `${name} p99, one PG down`, value: degradedMs, unit: "ms" },
          { what: `${name} p99, ratio`, value: degradedMs / normalMs, unit: "x", atMost: 2 },
        );
      }
      return measurements;
    }),
};
