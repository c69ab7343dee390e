/**
 * Declares the routes of the admin API, and registers them with Fastify.
 *
 * Most routes run an *operation*, a management action that the CLI shares (see core/operation.ts).
 * `serve`, `serveEmpty` and `serveAs` turn an operation into a route. `defineRoute` declares a
 * route that has its own handler.
 */
/// <reference types="@fastify/cookie" />
/// <reference types="@fastify/rate-limit" />
import type { FastifyInstance, FastifyReply, FastifyRequest, RouteShorthandOptions } from "fastify";
import { OperationError } from "../../cluster/base/operation-error.ts";
import type { OperationContext } from "../core/context.ts";
import { type Operation, runOperation } from "../core/operation.ts";
import {
  type Fields,
  json,
  noExtraProperties,
  type Schema,
  type Shape,
} from "../view/json-schema.ts";
import type { Access } from "./access.ts";
import type { AdminContext } from "./context.ts";

/** The default number of slots of a `limitOperations` limiter. */
const MAX_OPERATIONS = 32;

export interface RouteContext {
  readonly app: FastifyInstance;
  readonly context: AdminContext;
  readonly access: Access;
  /** Returns the context in which operations run on behalf of the request's caller. */
  readonly contextOf: (request: FastifyRequest, signal?: AbortSignal) => OperationContext;
}

export interface RequestContext extends RouteContext {
  readonly request: FastifyRequest;
  readonly reply: FastifyReply;
}

export interface Route<F extends Fields = Fields, Result = unknown> {
  readonly summary: string;
  /**
   * The fields that the path does not name are in the query of a GET, or else in the JSON body.
   * A field called `body` is the whole body, and the others are then in the query.
   */
  readonly input: F;
  readonly output: Schema<Result>;
  readonly status?: 200 | 201 | 202 | 204;
  /**
   * Who may call the route (see `Audience`), and how often. It replaces the whole result of
   * `defaultConfig`, including `allowsProvisioner` and the rate limit.
   */
  readonly config?: RouteShorthandOptions["config"];
  readonly options?: Pick<RouteShorthandOptions, "handlerTimeout" | "exposeHeadRoute">;
  /** More fields for the route's entry in the OpenAPI document. */
  readonly openApi?: object;
  /** The operation that `handle` runs. Its `allow` list determines the default `config`. */
  readonly operation?: Pick<Operation<Fields, unknown>, "name" | "allow">;
  handle(input: Shape<F>, call: RequestContext): Promise<NoInfer<Result>>;
}

export const NO_CONTENT = {
  status: 204,
  output: json.raw<void>({ type: "null", description: "Done." }),
} as const;

/** A number in a path or a query. */
export function decimal(description: string) {
  return json.matching(/^[0-9]{1,15}$/, { description });
}

/**
 * Calls `run`, which runs the route's operation, and turns the result into the response. Only `run`
 * applies the operation's own checks. A responder that returns a cached result skips them, so that
 * result must be fit for every caller that the route's `config` admits.
 */
type Responder<Output, Result> = (run: () => Promise<Output>, userId: string) => Promise<Result>;

export interface ServeOptions extends Pick<Route, "options"> {
  readonly status?: 200 | 201 | 202;
  /**
   * Cancels the operation if its client disconnects or the request times out. The client may have
   * retried on another server, and a late change could then undo its later ones.
   */
  readonly isCancellable?: boolean;
}

/**
 * Returns a rate limit per user, route and monitor, so that an ordinary user cannot flood the
 * coordinator with writes. Admins are exempt.
 */
function limitChanges(access: Access) {
  return {
    max: 60,
    timeWindow: 60_000,
    keyGenerator: (request: FastifyRequest) => access.callerOf(request).user.id,
    allowList: (request: FastifyRequest) => access.callerOf(request).role === "admin",
  };
}

/**
 * Returns a limiter with `max` slots for operations in progress, which can outlive their HTTP
 * requests while OSDs are unavailable. Routes that share a limiter share its slots. The limiter
 * does not queue: it throws OVERLOADED synchronously.
 */
export function limitOperations(max = MAX_OPERATIONS) {
  /** The caller of each running operation. */
  const userIds: string[] = [];
  return <T>(run: () => Promise<T>, userId: string): Promise<T> => {
    const ownCount = userIds.filter((each) => each === userId).length;
    // A user must hold fewer slots than are free, and so gets half of those that others leave.
    if (ownCount >= max - userIds.length) {
      const message = `${userIds.length} similar requests are in progress. Try again later.`;
      throw new OperationError("OVERLOADED", message);
    }
    // Call `run` before taking the slot, because a synchronous throw would never release it.
    const result = run();
    userIds.push(userId);
    return result.finally(() => userIds.splice(userIds.indexOf(userId), 1));
  };
}

/** Infers the types of a route that has its own handler. */
export function defineRoute<F extends Fields, Result>(route: Route<F, Result>): Route<F, Result> {
  return route;
}

/** Declares a route without input, whose response is the same for every caller. */
export function defineQuery<Result>(
  summary: string,
  output: Schema<Result>,
  read: (context: AdminContext) => Promise<NoInfer<Result>>,
) {
  return defineRoute({ summary, input: {}, output, handle: (_, { context }) => read(context) });
}

