/**
 * Detects the copies that an import would miss (invariant X38). MinIO lists nothing under "a/"
 * while any version of the key "a" exists, and no request reveals that it is hiding something.
 */
import { hash } from "node:crypto";
import { positionOfPrefix } from "../../client/class/bucket-index/index-keys.ts";
import { headVersion } from "../../client/s3/download.ts";
import { listVersions } from "../../client/s3/listing.ts";
import type { S3Client } from "../../client/s3/s3-client.ts";
import type { LocalEntry, LocalSource } from "./local-source.ts";
import type { TargetOptions } from "./transfer.ts";

/** An empty object named by this prefix and a key tells an import that the key has hidden copies. */
export const UNLISTED_PREFIX = ".kelp-unlisted/";
const MAX_CHILDREN_READ = 32;

/** Whether the server lists the key, but nothing under it. */
export async function hidesChildren(client: S3Client, bucket: string, key: string) {
  const listFirst = async (prefix: string) => {
    const page = await listVersions(client, bucket, undefined, { prefix, "max-keys": "1" }).next();
    return page.done ? undefined : page.value[0]?.key;
  };
  return (await listFirst(key)) === key && (await listFirst(`${key}/`)) === undefined;
}

/** Whether the copy of a version is missing or hidden. Call it if a listing lacked the copy. */
export async function isUnreachable(client: S3Client, bucket: string, entry: LocalEntry) {
  const versionId = entry.receipt.targetId ?? entry.id;
  if (!(await headVersion(client, bucket, { key: entry.key, versionId }))) return true;
  for (const parent of listParents(entry))
    if (await hidesChildren(client, bucket, parent)) return true;
  return false;
}

/** Runs after a copy to a plain target. Returns an error message if it is hidden or hides others. */
export async function checkListed(target: TargetOptions, source: LocalSource, sent: LocalEntry) {
  const [client, bucket] = [target.client, target.replication.bucket];
  const suspects = [];
  // A first attempt costs no request unless keys collide here. The scrub finds the other cases.
  for (const parent of listParents(sent))
    if (sent.receipt.targetId || (await source.hasKey(parent))) suspects.push(parent);
  const child = sent.isDeleteMarker ? undefined : await findChild(source, sent.key);
  const copy = child && { key: child.key, versionId: child.receipt.targetId };
  if (copy && (await headVersion(client, bucket, copy))) suspects.push(sent.key);
  for (const parent of suspects) {
    if (!(await hidesChildren(client, bucket, parent))) continue;
    const [key, headers] = [UNLISTED_PREFIX + parent, { "content-md5": hash("md5", "", "base64") }];
    if (!(await headVersion(client, bucket, { key, versionId: undefined })))
      await client.send({ method: "PUT", bucket, key, headers, body: [] });
    return `the target lists nothing under ${parent}/ while any version of ${parent} exists`;
  }
  return undefined;
}

async function findChild(source: LocalSource, key: string): Promise<LocalEntry | undefined> {
  const page = await source.list(positionOfPrefix(`${key}/`), MAX_CHILDREN_READ).next();
  return page.done ? undefined : page.value.find((entry) => listParents(entry).includes(key));
}

/** Returns "a" and "a/b" for "a/b/c". MinIO stores delete and directory markers differently. */
function listParents({ key, isDeleteMarker }: LocalEntry): string[] {
  if (isDeleteMarker || key.endsWith("/")) return [];
  return Array.from(key.matchAll(/[^/]\//g), ({ index }) => key.slice(0, index + 1));
}
