/**
 * Admin API routes for buckets and objects.
 *
 * The dashboard never holds a secret key. It asks for a URL for each S3 request (see s3-relay.ts).
 * A change to a bucket itself is an operation instead, so that the security log names the person
 * who is signed in.
 */
import { hostname } from "node:os";
import { presignUrl } from "../../client/s3/protocol/signing.ts";
import { PromiseCache } from "../../cluster/base/cache.ts";
import { OperationError, usageError } from "../../cluster/base/operation-error.ts";
import { listCentralConfig } from "../../cluster/coordination/central-config.ts";
import { s3UrlOf } from "../../cluster/coordination/endpoint.ts";
import { httpUrlOf } from "../../cluster/coordination/registration.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import { gatewayConfig } from "../../gateway/daemon/gateway-config.ts";
import { sealJson } from "../../gateway/http/dashboard-access.ts";
import { toHttpRequest } from "../../gateway/http/listen.ts";
import { checkKey } from "../../gateway/s3/protocol/names.ts";
import { isSecureRequest } from "../../gateway/s3/protocol/request.ts";
import { formatWebsiteUrl } from "../../gateway/s3/protocol/website.ts";
import { STANDARD } from "../../gateway/service/storage-classes.ts";
import type { Bucket } from "../../gateway/store/buckets.ts";
import { allowsOwner } from "../../gateway/webhooks/webhook.ts";
import { runOperation } from "../core/operation.ts";
import * as buckets from "../s3/bucket-settings.ts";
import {
  changeBucket,
  credentialsOf,
  gatewayError,
  PRESIGNED_SECONDS,
  type S3Access,
} from "../s3/buckets.ts";
import { openIndex, openMasterKeys, openWebhooks } from "../s3/gateway.ts";
import * as replication from "../s3/replication.ts";
import { getUser } from "../s3/users.ts";
import { countAccountKeys } from "../security/compromised-key.ts";
import type { TotalUsage } from "../view/bucket-schemas.ts";
import { count, json } from "../view/json-schema.ts";
import { locateObject } from "../view/object-location.ts";
import * as views from "../view/schemas.ts";
import { accessDenied } from "./access.ts";
import type { AdminContext } from "./context.ts";
import { defineRoute, describeOperation, type RequestContext, serve } from "./routing.ts";
import { listUrls } from "./session-routes.ts";

const TOTAL_USAGE_TTL_MS = 30_000;
const MAX_LOCATED_STRIPES = 1_000;
const MAX_LOCATED_ERASURE_STRIPES = 50;
const USER_ROUTE = { audience: "user" } as const;
export const RELAY_PATH = "/v1/s3/relay";

/** The contents of a relay URL's ticket: the session's secret, and the one request to relay. */
export type RelayTicket = { readonly secret: unknown; readonly target: views.PresignRequest };

export function createBucketRoutes() {
  // Every open overview page polls the total usage, which reads the index of each bucket.
  const totals = new PromiseCache<TotalUsage>(realClock, { ttlMs: TOTAL_USAGE_TTL_MS, maxSize: 1 });
  return {
    "GET /buckets": serve(buckets.listBuckets),
    "GET /buckets/:bucket": serve(buckets.getBucket),
    "PATCH /buckets/:bucket": serve(buckets.updateBucket),
    "POST /buckets/:bucket/conversion": serve(buckets.convertBucket),
    "DELETE /buckets/:bucket/conversion": serve(buckets.cancelConversion),
    "GET /buckets/:bucket/replication": serve(replication.getReplication),
    "PUT /buckets/:bucket/replication": serve(replication.startReplication),
    "DELETE /buckets/:bucket/replication": serve(replication.stopReplication),
    "POST /buckets/:bucket/failover": serve(replication.failOver),
    "POST /buckets/:bucket/grants": serve(buckets.grantAccess),
    "POST /buckets/:bucket/revocations": serve(buckets.revokeAccess),
    "GET /s3/usage": serve(buckets.sumBucketUsage, { respond: (run) => totals.get("", run) }),
  };
}

