/**
 * Admin API routes for buckets and objects.
 *
 * The dashboard never holds a secret key. It asks for presigned URLs and sends its S3 requests
 * directly to a gateway, which authorizes them as it does for any client. Only changes to a bucket
 * itself are forwarded from here, so that the security log names the person who is signed in.
 */
import type { FastifyRequest } from "fastify";
import { presignUrl } from "../../client/s3/protocol/signing.ts";
import { PromiseCache } from "../../cluster/base/cache.ts";
import { OperationError, usageError } from "../../cluster/base/operation-error.ts";
import { listCentralConfig } from "../../cluster/coordination/central-config.ts";
import { floatingIpOf, s3UrlOf } from "../../cluster/coordination/endpoint.ts";
import { httpUrlOf } from "../../cluster/coordination/registration.ts";
import { formatAddress, isLoopbackHost, parseAddress } from "../../cluster/net/tcp.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import { gatewayConfig } from "../../gateway/daemon/gateway-config.ts";
import { ORIGIN_TOKEN_PARAMETER, signOrigin } from "../../gateway/http/dashboard-access.ts";
import { checkKey } from "../../gateway/s3/protocol/names.ts";
import { formatWebsiteUrl } from "../../gateway/s3/protocol/website.ts";
import { STANDARD } from "../../gateway/service/storage-classes.ts";
import type { Bucket } from "../../gateway/store/buckets.ts";
import { allowsOwner } from "../../gateway/webhooks/webhook.ts";
import {
  cancelConversion,
  convertBucket,
  getBucket,
  grantAccess,
  listBuckets,
  openManagedBucket,
  revokeAccess,
  sumBucketUsage,
  updateBucket,
} from "../operations/bucket-settings.ts";
import {
  changeBucket,
  credentialsOf,
  gatewayError,
  PRESIGNED_SECONDS,
} from "../operations/buckets.ts";
import { openIndex, openMasterKeys, openWebhooks } from "../operations/gateway.ts";
import { runOperation } from "../operations/operation.ts";
import {
  failOver,
  getReplication,
  startReplication,
  stopReplication,
} from "../operations/replication.ts";
import { getUser } from "../operations/users.ts";
import type { TotalUsage } from "../view/bucket-schemas.ts";
import { json } from "../view/json-schema.ts";
import { locateObject } from "../view/object-location.ts";
import {
  type BucketOptions,
  bucketChangeBody,
  bucketOptionsView,
  gatewayView,
  objectLocationView,
  presignBody,
  s3ResponseView,
  usageView,
} from "../view/schemas.ts";
import { accessDenied } from "./access.ts";
import type { AdminContext } from "./context.ts";
import type { RouteContext } from "./routing.ts";
import { addRoute, describeOperation, limitChanges } from "./routing.ts";
import { listUrls } from "./session-routes.ts";

const TOTAL_USAGE_TTL_MS = 30_000;
const MAX_LOCATED_STRIPES = 1_000;
const MAX_LOCATED_ERASURE_STRIPES = 50;
const USER_ROUTE = { audience: "user" } as const;

const params = json.object(getBucket.input);

