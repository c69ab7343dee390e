/**
 * HTTP server of the admin API. Requests are signed with SigV4, including the payload, by a user
 * with the admin flag, so the API needs no credentials of its own.
 */
import type { Readable } from "node:stream";
import swagger, { type FastifyDynamicSwaggerOptions } from "@fastify/swagger";
import fastify, { type FastifyError, type FastifyRequest } from "fastify";
import { assertDefined } from "../../cluster/base/assert.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import { listenAt, toHttpRequest } from "../http/listen.ts";
import { type DocumentOptions, readDocument } from "../s3/body/upload-body.ts";
import type { Gateway } from "../s3/handlers/gateway.ts";
import { S3Error, toS3Error } from "../s3/s3-error.ts";
import { UserError, type UserErrorCode } from "../users/user.ts";
import type { UserStore } from "../users/user-store.ts";
import { addClusterRoutes, addUserRoutes, type ClusterRoutesOptions } from "./routes.ts";
import { type AdminApp, failureView, SHARED_SCHEMAS } from "./schemas.ts";

const MAX_BODY_BYTES = 64 << 10;
const REQUEST_TIMEOUT_MS = 20_000;

export interface AdminServerOptions extends Omit<ClusterRoutesOptions, "buckets"> {
  readonly gateway: Gateway;
  readonly store: UserStore;
}

export class AdminServer {
  readonly #gateway: Gateway;
  readonly #app: AdminApp;
  /** How to verify the body of each authenticated request. */
  readonly #bodies = new WeakMap<FastifyRequest, Pick<DocumentOptions, "headers" | "payload">>();

  private constructor(options: AdminServerOptions, app: AdminApp) {
    this.#gateway = options.gateway;
    this.#app = app;
  }

  static async create(options: AdminServerOptions): Promise<AdminServer> {
    const app: AdminApp = fastify({
      requestTimeout: REQUEST_TIMEOUT_MS,
      forceCloseConnections: true,
      // Reject unknown properties instead of dropping them, and do not convert strings to numbers.
      ajv: { customOptions: { removeAdditional: false, coerceTypes: false } },
    });
    const server = new AdminServer(options, app);
    await server.#addRoutes(options);
    return server;
  }

