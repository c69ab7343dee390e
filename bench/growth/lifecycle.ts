/** Compares the rate of PUTs with that of each step that frees their space, on modelled hard disks. */
import { spawnSync } from "node:child_process";
import { hash, randomBytes } from "node:crypto";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import type { S3Endpoint } from "../../client/s3/s3-client.ts";
import { withClusterClient } from "../../client/service-connection.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import type { Mark } from "../../cluster/message/object-mark.ts";
import { listMarkedShards } from "../../gateway/store/marks.ts";
import { readRecordedPools } from "../../gateway/store/pools.ts";
import { COUNT_ONLY, DiskModel, HARD_DISK } from "../disk/disk-model.ts";
import { withLocalContext } from "../load/local-context.ts";
import { findBaselineScript, type LocalKelp, withLocalKelp } from "../load/local-kelp.ts";
import { expectStatus, S3Connection } from "../s3-load/connection.ts";
import { type Bench, elapsedMs, type Measurement, withDirectory } from "../support/bench.ts";

const CONNECTIONS = 32;
const POLL_MS = 50;
const MAX_WAIT_MS = 120_000;
const TURN_MS = { full: 20_000, tiny: 200 };
/** Objects of the first size are stored in the index, and those of the second in a stripe. */
const OBJECT_BYTES = [100, 20_000];
/** `kelp up` has no option for the length of a lifecycle day. */
const SHORTEN_DAY = `if (process.argv.slice(2, 4).join() === "gateway,run") process.argv.push("--lifecycle-day=1s")`;
const RULES =
  "<LifecycleConfiguration><Rule><Filter/><Status>Enabled</Status><Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration></Rule></LifecycleConfiguration>";

export const lifecycleBench: Bench = {
  name: "lifecycle",
  about: "lifecycle expiry, history expiry and garbage collection against PUTs, on hard disks",
  unavailable: () => (spawnSync("cc", ["--version"]).error ? "needs a C compiler" : undefined),
  async run(scale, progress) {
    const baseline = findBaselineScript();
    const rows: Measurement[] = [];
    for (const script of baseline ? [undefined, baseline] : [undefined]) {
      const run = async (kelp: LocalKelp, modelDirectory: string) => {
        const endpoint = await startCluster(kelp, modelDirectory);
        for (const size of OBJECT_BYTES) {
          const title = `${script ? "baseline, " : ""}${size} B`;
          progress(title);
          const measured = await measure(kelp, endpoint, size, TURN_MS[scale]);
          rows.push(...measured.map((row) => ({ ...row, what: `${title}: ${row.what}` })));
        }
      };
      await withDirectory("kelp-model-", (path) =>
        withLocalKelp((kelp) => run(kelp, path), script),
      );
    }
    return rows;
  },
};

async function startCluster(kelp: LocalKelp, modelDirectory: string): Promise<S3Endpoint> {
  const disks = [0, 1, 2].map((id) => join(kelp.directory, `osd.${id}`));
  const model = await DiskModel.create(modelDirectory, disks);
  const NODE_OPTIONS = `--import=data:text/javascript,${encodeURIComponent(SHORTEN_DAY)}`;
  kelp.env = { ...process.env, ...model.env, NODE_OPTIONS };
  model.setTiming(COUNT_ONLY);
  const endpoint = await kelp.up("--osds=3", "--hosts=3", "--monitors=1", "--no-nbd", "--no-nfs");
  await kelp.run("config", "set", "gateway", "gc-grace-period", "30s");
  model.requireActivity();
  model.setTiming(HARD_DISK);
  return endpoint;
}

async function measure(kelp: LocalKelp, endpoint: S3Endpoint, size: number, turnMs: number) {
  const bucket = `size-${size}`;
  await kelp.run("bucket", "create", bucket);
  await kelp.run("bucket", "set", bucket, "--history", "7d");
  const { keys, putRate } = await fill(endpoint, bucket, size, turnMs);
  const rows: Measurement[] = [{ what: "PUT", value: putRate, unit: "objects/s" }];
  const addRate = (what: string, count: number, ms: number, atLeast: number) => {
    const value = (1_000 * count) / ms;
    rows.push({ what, value, unit: "objects/s" });
    rows.push({ what: `${what} / PUT`, value: value / putRate, unit: "x", atLeast });
  };
  const { count, ms } = await expire(endpoint, bucket, keys);
  addRate("lifecycle", count, ms, 3);
  if (count < keys.length || size === OBJECT_BYTES[0]) return rows;
  addRate("history expiry", count, await expireHistory(kelp, bucket), 1);
  addRate("collection", count, await elapsedMs(() => kelp.run("gateway", "gc", "--now")), 1);
  return rows;
}

async function fill(endpoint: S3Endpoint, bucket: string, size: number, turnMs: number) {
  const [body, startMs] = [randomBytes(size), performance.now()];
  const keys: string[] = [];
  const writers = Array.from({ length: CONNECTIONS }, async () => {
    const s3 = await S3Connection.open(endpoint);
    do {
      const key = hash("md5", `${keys.length}`);
      keys.push(key);
      expectStatus(await s3.send("PUT", `/${bucket}/${key}`, body), 200);
    } while (performance.now() < startMs + turnMs);
    s3.close();
  });
  await Promise.all(writers);
  return { keys: keys.sort(), putRate: (1_000 * keys.length) / (performance.now() - startMs) };
}

/** Keys expire in order, so the first remaining one shows the progress. */
async function expire(endpoint: S3Endpoint, bucket: string, keys: readonly string[]) {
  const s3 = await S3Connection.open(endpoint);
  expectStatus(await s3.send("PUT", `/${bucket}?lifecycle=`, Buffer.from(RULES)), 200);
  const startMs = performance.now();
  let count = 0;
  await waitUntil(async () => {
    const response = await s3.send("GET", `/${bucket}?marker=${keys[count - 1] ?? ""}&max-keys=1`);
    expectStatus(response, 200);
    const first = /<Key>(\w+)/.exec(response.text ?? "")?.[1];
    count = first === undefined ? keys.length : keys.indexOf(first);
    return first === undefined || performance.now() > startMs + TURN_MS.full;
  });
  const ms = performance.now() - startMs;
  expectStatus(await s3.send("DELETE", `/${bucket}?lifecycle=`), 204);
  s3.close();
  return { count, ms };
}

/** Returns the time from the first deferred delete until the bucket has no history left. */
function expireHistory(kelp: LocalKelp, name: string): Promise<number> {
  return withLocalContext(kelp.directory, ({ session }) =>
    withClusterClient(session, async (client) => {
      const { index: pool } = assertDefined(await readRecordedPools(session.client), "the pools");
      const listBuckets = async (mark: Mark) => {
        const ids: string[] = [];
        for await (const { bucket } of listMarkedShards({ client, pool }, mark)) ids.push(bucket);
        return ids;
      };
      const change = kelp.run("bucket", "set", name, "--history", "off", "--yes");
      const [id = ""] = await waitUntil(async () => {
        const ids = await listBuckets("deletes");
        return ids.length > 0 && ids;
      });
      const isDone = async () => !(await listBuckets("history")).includes(id);
      const [durationMs] = await Promise.all([elapsedMs(() => waitUntil(isDone)), change]);
      return durationMs;
    }),
  );
}

async function waitUntil<T>(read: () => Promise<T | false>): Promise<T> {
  for (const endMs = performance.now() + MAX_WAIT_MS; performance.now() < endMs; ) {
    const result = await read();
    if (result !== false) return result;
    await delay(POLL_MS);
  }
  throw new Error(`a background job did not finish in ${MAX_WAIT_MS} ms`);
}
