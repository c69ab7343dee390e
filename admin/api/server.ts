/**
 * The HTTP server of the admin API, which also serves the dashboard's files.
 *
 * A hook authorizes every request before its body is read. A route without an `audience` in its
 * config is therefore closed to anonymous callers and ordinary users (see access.ts).
 */

import { once } from "node:events";
import type { IncomingMessage } from "node:http";
import type { Socket } from "node:net";
import type { Readable } from "node:stream";
import { fileURLToPath } from "node:url";
import cookie from "@fastify/cookie";
import helmet from "@fastify/helmet";
import rateLimit from "@fastify/rate-limit";
import staticFiles from "@fastify/static";
import swagger, { type FastifyDynamicSwaggerOptions } from "@fastify/swagger";
import fastify, {
  type FastifyInstance,
  type FastifyPluginAsync,
  type FastifyRequest,
} from "fastify";
import { USER_AUTHOR_PREFIX } from "../../cluster/base/author.ts";
import { OperationError, usageError } from "../../cluster/base/operation-error.ts";
import { ConnectionTable } from "../../cluster/net/connection-table.ts";
import { addressPrincipal, userPrincipal } from "../../cluster/net/ledger.ts";
import { Turns } from "../../cluster/net/turns.ts";
import { locateInstalledFile } from "../../cluster/runtime/installation.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import { resolveClient } from "../../gateway/http/client-address.ts";
import { acceptHttps, tcpSocketOf } from "../../gateway/http/https.ts";
import { readDocument } from "../../gateway/s3/body/upload-body.ts";
import { API_ROLES, OperationContext } from "../core/context.ts";
import { findProblem, json, type Schema } from "../view/json-schema.ts";
import { SHARED_SCHEMAS } from "../view/schemas.ts";
import { Access } from "./access.ts";
import type { AdminContext } from "./context.ts";
import { toErrorResponse } from "./errors.ts";
import { rgwRoutes } from "./rgw-routes.ts";
import { createRoutes } from "./routes.ts";
import { addRoute, type RouteContext } from "./routing.ts";
import { s3Relay } from "./s3-relay.ts";
import { addOidcCallback, listUrls } from "./session-routes.ts";

export const MAX_CONNECTIONS = 1_024;
/** Maximum pipelined requests queued per connection. */
const MAX_PIPELINED_REQUESTS = 8;
const MAX_BODY_BYTES = 64 << 10;
const REQUEST_TIMEOUT_MS = 20_000;
/** How often Node checks for requests that have exceeded REQUEST_TIMEOUT_MS. */
const TIMEOUT_POLL_MS = 2_000;
const HANDLER_TIMEOUT_MS = 45_000;
const DASHBOARD_DIRECTORY = fileURLToPath(locateInstalledFile("dist/dashboard"));

/** Builds the server, but does not listen: daemon/main.ts passes it accepted sockets. */
export async function createAdminApp(context: AdminContext): Promise<FastifyInstance> {
  const app = fastify({
    http: { headersTimeout: REQUEST_TIMEOUT_MS, connectionsCheckingInterval: TIMEOUT_POLL_MS },
    requestTimeout: REQUEST_TIMEOUT_MS,
    handlerTimeout: HANDLER_TIMEOUT_MS,
    routerOptions: { maxParamLength: 512 },
  });
  const { log } = context.options;
  const { endpoint } = context;
  acceptHttps(app.server, { ...context.options, endpoint, handshakeMs: REQUEST_TIMEOUT_MS });
  // Set `request.ip` to the client behind any trusted proxies. Do not use Fastify's trustProxy: it
  // would also accept X-Forwarded-Host, and entries that are not addresses.
  app.addHook("onRequest", (request, _reply, done) => {
    const proxies = endpoint.listProxies(context.config.values.trustedProxies);
    const { remoteAddress } = resolveClient(request.raw, proxies);
    Object.defineProperty(request, "ip", { value: remoteAddress });
    done();
  });
  const access = new Access(context);
  const routes: RouteContext = {
    app,
    context,
    access,
    contextOf(request, signal) {
      const signIn = access.callerOf(request);
      const { user, role, method, source, author: name } = signIn;
      const author = role === "admin" ? name : USER_AUTHOR_PREFIX + name;
      const onAudit = (text: string) => log.info(text, { author });
      const accessKey = method === "s3Key" || method === "apiKey" ? source : undefined;
      const caller = { role: API_ROLES[role], userId: user.id, accessKey, author, onAudit, signal };
      const account = context.callers.accountOf(signIn);
      return new OperationContext(context.session, { account, ...caller });
    },
  };
  // Hooks run in the order in which they are added, so a request waits for its turn before it is
  // authenticated. `addOpenApi` documents only the routes that are added after it.
  serializePipelinedRequests(routes);
  limitConnections(routes);
  await addSecurity(routes);
  addJson(routes);
  await addDashboard(app);
  await addOpenApi(app);
  addOidcCallback(app);
  await app.register(s3Relay, routes);
  await app.register(rgwRoutes, routes);
  for (const [name, route] of Object.entries(createRoutes(context))) addRoute(routes, name, route);
  await app.ready();
  return app;
}