export const S3_ROUTES = {
  "GET /s3/gateways": defineRoute({
    summary: "List the running gateways",
    input: {},
    output: json.array(views.gatewayView),
    handle: async (_, { context, request }) => listUrls(context.gateways, request.host),
  }),
  "GET /buckets/:bucket/location": defineRoute({
    summary: "Get the stripes, PGs and OSDs of an object",
    config: { ...USER_ROUTE, allowsReadOnly: false },
    input: {
      ...buckets.getBucket.input,
      key: json.string({ minLength: 1 }),
      versionId: json.optional(json.string({ maxLength: 256 })),
    },
    output: views.objectLocationView,
    async handle({ bucket, ...object }, { contextOf, request }) {
      checkKey(object.key);
      const source = await buckets.openManagedBucket(contextOf(request), bucket);
      return await locateObject(source, object, MAX_LOCATED_STRIPES, MAX_LOCATED_ERASURE_STRIPES);
    },
  }),
  "GET /buckets/:bucket/options": defineRoute({
    summary: "List the storage classes, KMS keys and webhooks that a bucket can use",
    config: USER_ROUTE,
    input: buckets.getBucket.input,
    output: views.bucketOptionsView,
    async handle(input, { context, contextOf, request }) {
      const { bucket } = await buckets.openManagedBucket(contextOf(request), input.bucket);
      return await listBucketOptions(context, bucket);
    },
  }),
  "GET /users/:user/usage": defineRoute({
    summary: "Get the total usage of a user's buckets",
    input: getUser.input,
    output: json.object({ ...views.usageView.properties, tempUrlKeys: json.optional(count) }),
    async handle({ user }, { context, contextOf, request }) {
      const { id } = await runOperation(contextOf(request), getUser, { user });
      const { buckets } = await openIndex(context);
      const { objects, bytes, historyBytes } = await buckets.totalUsage(id);
      const tempUrlKeys = (await countAccountKeys(contextOf(request), id)) || undefined;
      return { objects, bytes, historyBytes, tempUrlKeys };
    },
  }),
  "POST /s3/presigned-urls": defineRoute({
    summary: "Presign an S3 request",
    config: USER_ROUTE,
    input: views.presignFields,
    output: json.object({ url: json.string() }),
    async handle({ shareSeconds, ...target }, call) {
      const { context, access, request } = call;
      const { method, key } = target;
      const isChange = method === "PUT" || method === "DELETE";
      const namesObject = Boolean(target.bucket && key);
      if (isChange && !namesObject) {
        throw usageError("To change a bucket, use POST /v1/s3/bucket-changes.");
      }
      if (shareSeconds !== undefined && method !== "GET") {
        throw usageError(`A share link must use GET, not ${method}.`);
      }
      // This also refuses a `target.user` as whom the caller may not act.
      const credentials = selectCredentials(call, target.user, shareSeconds);
      // A dashboard session gets a relay URL. Share links and scripts get a presigned URL.
      if (shareSeconds === undefined && access.callerOf(request).session !== undefined) {
        const ticket: RelayTicket = { secret: request.headers["x-session-secret"], target };
        const key = context.options.keyring.secret("relayTickets");
        const sealed = sealJson(key, method, ticket, context.session.machine);
        return { url: `${access.originOf(request)}${RELAY_PATH}?ticket=${sealed}` };
      }
      const [gateway] = listUrls(context.gateways, request.host);
      if (gateway === undefined) throw gatewayError();
      // Use the cluster's public name for a share link, or if the caller itself has used it. A
      // caller that uses a host's own address may be unable to resolve or reach that name.
      const named = shareSeconds ? context.endpoint.current : context.findEndpointAt(request.host);
      const endpoint = named ? s3UrlOf(named) : gateway.url;
      const validity = { nowMs: Date.now(), expiresSeconds: shareSeconds ?? PRESIGNED_SECONDS };
      return { url: presignUrl({ ...target, ...validity, endpoint }, credentials) };
    },
  }),
  "POST /s3/bucket-changes": defineRoute({
    ...describeOperation(changeBucket),
    async handle(change, call) {
      const s3 = selectS3Access(call, change.user);
      return await runOperation(call.contextOf(call.request), changeBucket, change, s3);
    },
  }),
};

/**
 * Returns the URL at which this process reaches a gateway, preferably that of its own host. The
 * choice is stable, so that reads see a changed setting at once. Throws if no gateway is running.
 */