export function addBucketRoutes(routes: RouteContext): void {
  const { app, context, contextOf } = routes;
  addRoute(routes, "GET /v1/buckets", listBuckets);
  addRoute(routes, "GET /v1/buckets/:bucket", getBucket);
  addRoute(routes, "PATCH /v1/buckets/:bucket", updateBucket);
  addRoute(routes, "POST /v1/buckets/:bucket/conversion", convertBucket);
  addRoute(routes, "DELETE /v1/buckets/:bucket/conversion", cancelConversion);
  addRoute(routes, "GET /v1/buckets/:bucket/replication", getReplication);
  addRoute(routes, "PUT /v1/buckets/:bucket/replication", startReplication);
  addRoute(routes, "DELETE /v1/buckets/:bucket/replication", stopReplication);
  addRoute(routes, "POST /v1/buckets/:bucket/failover", failOver);
  addRoute(routes, "POST /v1/buckets/:bucket/grants", grantAccess);
  addRoute(routes, "POST /v1/buckets/:bucket/revocations", revokeAccess);
  // Every open overview page polls this route, which reads the index of each bucket.
  const totals = new PromiseCache<TotalUsage>(realClock, { ttlMs: TOTAL_USAGE_TTL_MS, maxSize: 1 });
  addRoute(routes, "GET /v1/s3/usage", sumBucketUsage, { respond: (run) => totals.get("", run) });
  app.get(
    "/v1/s3/gateways",
    {
      schema: { summary: "List the running gateways", response: { 200: json.array(gatewayView) } },
    },
    async (request) => listUrls(context.gateways, request.host),
  );
  app.get(
    "/v1/buckets/:bucket/location",
    {
      config: { ...USER_ROUTE, allowsReadOnly: false },
      schema: {
        summary: "Get the stripes, PGs and OSDs of an object",
        params,
        querystring: json.object({
          key: json.string({ minLength: 1 }),
          versionId: json.optional(json.string({ maxLength: 256 })),
        }),
        response: { 200: objectLocationView },
      },
    },
    async (request) => {
      checkKey(request.query.key);
      const source = await openManagedBucket(contextOf(request), request.params.bucket);
      return await locateObject(
        source,
        request.query,
        MAX_LOCATED_STRIPES,
        MAX_LOCATED_ERASURE_STRIPES,
      );
    },
  );
  app.get(
    "/v1/buckets/:bucket/options",
    {
      config: USER_ROUTE,
      schema: {
        summary: "List the storage classes, KMS keys and webhooks that a bucket can use",
        params,
        response: { 200: bucketOptionsView },
      },
    },
    async (request) => {
      const { bucket } = await openManagedBucket(contextOf(request), request.params.bucket);
      return await listBucketOptions(context, bucket);
    },
  );
  addUsageRoute(routes);
  addPresignRoute(routes);
  addBucketChangeRoute(routes);
}

function addUsageRoute({ app, context, contextOf }: RouteContext): void {
  const summary = "Get the total usage of a user's buckets";
  const schema = { summary, params: json.object(getUser.input), response: { 200: usageView } };
  app.get("/v1/users/:user/usage", { schema }, async (request) => {
    const { id } = await runOperation(contextOf(request), getUser, request.params);
    const { objects, bytes } = await (await openIndex(context)).buckets.totalUsage(id);
    return { objects, bytes };
  });
}

function addPresignRoute(routes: RouteContext): void {
  const { app, context, access } = routes;
  const response = { 200: json.object({ url: json.string() }) };
  app.post(
    "/v1/s3/presigned-urls",
    {
      config: USER_ROUTE,
      schema: { summary: "Presign an S3 request", body: presignBody, response },
    },
    async (request) => {
      const { user, shareSeconds, ...target } = request.body;
      const { method, key } = target;
      if ((method === "PUT" || method === "DELETE") && !(target.bucket && key)) {
        throw usageError("To change a bucket, use POST /v1/s3/bucket-changes.");
      }
      if (shareSeconds !== undefined && method !== "GET") {
        throw usageError(`A share link must use GET, not ${method}.`);
      }
      const [gateway] = listUrls(context.gateways, request.host);
      if (gateway === undefined) throw gatewayError();
      // A browser that uses a host's own address may be unable to resolve or reach the name.
      const named =
        shareSeconds === undefined
          ? context.findEndpointAt(request.host)
          : context.endpoint.current;
      const endpoint = named ? s3UrlOf(named) : gateway.url;
      const query = { ...target.query };
      if (shareSeconds === undefined && access.callerOf(request).session !== undefined) {
        if (access.isSecure(request)) rejectMixedContent(new URL(endpoint));
        query[ORIGIN_TOKEN_PARAMETER] = signOrigin(
          context.options.keyring,
          access.originOf(request),
        );
      }
      const validity = { nowMs: Date.now(), expiresSeconds: shareSeconds ?? PRESIGNED_SECONDS };
      const credentials = selectCredentials(routes, request, user, shareSeconds);
      return {
        url: presignUrl({ ...target, ...validity, query, endpoint }, credentials),
      };
    },
  );
}

