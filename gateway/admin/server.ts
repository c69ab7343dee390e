/**
 * The port for whoever runs the cluster. Each request is signed as those of S3 are, by a user with the admin flag and with its body, so
 * nothing else has to be kept secret or configured.
 */
import type { Readable } from "node:stream";
import swagger, { type FastifyDynamicSwaggerOptions } from "@fastify/swagger";
import fastify, { type FastifyError, type FastifyRequest } from "fastify";
import { present } from "../../cluster/base/assert.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import { listenAt, requestOf } from "../http/listen.ts";
import { type DocumentOptions, readDocument } from "../s3/body/read-document.ts";
import type { Gateway } from "../s3/handlers/gateway.ts";
import { S3Error } from "../s3/protocol/s3-error.ts";
import { UserError, type UserErrorCode } from "../users/user.ts";
import type { UserStore } from "../users/user-store.ts";
import type { AdminApp } from "./admin-app.ts";
import { addClusterRoutes, type ClusterRoutesOptions } from "./cluster-routes.ts";
import { failureView, SHARED_SCHEMAS } from "./schemas.ts";
import { addUserRoutes } from "./user-routes.ts";

const BODY_MAX = 64 << 10;
const REQUEST_TIMEOUT_MS = 20_000;

export interface AdminServerOptions extends Omit<ClusterRoutesOptions, "buckets"> {
  readonly gateway: Gateway;
  readonly store: UserStore;
}

export class AdminServer {
  readonly #gateway: Gateway;
  readonly #app: AdminApp;
  /** What the body of a request that was let in is to be read by. */
  readonly #bodies = new WeakMap<FastifyRequest, Pick<DocumentOptions, "headers" | "form">>();

  private constructor(options: AdminServerOptions, app: AdminApp) {
    this.#gateway = options.gateway;
    this.#app = app;
  }

  static async create(options: AdminServerOptions): Promise<AdminServer> {
    const app: AdminApp = fastify({
      requestTimeout: REQUEST_TIMEOUT_MS,
      forceCloseConnections: true,
      // What is misspelt is refused, not left out, and a text is no number.
      ajv: { customOptions: { removeAdditional: false, coerceTypes: false } },
    });
    const server = new AdminServer(options, app);
    await server.#serve(options);
    return server;
  }

  async listen(address: string): Promise<string> {
    return await listenAt(this.#app, address);
  }

  async close(): Promise<void> {
    await this.#app.close();
  }

  /** As it stands in docs/admin-api.yaml. */
  async openApiYaml(): Promise<string> {
    await this.#app.ready();
    return this.#app.swagger({ yaml: true });
  }

  async #serve({ gateway, store, listing, metrics, health }: AdminServerOptions): Promise<void> {
    const app = this.#app;
    const { buckets, quotas, clock, log } = gateway;
    app.addHook("onRequest", async (request) => this.#authenticate(request));
    app.removeAllContentTypeParsers();
    app.addContentTypeParser("*", (request: FastifyRequest, payload: Readable) =>
      this.#readBody(request, payload),
    );
    app.setErrorHandler(async (error: FastifyError, { method, url }, reply) => {
      const { status, ...said } = refusalOf(error);
      if (status >= 500) log.error(`admin: ${method} ${url}: ${error.message}`, { error });
      return reply.status(status).send(said);
    });
    app.setNotFoundHandler(async ({ method, url }, reply) => {
      const message = `there is no ${method} ${url}: GET /v1/openapi.json says what there is`;
      return reply.status(404).send({ code: "NotFound", message });
    });
    await app.register(swagger, {
      openapi: ABOUT,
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
    app.get("/v1/openapi.json", { schema: { summary: "Show this document", response } }, async () =>
      app.swagger(),
    );
    addUserRoutes(app, { store, quotas, clock, log });
    addClusterRoutes(app, { buckets, listing, metrics, health });
  }

  #authenticate(request: FastifyRequest): void {
    const { authenticator, users, clock } = this.#gateway;
    const sent = requestOf(request.raw, request.originalUrl);
    const { accessKey, scheme, body } = authenticator.authenticate(sent, {
      nowMs: clock.wallMs(),
      hostBucket: undefined,
    });
    const user = accessKey === undefined ? undefined : users.byAccessKey(accessKey)?.user;
    if (user?.isAdmin !== true) {
      const message =
        "Requests are signed by a user with the admin flag: kelp user modify --admin.";
      throw new S3Error("AccessDenied", message);
    }
    if (scheme !== "v4" || body.type !== "sha256") {
      const message = "Requests are signed by version 4, and with the SHA-256 of their body.";
      throw new S3Error("AccessDenied", message);
    }
    this.#bodies.set(request, { headers: sent.headers, form: body });
  }

  async #readBody(request: FastifyRequest, payload: Readable): Promise<unknown> {
    const about = present(this.#bodies.get(request), "a request that was let in");
    const { clock, documents } = this.#gateway;
    const budget = documents.signed;
    const bytes = await readDocument(payload, { ...about, sizeMax: BODY_MAX, budget, clock });
    // The key or the admin flag may have been revoked while the body was arriving.
    this.#authenticate(request);
    try {
      return JSON.parse(Buffer.from(bytes).toString());
    } catch (cause) {
      throw notJson(cause);
    }
  }
}

function notJson(cause: unknown): S3Error {
  return new S3Error("InvalidRequest", "The body is no JSON.", { cause });
}

const ABOUT: NonNullable<FastifyDynamicSwaggerOptions["openapi"]> = {
  openapi: "3.1.0",
  info: {
    title: "Kelp admin API",
    version: "1",
    description:
      "Users, buckets, usage, quotas, health and metrics. Each request is signed by AWS Signature Version 4 for the service s3, by a user with the admin flag.",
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

interface Refusal {
  readonly status: number;
  readonly code: string;
  readonly message: string;
  readonly details?: Readonly<Record<string, string>>;
}

function refusalOf(error: FastifyError | S3Error | UserError): Refusal {
  const { message } = error;
  if (error instanceof S3Error) {
    const { status, code, details } = error;
    return { status, code, message, details };
  }
  if (error instanceof UserError) {
    return { status: USER_STATUS[error.code], code: error.code, message };
  }
  if (isClusterError(error)) return { status: 503, code: error.code, message };
  const { statusCode: status = 500, validation } = error;
  if (status >= 500)
    return { status, code: "InternalError", message: "The gateway's log has the cause." };
  return { status, code: validation === undefined ? "BadRequest" : "INVALID", message };
}