async function addSecurity({ app, context, access }: RouteContext): Promise<void> {
  // The page may connect to the other dashboards, to find one that works if its own fails.
  const listDashboards = ({ headers }: IncomingMessage) =>
    listUrls(context.dashboards, headers.host).map(({ url }) => new URL(url).origin);
  const directives = {
    defaultSrc: ["'none'"],
    // CRUSH computes hashes in WebAssembly.
    scriptSrc: ["'self'", "'wasm-unsafe-eval'"],
    styleSrc: ["'self'"],
    connectSrc: ["'self'", (request: IncomingMessage) => listDashboards(request).join(" ")],
    imgSrc: ["'self'"],
    mediaSrc: ["'self'"],
    baseUri: ["'none'"],
    formAction: ["'none'"],
    frameAncestors: ["'none'"],
  };
  await app.register(helmet, {
    contentSecurityPolicy: { useDefaults: false, directives },
    strictTransportSecurity: false,
  });
  await app.register(cookie);
  app.addHook("onRequest", async (request, reply) => {
    reply.header("cache-control", "no-store");
    await access.authorize(request);
  });
  await app.register(rateLimit, {
    global: false,
    errorResponseBuilder: (_request, { after }) =>
      new OperationError("OVERLOADED", `Too many attempts. Try again in ${after}.`),
  });
}

/** Sets up the parsing and validation of JSON bodies, and the responses to errors. */
function addJson({ app, context, access }: RouteContext): void {
  app.removeAllContentTypeParsers();
  app.addContentTypeParser("*", async (request: FastifyRequest, source: Readable) => {
    const { headers, body: payload } = access.verifySignature(request);
    const options = { headers, payload, maxBytes: MAX_BODY_BYTES, clock: realClock };
    // If the request is signed, this also compares the body with the signed hash.
    const bytes = await readDocument(source, options);
    // The key, the session or the role may have been revoked while the body was arriving.
    await access.authorize(request);
    return bytes.byteLength === 0 ? undefined : parseJson(bytes);
  });
  app.setValidatorCompiler<Schema>(({ schema, httpPart = "request" }) => (value) => {
    const problem = findProblem(schema, value, httpPart);
    return problem === undefined ? true : { error: usageError(problem) };
  });
  // Responses are not filtered by their schema, so a handler must not return any secret field.
  app.setSerializerCompiler(() => JSON.stringify);
  app.setErrorHandler(async (error: Error, { method, routeOptions }, reply) => {
    const { status, ...body } = toErrorResponse(error);
    if (status === 500) context.options.log.error(`${method} ${routeOptions.url}`, { error });
    return reply.status(status).send(body);
  });
  app.setNotFoundHandler(async ({ method, url }) => {
    throw new OperationError(
      "NOT_FOUND",
      `no route for ${method} ${url}; see GET /v1/openapi.json`,
      { reason: "NoSuchRoute" },
    );
  });
}

function parseJson(bytes: Uint8Array): unknown {
  try {
    return JSON.parse(Buffer.from(bytes).toString(), (_name, value) => {
      // The wire codecs cannot encode an unpaired surrogate.
      if (typeof value === "string" && /\p{Surrogate}/u.test(value)) throw new SyntaxError();
      return value;
    });
  } catch (cause) {
    throw usageError("The request body is not valid JSON.", cause);
  }
}

async function addDashboard(app: FastifyInstance): Promise<void> {
  const plugin: FastifyPluginAsync = async (scope) => {
    scope.addHook("onRoute", (route) => {
      route.config = { ...route.config, audience: "public" };
    });
    // Lets a dashboard whose own monitor has failed find out whether this one responds.
    const options = { helmet: { crossOriginResourcePolicy: false }, schema: { hide: true } };
    scope.get("/healthz", options, async () => "ok\n");
    await scope.register(staticFiles, {
      root: DASHBOARD_DIRECTORY,
      wildcard: false,
      cacheControl: false,
      // The names of assets contain a hash of their contents.
      setHeaders(reply, path) {
        if (!path.endsWith(".html")) reply.header("cache-control", "max-age=31536000, immutable");
      },
    });
  };
  await app.register(plugin);
}

