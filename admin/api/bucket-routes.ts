/**
 * Admin API routes for buckets and objects.
 *
 * The dashboard never holds a secret key. It asks for presigned URLs and sends its S3 requests
 * directly to a gateway, which authorizes them as it does for any client. Only changes to a bucket
 * itself are forwarded from here, so that their outcome can be recorded in the cluster log.
 */
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import http, { type IncomingMessage } from "node:http";
import https from "node:https";
import { text as readText } from "node:stream/consumers";
import { rootCertificates } from "node:tls";
import type { FastifyRequest } from "fastify";
import { Type } from "typebox";
import type { ListCursor } from "../../client/list-page.ts";
import { presignUrl } from "../../client/s3/protocol/signing.ts";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { OperationError, usageError } from "../../cluster/base/operation-error.ts";
import { httpUrlOf } from "../../cluster/coordination/registration.ts";
import { isLoopbackHost } from "../../cluster/net/tcp.ts";
import { ORIGIN_TOKEN_PARAMETER, signOrigin } from "../../gateway/http/dashboard-access.ts";
import { checkKey, readBucketAddress } from "../../gateway/s3/protocol/names.ts";
import { listBucketPage } from "../../gateway/store/bucket-record.ts";
import { CLUSTER_TIMEOUT_MS } from "../../gateway/store/operation.ts";
import { findUnscopedKey } from "../../gateway/users/user.ts";
import { locateObject } from "../view/object-location.ts";
import {
  bucketChangeBody,
  bucketOptionsView,
  bucketPageView,
  bucketView,
  objectLocationView,
  presignBody,
  s3ResponseView,
} from "../view/schemas.ts";
import { accessDenied } from "./access.ts";
import { listBucketOptions } from "./bucket-options.ts";
import type { RouteContext } from "./routing.ts";
import { listUrls } from "./session-routes.ts";

const PRESIGNED_SECONDS = 900;
const GATEWAY_TIMEOUT_MS = 25_000;
const MAX_LOCATED_STRIPES = 1_000;
/** Limit per user and monitor, so that one user cannot flood the cluster log. */
const BUCKET_CHANGE_RATE = { max: 60, timeWindow: 60_000 };
const USER_ROUTE = { audience: "user" } as const;

const CURSOR = /^(\d{1,10})\.((?:[0-9a-f]{2})*)$/;
const page = Type.Object({
  after: Type.Optional(
    Type.String({ pattern: CURSOR.source, description: "The `next` value of the previous page." }),
  ),
});
const params = Type.Object({ bucket: Type.String() });
const tenant = Type.Optional(Type.String());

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
      const { client, pools } = await context.openStorage();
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
        querystring: Type.Object({ tenant }),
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
        querystring: Type.Object({
          tenant,
          key: Type.String({ minLength: 1 }),
          versionId: Type.Optional(Type.String({ maxLength: 256 })),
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
        querystring: Type.Object({ tenant }),
        response: { 200: bucketOptionsView },
      },
    },
    async (request) => {
      const { bucket } = await openOwnBucket(routes, request);
      return await listBucketOptions(context, bucket);
    },
  );
  addPresignRoute(routes);
  addBucketChangeRoute(routes);
}

function addPresignRoute(routes: RouteContext): void {
  const { app, context, access } = routes;
  const response = { 200: Type.Object({ url: Type.String() }) };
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
      if (gateway === undefined) throw noGateway();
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
  const { app, context, access, audit } = routes;
  let agent: Promise<https.Agent> | undefined;
  const openAgent = () => (agent ??= createGatewayAgent(context.options.keyring));
  const keyGenerator = (request: FastifyRequest) => access.callerOf(request).user.id;
  app.post(
    "/v1/s3/bucket-changes",
    {
      config: { ...USER_ROUTE, rateLimit: { ...BUCKET_CHANGE_RATE, keyGenerator } },
      schema: {
        summary: "Create, configure or delete a bucket, and record that in the cluster log",
        body: bucketChangeBody,
        response: { 200: s3ResponseView },
      },
    },
    async (request) => {
      const { user, method, bucket, setting, document, hasObjectLock } = request.body;
      if (hasObjectLock && (method !== "PUT" || setting !== undefined)) {
        throw usageError("hasObjectLock applies only to the creation of a bucket.");
      }
      const address = readBucketAddress(bucket);
      // Use the gateway that the browser reads from, whose cache then has the new setting.
      const gateway = context.gateways.daemons.get(listUrls(context.gateways)[0]?.name ?? "");
      if (gateway === undefined) throw noGateway();
      const target = { endpoint: httpUrlOf(gateway), method, bucket };
      const query = {
        ...(setting && { [setting]: "" }),
        ...(hasObjectLock && { "x-amz-bucket-object-lock-enabled": "true" }),
      };
      const url = presignUrl(
        { ...target, query, nowMs: Date.now(), expiresSeconds: PRESIGNED_SECONDS },
        selectCredentials(routes, request, user),
      );
      const response = await forward(url, { method, document }, openAgent);
      if (response.status < 300) {
        const verbs = setting === undefined ? ["created", "deleted"] : ["set", "removed"];
        const actor = context.users.byId(user ?? access.callerOf(request).user.id);
        const tenant = address.tenant ?? actor?.tenant;
        const name = tenant ? `${tenant}:${address.bucket}` : address.bucket;
        const lock = hasObjectLock ? " with object lock" : "";
        const what = `${setting === undefined ? "" : `the ${setting} of `}bucket ${name}${lock}`;
        const owner = user === undefined ? "" : ` as user ${user}`;
        await audit(request, `${verbs[method === "PUT" ? 0 : 1]} ${what}${owner}`);
      }
      return response;
    },
  );
}

