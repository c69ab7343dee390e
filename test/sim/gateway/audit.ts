/**
 * The final check of the gateway scenarios. Bucket and object listings must match what can be read,
 * usage counters must be exact, and garbage collection must leave exactly the referenced stripes.
 * After everything is deleted, no stripes or shards may remain.
 */
import { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import { poolOfStripes, usageOfUpload } from "../../../client/class/bucket-index/index-values.ts";
import { ledgerClass } from "../../../client/class/bucket-index/usage-ledger.ts";
import { parseVersionId } from "../../../gateway/s3/protocol/names.ts";
import { getClassSetting } from "../../../gateway/service/storage-classes.ts";
import { poolOfClass } from "../../../gateway/service/transition.ts";
import { callIndex } from "../../../gateway/store/operation.ts";
import { LEDGER_OBJECT } from "../../../gateway/store/usage-ledger.ts";
import type { ClientResponse } from "../../gateway/s3/handlers/s3-caller.ts";
import { listNames } from "../cluster/client.ts";
import { withRetry } from "../controller/daemons.ts";
import { type SimEnv, sleep } from "../engine/process.ts";
import {
  collectOnce,
  convertToOtherClass,
  createBucket,
  type GatewayOptions,
  isConverted,
  type RunningGateway,
  reportUsageOnce,
  retryUntil,
  startGateway,
  sweepOnce,
  transitionOnce,
  tryAction,
  VERSIONED_BUCKET,
} from "./gateway-node.ts";
import { WEBHOOK } from "./notifications.ts";
import { computeEtag, S3Workload, type WorkloadContext } from "./workload.ts";

/** OSDs accept a clock jump once heartbeats show it on the other hosts (invariant G20). */
const CLOCK_EXCHANGE_MS = 1_500;
const RETRY_MS = 250;
const MINUTE_MS = 60_000;
const DAY_MS = 86_400_000;
const NO_SUCH_BUCKET = "404 NoSuchBucket";
/**
 * Number of garbage collection passes to run. One is not enough: abandoned stripes are deleted
 * twice, and a deleted bucket's first shard and tombstone are removed after its other shards.
 */
const GC_PASSES = 4;
const PAGE_SIZE = 1_000;

export interface AuditOptions extends WorkloadContext, Pick<GatewayOptions, "backend"> {
  /** Returns why the workload is still active, or undefined once it has stopped. */
  readonly whyBusy: () => string | undefined;
  /** Advances all wall clocks. */
  readonly jumpClocks: (durationMs: number) => void;
  readonly onDone: () => void;
}

interface ListedVersion {
  readonly key: string;
  readonly versionId: string;
  readonly etag: string;
  readonly size: number;
}

export async function runAudit(env: SimEnv<never>, options: AuditOptions): Promise<void> {
  let lastLoggedReason: string | undefined;
  for (let reason = options.whyBusy(); reason !== undefined; reason = options.whyBusy()) {
    if (reason !== lastLoggedReason) env.log.info(`waiting: ${reason}`);
    lastLoggedReason = reason;
    await sleep(env, RETRY_MS);
  }
  const running = await startGateway(env, options);
  await new Audit(env, options, running).run();
  options.onDone();
}

class Audit {
  readonly #env: SimEnv<never>;
  readonly #options: AuditOptions;
  readonly #running: RunningGateway;

  constructor(env: SimEnv<never>, options: AuditOptions, running: RunningGateway) {
    this.#env = env;
    this.#options = options;
    this.#running = running;
  }

  async run(): Promise<void> {
    const { buckets } = this.#options;
    // After this delay, the next request reopens a bucket whose deletion was interrupted by a
    // crash.
    this.#options.jumpClocks(MINUTE_MS);
    const existing: string[] = [];
    for (const bucket of buckets) {
      const send = () => this.#running.caller.get(`/${bucket}`);
      if ((await retryUntil(this.#env, send, "200", NO_SUCH_BUCKET)).status === 200)
        existing.push(bucket);
    }
    const listedBuckets = (await this.#send("GET", "/")).all("Name");
    if (listedBuckets.join() !== existing.sort().join()) {
      this.#options.reportViolation(
        `ListBuckets returned [${listedBuckets}], expected [${existing}]`,
      );
    }
    for (const bucket of buckets) await createBucket(this.#env, this.#running.caller, bucket);
    await this.#readAll();
    if (this.#running.pools.erasure !== undefined) await this.#convertAll();
    await this.#collectAll();
    await this.#readAll();
    const stripes: string[] = [];
    for (const bucket of buckets) stripes.push(...(await this.#check(bucket)));
    await this.#expectStripes(stripes);
    const ids = await Promise.all(buckets.map((bucket) => this.#remove(bucket)));
    const remaining = async (): Promise<readonly string[]> => {
      const names = await this.#listPool("index");
      // Ignore other bucket IDs: a crash during bucket creation leaves one empty shard.
      return names.filter((name) => ids.some((id) => name.includes(id)));
    };
    await this.#collectAll(2 * GC_PASSES);
    await this.#expectStripes([]);
    const names = await remaining();
    if (names.length > 0)
      this.#options.reportViolation(`index objects of deleted buckets remain: ${names}`);
  }

  /** Without faults, a conversion must finish. `#check` then verifies where the stripes are. */
  async #convertAll(): Promise<void> {
    for (const name of this.#options.buckets) {
      await withRetry(this.#env, () => convertToOtherClass(this.#running, name));
      const runOnce = () =>
        transitionOnce(this.#env, this.#running).then(() => isConverted(this.#running, name));
      while (!(await withRetry(this.#env, runOnce))) {
        // Skips the delay before a retry.
        this.#options.jumpClocks(DAY_MS);
        await sleep(this.#env, CLOCK_EXCHANGE_MS);
      }
    }
  }

  /** Reads every key into the history, and checks that the listing agrees. */
  async #readAll(): Promise<void> {
    const { buckets, keys, reportViolation } = this.#options;
    const { caller, name } = this.#running;
    const client = new S3Workload(this.#env, {
      ...this.#options,
      caller,
      name,
      thinkMsMean: 0,
      isOver: () => true,
    });
    for (const bucket of buckets) {
      const found: string[] = [];
      for (const key of keys) {
        const outcome = await client.read(`/${bucket}/${key}`);
        if (outcome === undefined) reportViolation(`/${bucket}/${key} cannot be read`);
        if (outcome?.type === "found") found.push(`${key} ${outcome.etag}`);
      }
      const listed = Array.from((await client.list(bucket)) ?? [], (entry) => entry.join(" "));
      if (found.join() !== listed.join()) {
        reportViolation(`listing of ${bucket} returned [${listed}], expected [${found}]`);
      }
    }
  }

  /**
   * Checks a bucket's versions and usage. Returns the stripes that its versions and uploads
   * reference.
   */
  async #check(bucket: string): Promise<readonly string[]> {
    const { reportViolation, history } = this.#options;
    const versions = await this.#listVersions(bucket);
    const names = versions.map(({ key, versionId }) => `${key} ${versionId}`);
    const lost = history.lostVersions(bucket, names);
    if (bucket === VERSIONED_BUCKET && lost.length > 0)
      reportViolation(`${bucket} has lost ${lost}`);
    if (bucket === VERSIONED_BUCKET) {
      await this.#deliverAll();
      this.#options.webhook.check(names);
      for (const _ of names) history.count("notified versions");
    }
    // Delete markers have no ETag.
    const objects = versions.filter(({ etag }) => etag !== "");
    const record = await this.#running.gateway.buckets.get({ tenant: "", name: bucket });
    const { index } = record;
    for await (const _ of index.shards()) history.count("shards");
    const stripes: string[] = [];
    let bytes = 0;
    for (const { key, versionId, etag, size } of objects) {
      bytes += size;
      const response = await this.#send("GET", `/${bucket}/${key}?versionId=${versionId}`);
      if (response.etag !== etag || computeEtag(response.bytes, etag) !== etag)
        reportViolation(
          `version ${versionId} of ${bucket}/${key} does not have the listed ETag ${etag}`,
        );
      const selector = parseVersionId(versionId);
      const { stored } = await withRetry(this.#env, () =>
        index.callByKey(indexClass.get, key, { selector }),
      );
      if (stored?.data.type === "striped") {
        stripes.push(...stored.data.segments.map((segment) => segment.stripes));
      }
    }
    const pool = poolOfClass(this.#running, getClassSetting(record).name);
    const misplaced = stripes.filter(
      (id) => (poolOfStripes(id) ?? this.#running.pools.data) !== pool,
    );
    if (misplaced.length > 0) reportViolation(`unconverted stripes in ${bucket}: ${misplaced}`);
    const uploads = await this.#listUploads(bucket);
    for (const [key, upload] of uploads) {
      const found = await withRetry(this.#env, () =>
        index.callByKey(indexClass.getUpload, key, { upload }),
      );
      bytes += usageOfUpload(found.upload.details).bytes;
      const { parts } = await withRetry(this.#env, () =>
        index.callByKey(indexClass.listParts, key, { upload, after: 0, limit: PAGE_SIZE }),
      );
      for (const { uploaded } of parts) {
        stripes.push(uploaded.part.stripes);
        bytes += uploaded.part.size;
        history.count("parts of unfinished uploads");
      }
    }
    const { headers } = await this.#send("HEAD", `/${bucket}?read-stats=true`);
    const reportedUsage = `${headers["x-rgw-object-count"]} objects, ${headers["x-rgw-bytes-used"]} bytes`;
    const expected = `${objects.length + uploads.length} objects, ${bytes} bytes`;
    if (reportedUsage !== expected)
      reportViolation(`${bucket} has ${expected}, but its counters say ${reportedUsage}`);
    await this.#checkLedger(bucket, expected);
    return stripes;
  }

  /** No audit runs in the simulation, so the ledger depends on marks alone (invariant G27). */
  async #checkLedger(bucket: string, expected: string): Promise<void> {
    const { gateway, pools } = this.#running;
    const { total } = await withRetry(this.#env, async () => {
      await reportUsageOnce(this.#running);
      const { id } = await gateway.buckets.get({ tenant: "", name: bucket });
      const ledger = { pool: pools.index, object: LEDGER_OBJECT };
      return callIndex(gateway.client, ledger, ledgerClass.total, {
        scope: { type: "bucket", name: id },
      });
    });
    const found = `${total?.objects} objects, ${total?.bytes} bytes`;
    if (found !== expected)
      this.#options.reportViolation(`${bucket} has ${expected}, but the ledger says ${found}`);
  }

  /** Empties and deletes a bucket. Returns its ID. */
  async #remove(bucket: string): Promise<string> {
    const { id } = await this.#running.gateway.buckets.get({ tenant: "", name: bucket });
    for (const { key, versionId } of await this.#listVersions(bucket)) {
      await this.#send("DELETE", `/${bucket}/${key}?versionId=${versionId}`);
    }
    for (const [key, id] of await this.#listUploads(bucket)) {
      await this.#send("DELETE", `/${bucket}/${key}?uploadId=${id}`);
    }
    await this.#send("DELETE", `/${bucket}`);
    return id;
  }

  async #listVersions(bucket: string): Promise<readonly ListedVersion[]> {
    const { text } = await this.#send("GET", `/${bucket}?versions`);
    const found = text.matchAll(/<(?:Version|DeleteMarker)>(.*?)<\/(?:Version|DeleteMarker)>/gs);
    return Array.from(found, ([, entry = ""]) => {
      const field = (name: string) => new RegExp(`<${name}>(.*?)</${name}>`).exec(entry)?.[1] ?? "";
      const etag = field("ETag").replaceAll("&quot;", '"');
      return {
        key: field("Key"),
        versionId: field("VersionId"),
        etag,
        size: Number(field("Size")),
      };
    });
  }

  async #listUploads(bucket: string): Promise<readonly (readonly [key: string, id: string])[]> {
    const uploads = await this.#send("GET", `/${bucket}?uploads`);
    const keys = uploads.all("Key");
    return uploads.all("UploadId").map((id, index) => [keys[index] ?? "", id]);
  }

  /** Sweeps until the webhook has no backlog. */
  async #deliverAll(): Promise<void> {
    const { webhooks } = this.#running.gateway;
    for (;;) {
      await withRetry(this.#env, () => sweepOnce(this.#running));
      const state = await withRetry(this.#env, () => webhooks.get(WEBHOOK.name));
      if (state?.backlog === undefined) return;
      await sleep(this.#env, RETRY_MS);
    }
  }

  async #collectAll(passCount = GC_PASSES): Promise<void> {
    for (let round = 0; round < passCount; round++) {
      this.#options.jumpClocks(DAY_MS);
      // Only the first passes wait for grace periods to end.
      if (round < GC_PASSES) await sleep(this.#env, CLOCK_EXCHANGE_MS);
      while (!(await tryAction(this.#env, () => collectOnce(this.#running)))) {
        await sleep(this.#env, RETRY_MS);
      }
    }
  }

  /** Objects in this scenario are small enough to have a single stripe each. */
  async #expectStripes(ids: readonly string[]): Promise<void> {
    const expected = ids.map((id) => `${id}.0`);
    const names = [...(await this.#listPool("data")), ...(await this.#listPool("erasure"))];
    const extra = names.filter((name) => !expected.includes(name));
    const missing = expected.filter((name) => !names.includes(name));
    if (extra.length > 0) this.#options.reportViolation(`leaked stripes: ${extra}`);
    if (missing.length > 0) this.#options.reportViolation(`missing stripes: ${missing}`);
  }

  #send(method: string, path: string): Promise<ClientResponse> {
    const { caller } = this.#running;
    return retryUntil(this.#env, () => caller.send(method, path), "200", "204");
  }

  #listPool(name: keyof RunningGateway["pools"]): Promise<readonly string[]> {
    const { gateway, pools } = this.#running;
    const pool = pools[name];
    if (pool === undefined) return Promise.resolve([]);
    return withRetry(this.#env, () => listNames(gateway.client, pool, PAGE_SIZE));
  }
}