export function selectGatewayUrl(context: AdminContext): string {
  const { daemons } = context.gateways;
  const all = listUrls({ daemons }).flatMap(({ name }) => daemons.get(name) ?? []);
  const gateway = all.find(({ host }) => host === hostname().split(".")[0]) ?? all[0];
  if (gateway === undefined) throw gatewayError();
  // HTTPS keeps the public URL, which may be all that the certificate covers. Plain HTTP uses the
  // gateway's own address, and so bypasses any proxy or published port.
  const isHttps = httpUrlOf(gateway).startsWith("https:");
  return httpUrlOf(isHttps ? gateway : { ...gateway, publicUrl: undefined });
}

/**
 * Returns what is needed to send an S3 request as `userId`, or as the caller if that is undefined.
 * It includes the client's address and scheme, so that policies see the client and not this host.
 */
export function selectS3Access(call: RequestContext, userId: string | undefined): S3Access {
  const { context, access, request } = call;
  const endpoint = selectGatewayUrl(context);
  const proxies = context.endpoint.listProxies(context.config.values.trustedProxies);
  const client = toHttpRequest(request.raw, "/", proxies);
  // The request is secure only if both hops are: from the client, and to the gateway.
  const isSecure = endpoint.startsWith("https:") && isSecureRequest(client, undefined);
  return {
    endpoint,
    credentials: selectCredentials(call, userId),
    tenant: context.users.byId(userId ?? access.callerOf(request).user.id)?.tenant,
    client: { remoteAddress: request.ip, tlsVersion: client.tlsVersion, proxy: { isSecure } },
  };
}

/**
 * Returns S3 credentials of `userId`, or of the caller if that is undefined. `lifetimeS` applies
 * only to the temporary credentials that a user without a suitable key gets.
 *
 * Only an admin may act as another user, since an admin could also add a key to that user. The
 * gateway still applies the user's policy.
 */
function selectCredentials(
  { context, access, request }: RequestContext,
  userId: string | undefined,
  lifetimeS?: number,
) {
  const caller = access.callerOf(request);
  const isOther = userId !== undefined && userId !== caller.user.id;
  if (isOther && caller.role !== "admin")
    throw accessDenied("Only an admin can act as another user.");
  const user = isOther ? context.users.byId(userId) : caller.user;
  if (user === undefined) throw new OperationError("NOT_FOUND", `User ${userId} does not exist.`);
  // If the caller uses an S3 key, sign with that key, so that revoking it also revokes the URLs.
  const keys =
    caller.method === "s3Key"
      ? user.keys.filter((key) => key.accessKey === caller.source)
      : user.keys;
  return credentialsOf(context.options.keyring, { ...user, keys }, lifetimeS);
}

/** Lists the storage classes, KMS keys and webhooks that a bucket can use. S3 cannot list them. */
async function listBucketOptions(
  context: AdminContext,
  bucket: Bucket,
): Promise<views.BucketOptions> {
  const [entries, keys, webhooks = []] = await Promise.all([
    listCentralConfig(context.zookeeper),
    openMasterKeys(context).then((store) => store.list()),
    openWebhooks(context).then((store) => store.list()),
  ]);
  const [gateway] = listUrls(context.gateways);
  // The most specific scope wins. The first gateway's settings stand for those of all gateways.
  const scopes = [`gateway.${gateway?.name}`, "gateway", "global"];
  const readSetting = (name: string): string | undefined => {
    for (const who of scopes) {
      const entry = entries.find((each) => each.who === who && each.name === name);
      if (entry !== undefined) return entry.text;
    }
    return undefined;
  };
  const classes = gatewayConfig.storageClasses.parse(readSetting("storage-classes") ?? "");
  const domain = readSetting("website-domain") ?? gatewayConfig.websiteDomain.default;
  const prefix = bucket.tenant === "" ? "" : `${bucket.tenant}:`;
  const tenantPrefixOf = (keyName: string) => keyName.slice(0, keyName.indexOf(":") + 1);
  return {
    storageClasses: [...new Set([STANDARD, ...(classes?.keys() ?? [])])],
    kmsKeys: keys
      .filter(({ name, isEnabled }) => isEnabled && tenantPrefixOf(name) === prefix)
      .map(({ name }) => name.slice(prefix.length)),
    webhooks: webhooks
      .filter(({ webhook }) => allowsOwner(webhook, bucket.owner))
      .map(({ webhook }) => webhook.name),
    websiteUrl: gateway && formatWebsiteUrl(gateway.url, bucket, domain),
  };
}
