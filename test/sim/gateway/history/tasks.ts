/** What the clients and the background jobs of the `history` scenario do. */
import { hash } from "node:crypto";
import { MAX_INLINE_BYTES } from "../../../../client/class/bucket-index/index-class.ts";
import { assert } from "../../../../cluster/base/assert.ts";
import { waitForAll } from "../../../../cluster/base/concurrency.ts";
import { ClusterError } from "../../../../cluster/base/error.ts";
import { randomChance, randomPick } from "../../../../cluster/base/prng.ts";
import { JobAlerts } from "../../../../cluster/jobs/job-alerts.ts";
import { expireHistory } from "../../../../gateway/history/expiry.ts";
import { findLive, readRecord } from "../../../../gateway/history/retention.ts";
import { runLifecycle } from "../../../../gateway/jobs/lifecycle-run.ts";
import { sweepReservations } from "../../../../gateway/jobs/reservation-sweep.ts";
import { deletedObjectName } from "../../../../gateway/store/bucket-history.ts";
import type { Bucket } from "../../../../gateway/store/buckets.ts";
import { collectGarbage } from "../../../../gateway/store/collector.ts";
import { operateOrThrow } from "../../../../gateway/store/operation.ts";
import {
  lifecycleXml,
  putTwoParts,
  SSE_C,
  taggingXml,
  versioningXml,
} from "../../../gateway/history/requests.ts";
import type { ClientResponse } from "../../../gateway/s3/handlers/s3-caller.ts";
import { logIn } from "../../../gateway/swift/swift-caller.ts";
import { auditShard } from "../../../osd/class/bucket-index/history-audit.ts";
import type { Task, TaskContext } from "./gateway-pool.ts";

/** So short that only the history clock, which the scenario controls, holds expiry back. */
export const PERIOD_MS = 100;
export const KEYS = ["a/1", "a/2", "b/1", "b/2"];
const SOURCE = { tenant: "", name: "source" };
const ENCRYPTION = [{}, {}, { "x-amz-server-side-encryption": "AES256" }, SSE_C];
const COMPARED_HEADERS = /^(?:etag|content-|x-amz-meta-|x-amz-server-side-)/;
const { signal } = new AbortController();

/** A description of each key's body, headers and tags. */
export type Contents = Readonly<Record<string, string>>;

/** Lets errors reach the pool, which tells expected ones from bugs. */
class ThrowingAlerts extends JobAlerts {
  override async isolate(_code: string, _subject: string, work: () => Promise<unknown>) {
    await work();
  }
}

/** Fails the task unless the request succeeds. */
export async function succeed(request: ClientResponse | Promise<ClientResponse>) {
  const response = await request;
  if (response.status >= 300) throw new ClusterError("REMOTE_FAILED", response.outcome);
  return response;
}

function randomPath({ prng }: TaskContext): string {
  return `/source/${randomPick(prng, KEYS)}`;
}

export function put(context: TaskContext, path = randomPath(context)) {
  const { store, caller, prng } = context;
  const id = store.newId();
  // Some writes differ only in their metadata.
  const body = randomPick(prng, ["same", id, id.padEnd(MAX_INLINE_BYTES + 1)]);
  return succeed(caller.put(path, body, { "x-amz-meta-id": id, ...randomPick(prng, ENCRYPTION) }));
}

async function listVersionPaths({ caller }: TaskContext, name: string): Promise<string[]> {
  const listing = await succeed(caller.get(`/${name}?versions`));
  const ids = listing.all("VersionId");
  return listing.all("Key").map((key, at) => `/${name}/${key}?versionId=${ids[at]}`);
}

export const WRITES: Readonly<Record<string, Task>> = {
  put,
  burst: (context) => waitForAll([put(context), put(context), put(context)]),
  delete: (context) => succeed(context.caller.delete(randomPath(context))),
  copy: (context) =>
    succeed(
      context.caller.put(randomPath(context), "", { "x-amz-copy-source": randomPath(context) }),
    ),
  async multipart({ store, prng }) {
    const encryption = randomChance(prng, 0.5) ? ({ mode: "SSE-S3" } as const) : undefined;
    const object = { key: randomPick(prng, KEYS), text: store.newId(), encryption };
    await putTwoParts(store, await store.buckets.get(SOURCE), object);
  },
  async tagging(context) {
    const { store, caller, prng } = context;
    const paths = [`${randomPath(context)}?`, ...(await listVersionPaths(context, "source"))];
    await succeed(caller.put(`${randomPick(prng, paths)}&tagging`, taggingXml(store.newId())));
  },
  async metadata(context) {
    const swift = await logIn(context.store, "alice");
    await succeed(
      swift.post(randomPath(context), "", { "x-object-meta-id": context.store.newId() }),
    );
  },
  async "version delete"(context) {
    const paths = await listVersionPaths(context, "source");
    if (paths.length > 0) await succeed(context.caller.delete(randomPick(context.prng, paths)));
  },
  async lifecycle({ store, caller, prng }) {
    await succeed(caller.put("/source?lifecycle", lifecycleXml(randomPick(prng, KEYS))));
    const [gateway, alerts] = [{ ...store, dayMs: 1 }, new ThrowingAlerts()];
    await runLifecycle({ ...store, gateway, alerts, hasClockSkew: async () => false }, signal);
  },
};

