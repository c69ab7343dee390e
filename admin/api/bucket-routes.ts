/**
 * Admin API routes for buckets and objects.
 *
 * The dashboard never holds a secret key. It asks for presigned URLs and sends its S3 requests
 * directly to a gateway, which authorizes them as it does for any client. Only changes to a bucket
 * itself are forwarded from here, so that their outcome can be recorded in the cluster log.
 */
import type { FastifyRequest } from "fastify";
import type { ListCursor } from "../../client/list-page.ts";
import { presignUrl } from "../../client/s3/protocol/signing.ts";
import { OperationError, usageError } from "../../cluster/base/operation-error.ts";
import { listCentralConfig } from "../../cluster/coordination/central-config.ts";
import { httpUrlOf } from "../../cluster/coordination/registration.ts";
import { isLoopbackHost } from "../../cluster/net/tcp.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import { gatewayConfig } from "../../gateway/daemon/gateway-config.ts";
import { ORIGIN_TOKEN_PARAMETER, signOrigin } from "../../gateway/http/dashboard-access.ts";
import { checkKey } from "../../gateway/s3/protocol/names.ts";
import { formatWebsiteUrl } from "../../gateway/s3/protocol/website.ts";
import { STANDARD } from "../../gateway/service/storage-classes.ts";
import { listBucketPage } from "../../gateway/store/bucket-record.ts";
import type { Bucket } from "../../gateway/store/buckets.ts";
import { CLUSTER_TIMEOUT_MS } from "../../gateway/store/operation.ts";
import { Quotas } from "../../gateway/store/quotas.ts";
import { findUnscopedKey } from "../../gateway/users/user.ts";
import { allowsOwner } from "../../gateway/webhooks/webhook.ts";
import { changeBucket, gatewayError, PRESIGNED_SECONDS } from "../operations/buckets.ts";
import { openIndex, openMasterKeys, openWebhooks } from "../operations/gateway.ts";
import { runOperation } from "../operations/operation.ts";
import { getUser } from "../operations/users.ts";
import { json } from "../view/json-schema.ts";
import { locateObject } from "../view/object-location.ts";
import {
  type BucketOptions,
  bucketChangeBody,
  bucketOptionsView,
  bucketPageView,
  bucketView,
  objectLocationView,
  presignBody,
  s3ResponseView,
  usageView,
} from "../view/schemas.ts";
import { accessDenied } from "./access.ts";
import type { AdminContext } from "./context.ts";
import type { RouteContext } from "./routing.ts";
import { describeOperation } from "./routing.ts";
import { listUrls } from "./session-routes.ts";

const MAX_LOCATED_STRIPES = 1_000;
/** Limit per user and monitor, so that one user cannot flood the cluster log. */
const BUCKET_CHANGE_RATE = { max: 60, timeWindow: 60_000 };
const USER_ROUTE = { audience: "user" } as const;

const CURSOR = /^(\d{1,10})\.((?:[0-9a-f]{2})*)$/;
const page = json.object({
  after: json.optional(
    json.matching(CURSOR, { description: "The `next` value of the previous page." }),
  ),
});
const params = json.object({ bucket: json.string() });
const tenant = json.optional(json.string());

