/**
 * MinIO's `metadata=true`, which adds each object's headers and tags to a listing. `mc find` needs
 * them, and the parameter cannot be refused, because `mc mirror` sends it to every server.
 */
import { forEachConcurrently } from "../../../cluster/base/concurrency.ts";
import { Semaphore } from "../../../cluster/base/waiters.ts";
import { decode } from "../../../cluster/wire/codec.ts";
import { type AuthorizedOperation, actionOf } from "../access/actions.ts";
import type { ListedObject } from "../protocol/listing-xml.ts";
import { parseVersionId } from "../protocol/names.ts";
import { storedTags, tagMap } from "../protocol/tagging.ts";
import type { ApiCall } from "./call.ts";
import { readObjectAcl } from "./stored-settings.ts";

/** Each entry costs an index lookup, and can add over 10 KiB to the response. */
const MAX_ENTRIES_WITH_METADATA = 100;
const MAX_CONCURRENT_LOOKUPS = 4;

type Entry = Pick<ListedObject, "key" | "headers" | "tags"> & { readonly versionId?: string };

export function limitPageSize(call: ApiCall, max: number): number {
  return wantsMetadata(call) ? Math.min(max, MAX_ENTRIES_WITH_METADATA) : max;
}

export async function addMetadata(call: ApiCall, entries: readonly Entry[]): Promise<void> {
  if (!wantsMetadata(call)) return;
  await forEachConcurrently(entries, new Semaphore(MAX_CONCURRENT_LOOKUPS), async (entry) =>
    Object.assign(entry, await readMetadata(call, entry)),
  );
}

function wantsMetadata({ query }: ApiCall): boolean {
  return query.get("metadata") === "true";
}

/** Returns only what HeadObject and GetObjectTagging would show to the requester. */
async function readMetadata(call: ApiCall, { key, versionId }: Entry) {
  const bucket = call.boundBucket;
  const found = await call.gateway.objects.lookUp(bucket, key, parseVersionId(versionId));
  if (found?.content === undefined) return undefined;
  const { metadata, details } = found.content;
  const tags = decode(storedTags, details.tags);
  const objectAcl = readObjectAcl(bucket, details.acl);
  const access = { key, objectAcl, objectTags: () => tagMap(tags), parameters: { versionId } };
  const allows = (operation: AuthorizedOperation) =>
    call.isAllowed(bucket, actionOf(operation, versionId), access);
  const showsHeaders = allows("HeadObject") && metadata.envelope?.mode !== "SSE-C";
  return {
    headers: showsHeaders ? metadata.headers : undefined,
    tags: allows("GetObjectTagging") ? tags : undefined,
  };
}