/** Serves an operation, and responds with its declared output. */
export function serve<F extends Fields, Result, Output extends Result>(
  operation: Operation<F, Output, unknown, [], Schema<Result>>,
  options?: ServeOptions & { readonly respond?: NoInfer<Responder<Output, Result>> },
): Route<F, Result> {
  return serveAs(operation, operation.output, { respond: (run) => run(), ...options });
}

/** Serves an operation, and responds with 204 No Content. */
export function serveEmpty<F extends Fields, Output>(
  operation: Operation<F, Output>,
  options?: Omit<ServeOptions, "status"> & { readonly respond: Responder<unknown, unknown> },
): Route<F, void> {
  const respond: Responder<Output, void> = async (run, userId) => {
    await (options ? options.respond(run, userId) : run());
  };
  return { ...serveAs(operation, NO_CONTENT.output, { ...options, respond }), ...NO_CONTENT };
}

/** Serves an operation whose result `respond` converts to `output`. */
export function serveAs<F extends Fields, Output, Result>(
  operation: Operation<F, Output>,
  output: Schema<Result>,
  options: ServeOptions & { readonly respond: NoInfer<Responder<Output, Result>> },
): Route<F, Result> {
  const { respond, isCancellable, ...route } = options;
  return {
    ...describeOperation(operation),
    ...route,
    output,
    handle(input, { request, reply, contextOf }) {
      const context = contextOf(request, isCancellable ? abortOnClose(reply) : undefined);
      return respond(() => runOperation(context, operation, input), context.caller.userId ?? "");
    },
  };
}

/** Returns the fields that a route takes from the operation that it runs. */
export function describeOperation<F extends Fields, Declared>(
  operation: Omit<Operation<F, unknown, unknown, [], Declared>, "run" | "audit">,
) {
  const { summary, input, output } = operation;
  return { operation, summary, input, output };
}

/** Registers a route. `name` is its key in the route table, such as "GET /users/:user". */
export function addRoute(routes: RouteContext, name: string, route: Route): void {
  const [method = "", path = ""] = name.split(" ");
  const { status = 200 } = route;
  const { body } = route.input;
  const hasBodyField = body !== undefined;
  const hasQuery = method === "GET" || hasBodyField;
  routes.app.route({
    // Treat a missing body as `{}`, so that such a request stays valid when its route gains an
    // optional field.
    preValidation: async (request) => {
      if (hasQuery || request.body !== undefined) return;
      routes.access.checkMissingBody(request);
      request.body = {};
    },
    ...route.options,
    method,
    url: `/v1${path}`,
    config: route.config ?? defaultConfig(routes.access, method, route),
    schema: {
      summary: route.summary,
      ...route.openApi,
      ...(route.operation && { "x-operation": route.operation.name }),
      ...describeInput(method, path, route.input, hasQuery),
      response: { [status]: route.output },
    },
    async handler(request, reply) {
      // Spread the path parameters last, so that neither the query nor the body can override them.
      const input = {
        ...Object(hasQuery ? request.query : request.body),
        ...(hasBodyField && { body: request.body }),
        ...Object(request.params),
      };
      const result = await route.handle(input, { request, reply, ...routes });
      // An event stream has sent its own response.
      return reply.sent ? reply : reply.status(status).send(result);
    },
  });
}

/** Derives who may call a route from its operation. A route without one requires an admin. */
function defaultConfig(access: Access, method: string, { operation }: Route) {
  const allow = operation?.allow ?? [];
  const allowsProvisioner = allow.includes("apiProvisioner");
  if (!allow.includes("apiUser")) return { audience: "admin", allowsProvisioner } as const;
  if (method === "GET") return { audience: "user", allowsProvisioner } as const;
  return { audience: "user", allowsProvisioner, rateLimit: limitChanges(access) } as const;
}

/** Distributes the input's fields over the parts of the request, as `Route.input` describes. */
function describeInput(method: string, path: string, input: Fields, hasQuery: boolean) {
  const { body, ...fields } = input;
  const isInPath = (field: string) => path.split("/").includes(`:${field}`);
  const pathFields = Object.entries(fields).filter(([field]) => isInPath(field));
  const otherFields = Object.entries(fields).filter(([field]) => !isInPath(field));
  const parts: { params?: unknown; querystring?: unknown; body?: unknown } = {};
  if (pathFields.length > 0) parts.params = json.object(Object.fromEntries(pathFields));
  if (body !== undefined) parts.body = body;
  // A DELETE declares no query or body. `runOperation` still validates whatever it receives.
  if (method === "DELETE" || otherFields.length === 0) return parts;
  if (hasQuery) parts.querystring = json.object(Object.fromEntries(otherFields));
  else parts.body = json.object(Object.fromEntries(otherFields), noExtraProperties);
  return parts;
}

/**
 * Returns a signal that aborts when the response closes, whether it is complete or the client has
 * disconnected. Fastify's `request.signal` will not do: it follows the request stream, which closes
 * once the body is read.
 */
export function abortOnClose({ raw }: FastifyReply): AbortSignal {
  const controller = new AbortController();
  const abort = () => controller.abort(new OperationError("INTERRUPTED", "the request has ended"));
  if (raw.destroyed) abort();
  else raw.once("close", abort);
  return controller.signal;
}