function addBucketChangeRoute(routes: RouteContext): void {
  const { app, context, access, contextOf } = routes;
  app.post(
    "/v1/s3/bucket-changes",
    {
      config: { ...USER_ROUTE, rateLimit: limitChanges(access) },
      schema: {
        ...describeOperation(changeBucket),
        body: bucketChangeBody,
        response: { 200: s3ResponseView },
      },
    },
    async (request) => {
      const { user } = request.body;
      // Use the gateway that the browser reads from, whose cache then has the new setting.
      const gateway = context.gateways.daemons.get(listUrls(context.gateways)[0]?.name ?? "");
      if (gateway === undefined) throw gatewayError();
      const ip = floatingIpOf(context.findEndpointAt(request.host));
      const holder = ip && `https://${formatAddress(ip, parseAddress(gateway.address).port)}`;
      return await runOperation(contextOf(request), changeBucket, request.body, {
        endpoint: holder ?? httpUrlOf(gateway),
        credentials: selectCredentials(routes, request, user),
        tenant: context.users.byId(user ?? access.callerOf(request).user.id)?.tenant,
      });
    },
  );
}

/** Browsers do not let an HTTPS page send plain HTTP requests, except to loopback. */
function rejectMixedContent({ protocol, hostname, host }: URL): void {
  if (protocol === "https:" || isLoopbackHost(hostname.replace(/^\[|\]$/g, ""))) return;
  throw gatewayError(
    `The S3 gateway at ${host} serves plain HTTP, which browsers block on an HTTPS page. Start it with --tls, --tls-cert or an https --public-url.`,
  );
}

/**
 * An admin may act as another user, since an admin could also add a key to that user. The gateway
 * still applies the user's policy.
 */
function selectCredentials(
  { context, access }: RouteContext,
  request: FastifyRequest,
  userId: string | undefined,
  lifetimeS?: number,
) {
  const caller = access.callerOf(request);
  const isOther = userId !== undefined && userId !== caller.user.id;
  if (isOther && caller.role !== "admin")
    throw accessDenied("Only an admin can act as another user.");
  const user = isOther ? context.users.byId(userId) : caller.user;
  if (user === undefined) throw new OperationError("NOT_FOUND", `User ${userId} does not exist.`);
  // Revoking an S3 key must also revoke the URLs that it has requested.
  const keys = user.keys.filter(
    (key) => caller.method !== "s3Key" || key.accessKey === caller.source,
  );
  return credentialsOf(context.options.keyring, { ...user, keys }, lifetimeS);
}

/** Lists the storage classes, KMS keys and webhooks that a bucket can use. S3 cannot list them. */
async function listBucketOptions(context: AdminContext, bucket: Bucket): Promise<BucketOptions> {
  const [entries, keys, webhooks = []] = await Promise.all([
    listCentralConfig(context.zookeeper),
    openMasterKeys(context).then((store) => store.list()),
    openWebhooks(context).then((store) => store.list()),
  ]);
  const [gateway] = listUrls(context.gateways);
  const readSetting = (name: string) =>
    [`gateway.${gateway?.name}`, "gateway", "global"]
      .map((who) => entries.find((entry) => entry.who === who && entry.name === name))
      .find((entry) => entry !== undefined)?.text;
  const classes = gatewayConfig.storageClasses.parse(readSetting("storage-classes") ?? "");
  const domain = readSetting("website-domain") ?? gatewayConfig.websiteDomain.default;
  const prefix = bucket.tenant && `${bucket.tenant}:`;
  return {
    storageClasses: [...new Set([STANDARD, ...(classes?.keys() ?? [])])],
    kmsKeys: keys
      .filter(({ name, isEnabled }) => isEnabled && name.slice(0, name.indexOf(":") + 1) === prefix)
      .map(({ name }) => name.slice(prefix.length)),
    webhooks: webhooks
      .filter(({ webhook }) => allowsOwner(webhook, bucket.owner))
      .map(({ webhook }) => webhook.name),
    websiteUrl: gateway && formatWebsiteUrl(gateway.url, bucket, domain),
  };
}
