/** A forged backup of a bucket must be refused, or yield a bucket that a gateway can serve. */
import { deepStrictEqual, ok } from "node:assert";
import { hash } from "node:crypto";
import * as format from "../../../admin/backup/buckets/format.ts";
import { readBucketHeader } from "../../../admin/backup/buckets/provider.ts";
import type { SourceItem } from "../../../admin/repository/tree-writer.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import { randomChance, randomPick } from "../../../cluster/base/prng.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import { privateAcl } from "../../../gateway/s3/access/acl.ts";
import { storedAcl } from "../../../gateway/s3/handlers/stored-settings.ts";
import { storedHistory } from "../../../gateway/store/bucket-history.ts";
import { type Site, startSite } from "../../admin/backup/buckets/site-fixture.ts";
import { checkExtraction } from "./extract-trial.ts";
import { mutateBinary, oneOf } from "./mutate.ts";
import { encodeInput, succeeds, type Trial } from "./trial.ts";

const SETTINGS = {
  "object-lock":
    "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>",
  tagging: "<Tagging><TagSet><Tag><Key>k</Key><Value>v</Value></Tag></TagSet></Tagging>",
  cors: "<CORSConfiguration><CORSRule><AllowedMethod>GET</AllowedMethod><AllowedOrigin>*</AllowedOrigin></CORSRule></CORSConfiguration>",
};
/** An inline object, one that is embedded in its record, and one with pieces. */
const SIZES = [1, 1, 17_000, 17_000, 17_000, format.MAX_EMBEDDED_BYTES + 1];

function put({ alice }: Site, path: string, body: string, headers = {}) {
  return alice.put(path, body, { "content-md5": hash("md5", body, "base64"), ...headers });
}

async function startConfiguredSite(): Promise<Site> {
  const site = await startSite();
  for (const [query, xml] of Object.entries(SETTINGS))
    deepStrictEqual((await put(site, `/bucket?${query}`, xml)).text, "");
  return site;
}

async function checkServed({ alice, fixture }: Site, paths: readonly string[]): Promise<void> {
  for (const path of paths) ok((await alice.get(path)).status < 500, `${path}: ${fixture.errors}`);
  deepStrictEqual(fixture.errors, []);
}

export async function fuzzBucketHeader(trial: Trial): Promise<boolean> {
  const site = await startConfiguredSite();
  const history = encode(storedHistory, { periodMs: 60_000, holds: new Map() });
  await site.gateway.buckets.set(await site.open(), "history", history);
  const reader = await site.withSource((source) => {
    const valid = decode(format.savedBucketHeader, source.header);
    const header = encodeInput(trial, format.savedBucketHeader, valid);
    return site.write({ header, scope: "", listItems: () => [] });
  });
  const create = async () => {
    const { record, settings } = readBucketHeader(reader);
    settings.set("acl", encode(storedAcl, privateAcl("alice")));
    const bucket = { tenant: "", name: "copy", owner: "alice", settings, bucketsMax: Infinity };
    await site.gateway.buckets.create(bucket, record);
  };
  if (!(await succeeds(create(), OperationError))) return false;
  await put(site, "/copy/a", "data");
  const queries = [...Object.keys(SETTINGS), "versions"].map((query) => `/copy?${query}`);
  await checkServed(site, ["/", "/copy/a", ...queries]);
  return true;
}

/** Changes the key, the value, the record or the pieces of a version. */
async function forgeItem(trial: Trial, item: SourceItem): Promise<SourceItem> {
  const { prng, isIntact } = trial;
  const mutate = (bytes: Uint8Array) => {
    trial.bytes = mutateBinary(prng, bytes);
    return trial.bytes;
  };
  if (!isIntact && randomChance(prng, 0.2)) {
    const childless = { ...item, listChildren: undefined };
    return oneOf<SourceItem>(
      prng,
      () => childless,
      () => ({ ...childless, key: format.toByteString(mutate(Buffer.from(item.key, "latin1"))) }),
      () => ({ ...item, value: mutate(item.value) }),
    );
  }
  const saved = decode(format.savedVersion, assertDefined(await item.read?.(), "the record"));
  const blob = encodeInput(trial, format.savedVersion, saved);
  return { ...item, read: async () => (blob.length > 0 ? blob : undefined) };
}

export async function fuzzBucketItem(trial: Trial): Promise<boolean> {
  const { prng } = trial;
  const [old, fresh] = [await startConfiguredSite(), await startConfiguredSite()];
  const isEncrypted = randomChance(prng, 0.3);
  if (!isEncrypted && randomChance(prng, 0.1)) await old.alice.delete("/bucket/a");
  else
    await put(old, "/bucket/a", "x".repeat(randomPick(prng, SIZES)), {
      "content-type": "text/plain",
      "x-amz-meta-colour": "red",
      "x-amz-tagging": "k=v",
      ...(isEncrypted && { "x-amz-server-side-encryption": "AES256" }),
    });
  const reader = await old.withSource((source) => {
    async function* listItems() {
      for await (const batch of source.listItems(""))
        for (const item of batch) yield [await forgeItem(trial, item)];
    }
    return old.write({ header: source.header, scope: "", listItems });
  });
  await checkExtraction(old.series, "s3://bucket");
  // Only the original site has the master key.
  const site = isEncrypted ? old : fresh;
  if (isEncrypted) await site.alice.delete("/bucket/a");
  const isRebuild = !isEncrypted && randomChance(prng, 0.6);
  const { failed } = await (isRebuild ? site.rebuild(reader) : site.restore(reader, ""));
  // Ciphertext is authenticated only when it is read, so a GET may rightly fail.
  const queries = ["?tagging", "?acl", "?retention", ...(isEncrypted ? [] : ["", "?partNumber=1"])];
  await checkServed(site, ["/bucket?versions", ...queries.map((query) => `/bucket/a${query}`)]);
  await site.backUp();
  return failed === undefined;
}
