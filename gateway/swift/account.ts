/** GET, HEAD and POST of an account. */
import { type Headers, NO_CONTENT, type S3Response } from "../s3/handlers/call.ts";
import { STANDARD } from "../service/storage-classes.ts";
import { formatRequester } from "../store/bucket-changes.ts";
import type { BucketName, OwnedBucket } from "../store/bucket-record.ts";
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
import {
  ACCOUNT_QUOTAS,
  applyChanges,
  isAccessSetting,
  readChanges,
  visibleSettings,
} from "./settings.ts";
import { ignoreMissing, SwiftError, unsupported } from "./swift-error.ts";

/** Swift's term for a storage class is storage policy. Every Swift write uses the default class. */
export const STORAGE_POLICY = STANDARD;
const ACCOUNT_QUOTA = "x-account-meta-quota-bytes";
/** Matches the quotas of storage policies, for example. */
const UNSUPPORTED_QUOTA = /^x-(?:remove-)?account-quota-(?!bytes$|count$)/;

type Container = BucketName & OwnedBucket;

export async function headAccount(call: SwiftCall): Promise<S3Response> {
  return { status: 204, headers: await accountHeaders(call, await readContainers(call)) };
}

export async function listContainers(call: SwiftCall): Promise<S3Response> {
  const query = readListingQuery(call.route.query);
  const type = negotiateType(call);
  const { prefix, delimiter, after, before } = query;
  const containers = await readContainers(call);
  const entries = new Map<string, Container | { readonly subdir: string }>();
  for (const container of containers) {
    const { name } = container;
    if (!name.startsWith(prefix) || compareNames(name, after) <= 0) continue;
    const end = delimiter === "" ? -1 : name.indexOf(delimiter, prefix.length);
    const listed = end < 0 ? name : name.slice(0, end + delimiter.length);
    if (listed === after || (before !== "" && compareNames(listed, before) >= 0)) continue;
    entries.set(listed, end < 0 ? container : { subdir: listed });
  }
  const found = await call.mapBatched(toPage([...entries.values()], query), async (entry) =>
    "subdir" in entry ? entry : await toRow(call, entry).catch(ignoreMissing),
  );
  const rows = found.filter((row) => row !== undefined);
  return listingResponse(
    { type, root: "account", name: call.route.account, rows },
    await accountHeaders(call, containers),
  );
}

async function toRow(
  { gateway: { buckets } }: SwiftCall,
  container: Container,
): Promise<ListingRow> {
  const { objects, bytes } = await buckets.usage(await buckets.get(container));
  return {
    name: container.name,
    count: objects,
    bytes,
    // Clients round this time up to compare it with the container's Last-Modified.
    last_modified: formatListingTime(Math.floor(container.createdMs / 1_000) * 1_000),
    storage_policy: STORAGE_POLICY,
  };
}

/** Returns the containers in name order. Their number is bounded by the owner's bucket limit. */
async function readContainers(call: SwiftCall): Promise<Container[]> {
  call.authorizeInAccount("s3:ListAllMyBuckets");
  const owned = [];
  for await (const bucket of call.gateway.buckets.listOwnedBy(call.route.owner)) owned.push(bucket);
  return owned;
}

async function accountHeaders(call: SwiftCall, containers: readonly Container[]): Promise<Headers> {
  const { users, swift, buckets } = call.gateway;
  const { owner } = call.route;
  const user = users.byId(owner);
  const { objects, bytes } = await buckets.totalUsage(owner);
  const totals = Object.entries({
    "container-count": containers.length,
    "object-count": objects,
    "bytes-used": bytes,
  });
  const counters = [
    "x-account",
    `x-account-storage-policy-${STORAGE_POLICY.toLowerCase()}`,
  ].flatMap((prefix) => totals.map(([name, total]) => [`${prefix}-${name}`, String(total)]));
  const settings = swift.keys.open(owner, await swift.accounts.get(owner));
  const headers: Record<string, string> = {
    ...(user?.quota.bytesMax !== undefined && { [ACCOUNT_QUOTA]: String(user.quota.bytesMax) }),
    ...visibleSettings(settings, call.hasFullControl()),
    ...Object.fromEntries(counters),
    "x-timestamp": formatTimestamp(user?.createdMs ?? 0),
    "accept-ranges": "bytes",
  };
  for (const [name, stored] of ACCOUNT_QUOTAS) if (headers[stored]) headers[name] = headers[stored];
  const { project } = call.principal;
  if (project?.owner === owner && project.domain)
    headers["x-account-project-domain-id"] = project.domain;
  return headers;
}

export async function postAccount(call: SwiftCall): Promise<S3Response> {
  const authorize = () => call.requireFullControl("change the account's metadata");
  authorize();
  const changes = readChanges("account", call.headers);
  const hasQuota = [...ACCOUNT_QUOTAS.values()].some((name) => changes.has(name));
  const otherQuota = Object.keys(call.headers).find((name) => UNSUPPORTED_QUOTA.test(name));
  if ((hasQuota || otherQuota) && !call.principal.isResellerAdmin) {
    throw new SwiftError(403, "Only a reseller admin may change the account's quota.");
  }
  if (otherQuota) throw unsupported(`The header ${otherQuota}`);
  const { accounts, keys, audit } = call.gateway.swift;
  const { owner } = call.route;
  await accounts.update(owner, (current) => {
    authorize();
    return keys.seal(owner, applyChanges("account", keys.open(owner, current), changes));
  });
  const author = formatRequester(owner, call.request.remoteAddress);
  if ([...changes.keys()].some(isAccessSetting))
    await audit?.(`changed the temporary URL keys of account ${owner}`, author);
  return NO_CONTENT;
}