  async listen(address: string): Promise<string> {
    return await listenAt(this.#app, address);
  }

  async close(): Promise<void> {
    await this.#app.close();
  }

  /** Returns the contents of docs/reference/admin-api.yaml. */
  async openApiYaml(): Promise<string> {
    await this.#app.ready();
    return this.#app.swagger({ yaml: true });
  }

  async #addRoutes({
    gateway,
    store,
    listing,
    metrics,
    health,
  }: AdminServerOptions): Promise<void> {
    const app = this.#app;
    const { buckets, quotas, clock, log } = gateway;
    app.addHook("onRequest", async (request) => this.#authenticate(request));
    app.removeAllContentTypeParsers();
    app.addContentTypeParser("*", (request: FastifyRequest, payload: Readable) =>
      this.#readBody(request, payload),
    );
    app.setErrorHandler(async (error: FastifyError, { method, url }, reply) => {
      const { status, ...body } = toErrorResponse(error);
      if (status >= 500) log.error(`admin: ${method} ${url}: ${error.message}`, { error });
      return reply.status(status).send(body);
    });
    app.setNotFoundHandler(async ({ method, url }, reply) => {
      const message = `no route for ${method} ${url}; see GET /v1/openapi.json`;
      return reply.status(404).send({ code: "NotFound", message });
    });
    await app.register(swagger, {
      openapi: OPENAPI_INFO,
      refResolver: { buildLocalReference: ({ $id }) => String($id) },
    });
    for (const schema of SHARED_SCHEMAS) app.addSchema(schema);
    app.addHook("onRoute", (route) => {
      route.schema = {
        ...route.schema,
        response: { ...(route.schema?.response as object), default: failureView },
      };
    });
    const response = { 200: { type: "object", additionalProperties: true } };
    app.get(
      "/v1/openapi.json",
      { schema: { summary: "Get this OpenAPI document", response } },
      async () => app.swagger(),
    );
    addUserRoutes(app, { store, quotas, clock, log });
    addClusterRoutes(app, { buckets, listing, metrics, health });
  }

  #authenticate(request: FastifyRequest): void {
    const { authenticator, users, clock } = this.#gateway;
    const httpRequest = toHttpRequest(request.raw, request.originalUrl);
    const { accessKey, scheme, body } = authenticator.authenticate(httpRequest, {
      nowMs: clock.wallMs(),
      hostBucket: undefined,
    });
    const user = accessKey === undefined ? undefined : users.byAccessKey(accessKey)?.user;
    if (user?.isAdmin !== true) {
      const message =
        "The request must be signed by an admin user. To make a user an admin, run kelp user modify --admin.";
      throw new S3Error("AccessDenied", message);
    }
    if (scheme !== "v4" || body.type !== "sha256") {
      const message = "The request must use Signature Version 4 with a signed payload.";
      throw new S3Error("AccessDenied", message);
    }
    this.#bodies.set(request, { headers: httpRequest.headers, payload: body });
  }

  async #readBody(request: FastifyRequest, payload: Readable): Promise<unknown> {
    const bodyOptions = assertDefined(
      this.#bodies.get(request),
      "the body options of an authenticated request",
    );
    const { clock, documents } = this.#gateway;
    const budget = documents.signed;
    const bytes = await readDocument(payload, {
      ...bodyOptions,
      maxBytes: MAX_BODY_BYTES,
      budget,
      clock,
    });
    // The key or the admin flag may have been revoked while the body was arriving.
    this.#authenticate(request);
    try {
      return JSON.parse(Buffer.from(bytes).toString());
    } catch (cause) {
      throw invalidJson(cause);
    }
  }
}

function invalidJson(cause: unknown): S3Error {
  return new S3Error("InvalidRequest", "The request body is not valid JSON.", { cause });
}

const OPENAPI_INFO: NonNullable<FastifyDynamicSwaggerOptions["openapi"]> = {
  openapi: "3.1.0",
  info: {
    title: "Kelp admin API",
    version: "1",
    description:
      "Manage users and quotas, and query buckets, usage, health and metrics. Sign each request with AWS Signature Version 4 for the service s3, as a user with the admin flag.",
  },
  components: {
    securitySchemes: {
      signature: {
        type: "apiKey",
        in: "header",
        name: "authorization",
        description: "AWS4-HMAC-SHA256, with the body's SHA-256 in x-amz-content-sha256",
      },
    },
  },
  security: [{ signature: [] }],
};

const USER_STATUS: Readonly<Record<UserErrorCode, number>> = {
  INVALID: 400,
  NOT_FOUND: 404,
  TAKEN: 409,
  ID_RETIRED: 409,
  UNREADABLE: 500,
};

interface ErrorResponse {
  readonly status: number;
  readonly code: string;
  readonly message: string;
  readonly details?: Readonly<Record<string, string>>;
}

function toErrorResponse(error: FastifyError | UserError): ErrorResponse {
  const { message } = error;
  const s3Error = toS3Error(error);
  if (s3Error !== undefined) {
    const { status, code, details } = s3Error;
    return { status, code, message: s3Error.message, details };
  }
  if (error instanceof UserError) {
    return { status: USER_STATUS[error.code], code: error.code, message };
  }
  if (isClusterError(error)) return { status: 503, code: error.code, message };
  const { statusCode: status = 500, validation } = error;
  if (status >= 500)
    return {
      status,
      code: "InternalError",
      message: "Internal error. See the gateway log for details.",
    };
  return { status, code: validation === undefined ? "BadRequest" : "INVALID", message };
}
