/** GET, HEAD and POST of an account. */
import { type Headers, NO_CONTENT, type S3Response } from "../s3/handlers/call.ts";
import { STANDARD } from "../service/storage-classes.ts";
import type { Usage } from "../store/buckets.ts";
import type { SwiftCall } from "./call.ts";
import {
  compareNames,
  formatListingTime,
  formatTimestamp,
  type ListingRow,
  listingResponse,
  negotiateType,
  readListingQuery,
  toPage,
} from "./listing.ts";
import { applyChanges, readChanges, visibleSettings } from "./settings.ts";
import { ignoreMissing, SwiftError } from "./swift-error.ts";

/** Swift's term for a storage class is storage policy. Every Swift write uses the default class. */
export const STORAGE_POLICY = STANDARD;
const ACCOUNT_QUOTA = "x-account-meta-quota-bytes";

interface ContainerUsage extends Usage {
  readonly name: string;
  readonly createdMs: number;
}

export async function headAccount(call: SwiftCall): Promise<S3Response> {
  return { status: 204, headers: await accountHeaders(call, await readContainers(call)) };
}

export async function listContainers(call: SwiftCall): Promise<S3Response> {
  const query = readListingQuery(call.route.query);
  const type = negotiateType(call);
  const { prefix, delimiter, after, before } = query;
  const containers = await readContainers(call);
  const rows = new Map<string, ListingRow>();
  for (const { name, objects, bytes, createdMs } of containers) {
    if (!name.startsWith(prefix) || compareNames(name, after) <= 0) continue;
    const end = delimiter === "" ? -1 : name.indexOf(delimiter, prefix.length);
    const listed = end < 0 ? name : name.slice(0, end + delimiter.length);
    if (listed === after || (before !== "" && compareNames(listed, before) >= 0)) continue;
    const row = {
      name,
      count: objects,
      bytes,
      last_modified: formatListingTime(createdMs),
      storage_policy: STORAGE_POLICY,
    };
    rows.set(listed, end < 0 ? row : { subdir: listed });
  }
  return listingResponse(
    { type, root: "account", name: call.route.account, rows: toPage([...rows.values()], query) },
    await accountHeaders(call, containers),
  );
}

/** Returns the containers in name order. Their number is bounded by the owner's bucket limit. */
async function readContainers(call: SwiftCall): Promise<ContainerUsage[]> {
  call.authorizeInAccount("s3:ListAllMyBuckets");
  const { buckets } = call.gateway;
  const owned = [];
  for await (const bucket of buckets.listOwnedBy(call.route.owner)) owned.push(bucket);
  const containers = await call.mapBatched(owned, (entry) =>
    buckets
      .get(entry)
      .then(async (bucket) => ({ ...entry, ...(await buckets.usage(bucket)) }))
      .catch(ignoreMissing),
  );
  return containers.filter((container) => container !== undefined);
}

async function accountHeaders(
  call: SwiftCall,
  containers: readonly ContainerUsage[],
): Promise<Headers> {
  const { users, swift } = call.gateway;
  const { owner } = call.route;
  const user = users.byId(owner);
  const totals = Object.entries({
    "container-count": containers.length,
    "object-count": containers.reduce((sum, { objects }) => sum + objects, 0),
    "bytes-used": containers.reduce((sum, { bytes }) => sum + bytes, 0),
  });
  const counters = [
    "x-account",
    `x-account-storage-policy-${STORAGE_POLICY.toLowerCase()}`,
  ].flatMap((prefix) => totals.map(([name, total]) => [`${prefix}-${name}`, String(total)]));
  return {
    ...(user?.quota.bytesMax !== undefined && { [ACCOUNT_QUOTA]: String(user.quota.bytesMax) }),
    ...visibleSettings(await swift.accounts.get(owner), call.hasFullControl()),
    ...Object.fromEntries(counters),
    "x-timestamp": formatTimestamp(user?.createdMs ?? 0),
    "accept-ranges": "bytes",
  };
}

export async function postAccount(call: SwiftCall): Promise<S3Response> {
  const authorize = () => call.requireFullControl("change the account's metadata");
  authorize();
  const changes = readChanges("account", call.headers);
  const hasQuota = changes.has(ACCOUNT_QUOTA) || changes.has("x-account-meta-quota-count");
  if (hasQuota && !call.principal.isResellerAdmin) {
    throw new SwiftError(403, "Only a reseller admin may change the account's quota.");
  }
  await call.gateway.swift.accounts.update(call.route.owner, (current) => {
    authorize();
    return applyChanges("account", current, changes);
  });
  return NO_CONTENT;
}
