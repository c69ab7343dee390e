import { randomBytes } from "node:crypto";
import type { CheckContext, Finding, ObjectBackup } from "../../../client/damage.ts";
import { S3Checker } from "../../../gateway/check/checker.ts";
import { listOmapEntries, removeObject } from "../../../gateway/store/operation.ts";
import { ROOT_OBJECTS } from "../../../gateway/store/roots.ts";
import { ShardDirectory } from "../../../gateway/store/shard-directory.ts";
import { createCheckContext } from "../../harness/check-context.ts";
import { KEYRING } from "../http/assembled-gateway.ts";
import { startShardedBucket } from "../s3/handlers/gateway-fixture.ts";
import { DATA_POOL, FakeClient, INDEX_POOL } from "../store/fake-cluster.ts";
import { mergeShardOf } from "../store/shard-fixture.ts";

export const NAME = { tenant: "", name: "bucket" };
export const CACHE_MS = 1_000;

function summarize({ state, subject, location }: Finding): string {
  const { type, ...fields } = location;
  const where = type === "all" ? "" : ` ${Object.values(fields).join(type === "key" ? "@" : "..")}`;
  return `${state} ${subject.name}${where}`;
}

/** Starts a bucket whose index is split at `boundaries`. */
export async function start(...boundaries: string[]) {
  const fixture = await startShardedBucket(...boundaries);
  const { cluster, clock } = fixture;
  const { id } = await fixture.gateway.buckets.get(NAME);
  const client = new FakeClient(cluster);
  const backups = new Map<string, ObjectBackup>();
  const run = async (
    action: "check" | "repair",
    via: FakeClient,
    overrides?: Partial<CheckContext>,
  ) => {
    const pools = { index: INDEX_POOL, data: DATA_POOL };
    const { marker } = cluster;
    const checker = new S3Checker({
      client: via,
      pools,
      marker,
      clock,
      keyring: KEYRING,
      randomBytes,
    });
    const context = createCheckContext(via, {
      readBackup: async ({ object }) => backups.get(object),
      ...overrides,
    });
    for await (const subject of checker.listSubjects(context)) {
      const count = context.findings.length;
      await checker.check(subject, context);
      if (action === "repair" && context.findings.length > count)
        await checker.repair(subject, context);
      else if (action === "repair") await checker.rebuildHints(subject, context);
    }
    return context.findings.map(summarize);
  };
  return {
    fixture,
    client,
    alice: fixture.caller(),
    directory: new ShardDirectory({ client, clock, pool: INDEX_POOL, bucket: id }),
    merge: (key: string) => mergeShardOf({ client, clock, pool: INDEX_POOL, bucket: id }, key),
    shard: (index: number) => `index.${id}.${index}`,
    check: (via = client, overrides?: Partial<CheckContext>) => run("check", via, overrides),
    repair: (via = client, overrides?: Partial<CheckContext>) => run("repair", via, overrides),
    async lose(...objects: string[]) {
      for (const object of objects) await removeObject(client, { pool: INDEX_POOL, object });
      clock.advance(CACHE_MS);
    },
    async backUp() {
      for (const object of ROOT_OBJECTS) {
        const entries = [];
        for await (const entry of listOmapEntries(client, { pool: INDEX_POOL, object }))
          entries.push(entry);
        backups.set(object, { entries });
      }
      return backups;
    },
    stripe: (index: number) => ({
      pool: DATA_POOL,
      object: cluster.namesIn(DATA_POOL)[index] ?? "",
    }),
  };
}