export function setVersioning({ caller }: TaskContext, status: string) {
  return succeed(caller.put("/source?versioning", versioningXml(status)));
}

export async function split({ store, prng }: TaskContext, key = randomPick(prng, KEYS)) {
  await (await store.buckets.get(SOURCE)).index.split(key);
}

/** Leaves a shard that has only history, and is merged once that has expired. */
export async function splitAtTransientKey(context: TaskContext): Promise<void> {
  const key = "transient";
  await succeed(context.caller.put(`/source/${key}`, key));
  await split(context, key);
  await succeed(context.caller.delete(`/source/${key}`));
}

export async function deleteEverything(context: TaskContext, bucket: Bucket): Promise<void> {
  const { store, caller } = context;
  if (!(await findLive(store, bucket))) return;
  const paths = await listVersionPaths(context, bucket.name);
  await waitForAll(paths.map((path) => succeed(caller.delete(path))));
  await succeed(caller.delete(`/${bucket.name}`));
}

/** Returns the live or deleted bucket, with this gateway's index. */
export async function open({ store }: TaskContext, bucket: Bucket): Promise<Bucket> {
  const found =
    (await findLive(store, bucket)) ?? (await readRecord(store, bucket, deletedObjectName(bucket)));
  if (found === undefined) throw new ClusterError("REMOTE_FAILED", `${bucket.name} has no record`);
  return found;
}

export async function readContents(
  { store, caller }: TaskContext,
  bucket: Bucket,
): Promise<Contents> {
  if (!(await findLive(store, bucket))) return {};
  const describe = async (key: string) => {
    const path = `/${bucket.name}/${key}`;
    const first = await caller.get(path);
    const { headers, bytes } = await succeed(
      first.status === 400 ? caller.get(path, SSE_C) : first,
    );
    const tags =
      headers["x-amz-tagging-count"] && (await succeed(caller.get(`${path}?tagging`))).one("Value");
    const compared = Object.entries(headers).filter(([name]) => COMPARED_HEADERS.test(name));
    return [key, [hash("md5", bytes), tags, ...compared.sort()].join(" ")] as const;
  };
  const keys = (await succeed(caller.get(`/${bucket.name}`))).all("Key");
  return Object.fromEntries(await waitForAll(keys.map(describe)));
}

export function expire({ store }: TaskContext, horizonMs: number): Promise<void> {
  const historyClock = { runningMs: PERIOD_MS, steps: [{ runningMs: 0, wallMs: horizonMs }] };
  return expireHistory({ ...store, historyClock, alerts: new ThrowingAlerts() }, signal);
}

/** Without a grace period, a stripe that is queued by mistake is lost at once. */
export function collect({ store }: TaskContext): Promise<void> {
  return collectGarbage({ ...store, gracePeriodMs: 0 }, signal);
}

export function sweep({ store }: TaskContext): Promise<void> {
  return sweepReservations({ ...store, expiryMs: 0 }, signal);
}

/** Checks the counters of each shard, and that no stripe has two owners (invariant H3). */
export async function auditIndex({ store }: TaskContext, buckets: readonly Bucket[]) {
  const { client, pool } = store;
  const total = { changes: 0, stripes: [] as string[] };
  for await (const { object } of store.buckets.listShardsOf(toAsync(buckets))) {
    const { changes, referenced, queued } = await auditShard({
      operate: async (steps) => [
        ...(await operateOrThrow(client, { pool, object }, steps)).results,
      ],
    });
    const unshared = new Set(referenced.filter((id) => !queued.includes(id)));
    assert(unshared.size === referenced.length, `a stripe in ${object} has two owners`);
    total.changes += changes;
    total.stripes.push(...referenced.map((id) => `${id}.0`));
  }
  return total;
}

async function* toAsync<T>(items: readonly T[]): AsyncGenerator<T> {
  yield* items;
}