export function addBucketRoutes(routes: RouteContext): void {
  const { app, context } = routes;
  app.get(
    "/v1/buckets",
    {
      schema: {
        summary: "List all buckets, in unspecified order",
        description: "A page can be empty even if more pages follow.",
        querystring: page,
        response: { 200: bucketPageView },
      },
    },
    async ({ query: { after } }) => {
      const { client, pools } = await openIndex(context);
      const scan = { client, pool: pools.index, timeoutMs: CLUSTER_TIMEOUT_MS };
      const found = await listBucketPage(scan, parseCursor(after));
      const buckets = found.buckets.map(({ tenant, name }) => ({ tenant, name }));
      return { buckets, next: found.cursor && formatCursor(found.cursor) };
    },
  );
  app.get(
    "/v1/buckets/:bucket",
    {
      config: USER_ROUTE,
      schema: {
        summary: "Get a bucket and its usage",
        params,
        querystring: json.object({ tenant }),
        response: { 200: bucketView },
      },
    },
    async (request) => {
      const { bucket, buckets } = await openOwnBucket(routes, request);
      const { tenant, name, owner, createdMs, versioning } = bucket;
      return { tenant, name, owner, createdMs, versioning, usage: await buckets.usage(bucket) };
    },
  );
  app.get(
    "/v1/buckets/:bucket/location",
    {
      config: USER_ROUTE,
      schema: {
        summary: "Get the stripes, PGs and OSDs of an object",
        params,
        querystring: json.object({
          tenant,
          key: json.string({ minLength: 1 }),
          versionId: json.optional(json.string({ maxLength: 256 })),
        }),
        response: { 200: objectLocationView },
      },
    },
    async (request) => {
      checkKey(request.query.key);
      const source = await openOwnBucket(routes, request);
      return await locateObject(source, request.query, MAX_LOCATED_STRIPES);
    },
  );
  app.get(
    "/v1/buckets/:bucket/options",
    {
      config: USER_ROUTE,
      schema: {
        summary: "List the storage classes, KMS keys and webhooks that a bucket can use",
        params,
        querystring: json.object({ tenant }),
        response: { 200: bucketOptionsView },
      },
    },
    async (request) => {
      const { bucket } = await openOwnBucket(routes, request);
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
    return await new Quotas((await openIndex(context)).buckets, realClock).totalUsage(id);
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
      const query = { ...target.query };
      if (shareSeconds === undefined && access.callerOf(request).session !== undefined) {
        if (access.isSecure(request)) rejectMixedContent(new URL(gateway.url));
        query[ORIGIN_TOKEN_PARAMETER] = signOrigin(
          context.options.keyring,
          access.originOf(request),
        );
      }
      const validity = { nowMs: Date.now(), expiresSeconds: shareSeconds ?? PRESIGNED_SECONDS };
      const credentials = selectCredentials(routes, request, user);
      return {
        url: presignUrl({ ...target, ...validity, query, endpoint: gateway.url }, credentials),
      };
    },
  );
}

function addBucketChangeRoute(routes: RouteContext): void {
  const { app, context, access, contextOf } = routes;
  const keyGenerator = (request: FastifyRequest) => access.callerOf(request).user.id;
  app.post(
    "/v1/s3/bucket-changes",
    {
      config: { ...USER_ROUTE, rateLimit: { ...BUCKET_CHANGE_RATE, keyGenerator } },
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
      return await runOperation(contextOf(request), changeBucket, request.body, {
        endpoint: httpUrlOf(gateway),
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
) {
  const caller = access.callerOf(request);
  const isOther = userId !== undefined && userId !== caller.user.id;
  if (isOther && caller.role !== "admin")
    throw accessDenied("Only an admin can act as another user.");
  const key = isOther ? findUnscopedKey(context.users.byId(userId)) : caller;
  if (key === undefined) {
    const message = `User ${userId} does not exist or has no access key without a policy.`;
    throw new OperationError("NOT_FOUND", message);
  }
  return { accessKey: key.accessKey, secretKey: key.secretKey.reveal() };
}

async function openOwnBucket(
  { context, access }: RouteContext,
  request: FastifyRequest & { params: { bucket: string }; query: { tenant?: string | undefined } },
) {
  const { user, role } = access.callerOf(request);
  const { params, query } = request;
  const storage = await openIndex(context);
  const bucket = await storage.buckets.get({ tenant: query.tenant ?? "", name: params.bucket });
  if (role !== "user" || bucket.owner === user.id) return { ...storage, bucket };
  throw accessDenied(`Bucket ${bucket.name} belongs to another user.`);
}

function formatCursor({ start, pgCursor }: ListCursor): string {
  return `${start}.${Buffer.from(pgCursor ?? []).toString("hex")}`;
}

function parseCursor(text = ""): ListCursor | undefined {
  const [, start, hex = ""] = CURSOR.exec(text) ?? [];
  if (start === undefined) return undefined;
  return { start: Number(start), pgCursor: hex === "" ? undefined : Buffer.from(hex, "hex") };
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