async function addOpenApi(app: FastifyInstance): Promise<void> {
  await app.register(swagger, {
    openapi: OPENAPI_INFO,
    refResolver: { buildLocalReference: ({ $id }) => String($id) },
    transform: ({ url, schema, route: { config } }) => {
      const response = { ...(schema.response as object), default: { $ref: "Failure#" } };
      const audience = config?.audience ?? "admin";
      return { url, schema: { ...schema, response, "x-audience": audience } };
    },
    transformObject: (document) => markOptionalBodies(Object(document).openapiObject),
  });
  // The document must not depend on the order in which modules load.
  const shared = SHARED_SCHEMAS.toSorted((left, right) => (left.$id < right.$id ? -1 : 1));
  for (const schema of shared) app.addSchema(schema);
  const response = { 200: json.raw<unknown>({ description: "An OpenAPI 3.1 document." }) };
  const schema = { summary: "Get this OpenAPI document", response };
  app.get("/v1/openapi.json", { schema }, async () => app.swagger());
  app.get("/v1/openapi.yaml", { schema }, async () => app.swagger({ yaml: true }));
}

/** The generator marks every body as required, but `addRoute` treats a missing one as `{}`. */
function markOptionalBodies<T extends { paths: Record<string, object> }>(document: T): T {
  for (const { requestBody } of Object.values(document.paths).flatMap(Object.values)) {
    const schema = requestBody?.content["application/json"].schema;
    if (schema?.properties && !schema.required) requestBody.required = false;
  }
  return document;
}

const OPENAPI_INFO: NonNullable<FastifyDynamicSwaggerOptions["openapi"]> = {
  openapi: "3.1.0",
  info: {
    title: "Kelp admin API",
    version: "1",
    description:
      "Inspect and change the cluster, its users and its configuration. An operation whose x-audience is admin requires the API key of an admin. The role read-only may use the GET operations, except for znodes, objects and files. The role provisioner may use those of its own volumes and file systems, and get the capacity.",
  },
  components: {
    securitySchemes: {
      apiKey: {
        type: "http",
        scheme: "basic",
        description: "A key pair from kelp user key create --api",
      },
      signature: {
        type: "apiKey",
        in: "header",
        name: "authorization",
        description:
          "An S3 key, for the role user: AWS4-HMAC-SHA256, with the body's SHA-256 in x-amz-content-sha256",
      },
      prometheusToken: {
        type: "http",
        scheme: "bearer",
        description: "The output of kelp auth prometheus-token",
      },
    },
  },
  security: [{ apiKey: [] }, { signature: [] }],
};

/**
 * Limits the connections, and shares them and the event loop fairly between clients. A connection
 * counts towards its address until a request on it is authenticated, and then towards the user. The
 * limit also bounds the memory of request bodies, which are small or streamed.
 */
function limitConnections({ app, access }: RouteContext): void {
  const table = new ConnectionTable<Socket>({
    capacity: MAX_CONNECTIONS,
    anonymousReserve: MAX_CONNECTIONS / 4,
    close: (socket) => socket.destroy(),
  });
  const turns = new Turns(realClock);
  app.server.on("connection", (socket: Socket) => {
    table.add(socket, socket.remoteAddress);
    turns.noteAccept();
    socket.once("close", () => table.delete(socket));
  });
  app.addHook("onRequest", async ({ ip }) => await turns.take(addressPrincipal(ip)));
  app.addHook("preParsing", async (request) => {
    const caller = access.findCaller(request);
    if (caller === undefined) return;
    // An admin's S3 key has a lesser role, and must not use up the admin's own connections.
    table.assign(tcpSocketOf(request.socket), userPrincipal(`${caller.user.id} ${caller.role}`));
  });
}

/**
 * Handles the requests of a connection one at a time. Node does not close a queued response when
 * its connection closes, so a file that was opened for that response would stay open forever.
 */
function serializePipelinedRequests({ app }: RouteContext): void {
  const queueLengths = new WeakMap<Socket, number>();
  app.addHook("onRequest", async ({ socket }, reply) => {
    // Node gives a response its socket once the earlier responses on the connection have finished.
    if (reply.raw.socket !== null) return;
    const length = (queueLengths.get(socket) ?? 0) + 1;
    queueLengths.set(socket, length);
    if (length > MAX_PIPELINED_REQUESTS) socket.destroy();
    await once(reply.raw, "socket");
    queueLengths.set(socket, (queueLengths.get(socket) ?? 1) - 1);
  });
}
