import { randomBytes } from "node:crypto";
import { expect, test } from "vitest";
import { STRIPE_BYTES } from "../../../client/class/bucket-index/index-values.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { S3Checker } from "../../../gateway/check/checker.ts";
import {
  type CopySource,
  remoteSource,
  repairVersion,
} from "../../../gateway/check/data-repair.ts";
import { connectRemote } from "../../../gateway/remotes/remote.ts";
import { storedTags } from "../../../gateway/s3/protocol/tagging.ts";
import { CopyReader } from "../../../gateway/service/object-data.ts";
import { removeObject } from "../../../gateway/store/operation.ts";
import { UNLIMITED_TICKET } from "../../../gateway/ticket.ts";
import { createCheckContext } from "../../harness/check-context.ts";
import { KEYRING } from "../http/assembled-gateway.ts";
import { WITH_LOCK } from "../replication/replicated-bucket.ts";
import { transportTo } from "../replication/transport.ts";
import { type Kind, readHistory, Sites } from "../replication/two-sites.ts";
import { DATA_POOL, FakeClient, INDEX_POOL } from "../store/fake-cluster.ts";

type Site = Sites["far"];
const DATA = randomBytes(300_000);
const ENCRYPTED = { "x-amz-server-side-encryption": "AES256" };
const LOCKED = {
  "x-amz-object-lock-mode": "COMPLIANCE",
  "x-amz-object-lock-retain-until-date": "2100-01-01T00:00:00Z",
};

async function lose({ cluster, gateway }: Site, select = (_name: string) => true) {
  for (const object of cluster.namesIn(DATA_POOL).filter(select))
    await removeObject(gateway.client, { pool: DATA_POOL, object });
}

function copyAt({ remote, clock, gateway }: Site): CopySource {
  const client = connectRemote(remote, {
    clock,
    random: Math.random,
    maxAttempts: 1,
    transport: transportTo(gateway),
  });
  return remoteSource(client, "bucket");
}

/** Returns the number of versions that remain damaged. */
async function repair(site: Site, source: CopySource, isBackup = false): Promise<number> {
  const { cluster, clock, gateway } = site;
  const client = new FakeClient(cluster);
  const checker = new S3Checker({
    ...{ client, clock, randomBytes, keyring: KEYRING, marker: cluster.marker },
    pools: { index: INDEX_POOL, data: DATA_POOL },
    copies: {
      listNames: () => ["remote"],
      async repair(_, damaged, signal) {
        const bucket = await site.getBucket();
        // The check that follows shows whether the repair has failed.
        await Promise.allSettled([
          repairVersion({ gateway, signal, bucket, isBackup, ...damaged }, source),
        ]);
      },
    },
  });
  const run = async (action: "check" | "repair") => {
    const context = createCheckContext(client);
    await checker[action]({ kind: "bucket", name: "bucket" }, context);
    return context.findings.map((finding) => finding.repair !== undefined);
  };
  const stripes = cluster.namesIn(DATA_POOL);
  expect(await run("check")).toContain(true);
  expect(cluster.namesIn(DATA_POOL)).toEqual(stripes);
  await run("repair");
  const remaining = await run("check");
  expect(remaining).not.toContain(true);
  return remaining.length;
}

test.each<Kind>(["Kelp", "plain"])("repairs locked versions from a %s target", async (kind) => {
  const sites = await Sites.start(kind, WITH_LOCK);
  for (const headers of [{}, ENCRYPTED])
    await sites.s3.put("/bucket/a", randomBytes(300_000), { ...LOCKED, ...headers });
  await sites.upload("parts", [randomBytes(5 << 20), DATA]);
  await sites.drain();
  const describe = async () => [
    await readHistory(sites.s3),
    (await sites.s3.get("/bucket?versions")).text,
  ];
  const before = await describe();
  await lose(sites, (name) => name.endsWith(".0"));
  expect(await repair(sites, copyAt(sites.far))).toBe(0);
  expect(await describe()).toEqual(before);
  expect(await sites.isDrained()).toBe(true);
});

test("repairs a replica and its source that have lost different stripes of one version", async () => {
  const sites = await Sites.start("Kelp");
  await sites.s3.put("/bucket/a", randomBytes(STRIPE_BYTES + 70_000), ENCRYPTED);
  await sites.drain();
  const before = await readHistory(sites.s3);
  await lose(sites, (name) => name.endsWith(".0"));
  await lose(sites.far, (name) => name.endsWith(".1"));
  expect(await repair(sites.far, copyAt(sites))).toBe(0);
  expect(await repair(sites, copyAt(sites.far))).toBe(0);
  for (const caller of [sites.s3, sites.target]) expect(await readHistory(caller)).toEqual(before);
});

test.each([0, 1])("stores nothing from a copy that is wrong after %i reads", async (goodReads) => {
  const sites = await Sites.start("Kelp");
  await sites.s3.put("/bucket/a", DATA, ENCRYPTED);
  await sites.drain();
  await lose(sites);
  async function* listCopies() {
    let count = 0;
    yield async () => (count++ < goodReads ? DATA : Buffer.alloc(DATA.length));
  }
  for (const isBackup of [false, true]) expect(await repair(sites, listCopies, isBackup)).toBe(1);
  expect(sites.cluster.namesIn(DATA_POOL)).toEqual([]);
  const both: CopySource = async function* (...wanted) {
    yield* listCopies();
    yield* copyAt(sites.far)(...wanted);
  };
  expect(await repair(sites, both)).toBe(0);
  expect(DATA.equals((await sites.s3.get("/bucket/a")).bytes)).toBe(true);
});

test("repairs a version with an opaque ETag only from a backup", async () => {
  const sites = await Sites.create("Kelp");
  const guard = {
    boundBucket: await sites.getBucket(),
    ticket: UNLIMITED_TICKET,
    reauthorize() {},
  };
  const body = { source: new CopyReader(DATA, []), size: DATA.length };
  await sites.gateway.objects.put(guard, { key: "a", storageClass: "STANDARD" }, body, () => ({
    size: DATA.length,
    etag: "imported",
    metadata: { headers: new Map() },
    tags: encode(storedTags, []),
    condition: undefined,
    resolveAcl: ({ owner }) => ({ owner, acl: new Uint8Array() }),
  }));
  await lose(sites);
  async function* listCopies() {
    yield async () => DATA;
  }
  expect(await repair(sites, listCopies)).toBe(1);
  expect(await repair(sites, listCopies, true)).toBe(0);
});