/** Browsers do not let an HTTPS page send plain HTTP requests, except to loopback. */
function rejectMixedContent({ protocol, hostname, host }: URL): void {
  if (protocol === "https:" || isLoopbackHost(hostname.replace(/^\[|\]$/g, ""))) return;
  throw noGateway(
    `The S3 gateway at ${host} serves plain HTTP, which browsers block on an HTTPS page. Start it with --tls, --tls-cert or an https --public-url.`,
  );
}

/** Trusts the cluster's CA in addition to the usual ones, which Node's `ca` option replaces. */
async function createGatewayAgent(keyring: Keyring): Promise<https.Agent> {
  const { NODE_EXTRA_CA_CERTS: path } = process.env;
  // Node has already warned at startup if the file is unreadable.
  const extra = path
    ? await readFile(path, "utf8").then(
        (pem) => [pem],
        () => [],
      )
    : [];
  const { certificate } = await keyring.authority();
  return new https.Agent({ ca: [...rootCertificates, ...extra, certificate.toString()] });
}

async function forward(
  url: string,
  { method, document }: { readonly method: string; readonly document: string | undefined },
  openAgent: () => Promise<https.Agent>,
) {
  const agent = url.startsWith("https:") && (await openAgent());
  try {
    const signal = AbortSignal.timeout(GATEWAY_TIMEOUT_MS);
    const headers = { "content-length": Buffer.byteLength(document ?? "") };
    const outgoing = (agent ? https : http).request(url, { method, headers, signal, agent });
    outgoing.on("error", () => {}).end(document);
    const [response] = (await once(outgoing, "response")) as [IncomingMessage];
    return { status: response.statusCode ?? 0, document: await readText(response) };
  } catch (cause) {
    const { code = "", message } = cause as NodeJS.ErrnoException;
    const problem = /CERT|SIGNATURE/.test(code)
      ? `has a certificate that the admin API rejects: ${message}`
      : "did not respond. Try again.";
    throw noGateway(`The S3 gateway at ${new URL(url).host} ${problem}`, cause);
  }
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
  if (isOther && !caller.user.isAdmin) throw accessDenied("Only an admin can act as another user.");
  const key = isOther ? findUnscopedKey(context.users.byId(userId)) : caller;
  if (key === undefined) {
    const message = `User ${userId} does not exist or has no access key without a policy.`;
    throw new OperationError("NOT_FOUND", message);
  }
  return { accessKey: key.accessKey, secretKey: key.secretKey.reveal() };
}

async function openOwnBucket(
  { context, access }: RouteContext,
  request: FastifyRequest & { params: { bucket: string }; query: { tenant?: string } },
) {
  const { user } = access.callerOf(request);
  const { params, query } = request;
  const storage = await context.openStorage();
  const bucket = await storage.buckets.get({ tenant: query.tenant ?? "", name: params.bucket });
  if (user.isAdmin || bucket.owner === user.id) return { ...storage, bucket };
  throw accessDenied(`Bucket ${bucket.name} belongs to another user.`);
}

function noGateway(
  message = "No S3 gateway is running. Start one to use buckets.",
  cause?: unknown,
): OperationError {
  return new OperationError("NO_GATEWAY", message, { cause });
}

function formatCursor({ start, pgCursor }: ListCursor): string {
  return `${start}.${Buffer.from(pgCursor ?? []).toString("hex")}`;
}

function parseCursor(text = ""): ListCursor | undefined {
  const [, start, hex = ""] = CURSOR.exec(text) ?? [];
  if (start === undefined) return undefined;
  return { start: Number(start), pgCursor: hex === "" ? undefined : Buffer.from(hex, "hex") };
}
