/** The types that all routes of the admin API share, and the adapter from routes to operations. */
import type {
  FastifyBaseLogger,
  FastifyInstance,
  FastifyReply,
  FastifyRequest,
  FastifySchema,
  FastifyTypeProvider,
  RawReplyDefaultExpression,
  RawRequestDefaultExpression,
  RawServerDefault,
} from "fastify";
import { assertDefined } from "../../cluster/base/assert.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import type { OperationContext } from "../operations/context.ts";
import { type Operation, runOperation } from "../operations/operation.ts";
import {
  type Fields,
  json,
  noExtraProperties,
  type Schema,
  type View,
} from "../view/json-schema.ts";
import type { Access } from "./access.ts";
import type { AdminContext } from "./context.ts";

const MAX_OPERATIONS = 32;

/** Derives the types of a route's request and response from the route's schemas. */
interface SchemaTypeProvider extends FastifyTypeProvider {
  readonly validator: this["schema"] extends Schema ? View<this["schema"]> : unknown;
  readonly serializer: this["schema"] extends Schema ? View<this["schema"]> : unknown;
}

export type AdminApp = FastifyInstance<
  RawServerDefault,
  RawRequestDefaultExpression,
  RawReplyDefaultExpression,
  FastifyBaseLogger,
  SchemaTypeProvider
>;

export interface RouteContext {
  readonly app: AdminApp;
  readonly context: AdminContext;
  readonly access: Access;
  /** Returns the context in which operations run on behalf of the request's caller. */
  readonly contextOf: (request: FastifyRequest, signal?: AbortSignal) => OperationContext;
}

export const NO_CONTENT = { 204: json.raw<null>({ type: "null", description: "Done." }) };

/** A number in a path or a query. */
export function decimal(description: string) {
  return json.matching(/^[0-9]{1,15}$/, { description });
}

export type Route = `${"GET" | "POST" | "PUT" | "PATCH" | "DELETE"} /v1/${string}`;

/** Runs the operations of a route, and turns their results into responses. */
interface Responder<Output> {
  readonly output?: Schema;
  respond(run: () => Promise<Output>, userId: string): Promise<unknown>;
}

interface RouteOptions<Output> extends Partial<Responder<Output>> {
  readonly status?: number;
  /**
   * Cancels the operation if its client disconnects or the request times out. The client may have
   * retried on another server, and a late change could then undo its later ones.
   */
  readonly isCancellable?: boolean;
}

/** Limit per user, route and monitor, so that an ordinary user cannot flood the coordinator with writes. */
export function limitChanges(access: Access) {
  return {
    max: 60,
    timeWindow: 60_000,
    keyGenerator: (request: FastifyRequest) => access.callerOf(request).user.id,
    allowList: (request: FastifyRequest) => access.callerOf(request).role === "admin",
  };
}

/** Bounds the operations in progress, which outlive their HTTP requests while OSDs are unavailable. */
export function limitOperations() {
  /** The caller of each running operation. */
  const userIds: string[] = [];
  return <T>(run: () => Promise<T>, userId: string): Promise<T> => {
    const ownCount = userIds.filter((each) => each === userId).length;
    // One user can take half of the slots that other users do not hold.
    if (ownCount >= MAX_OPERATIONS - userIds.length) {
      const message = `${userIds.length} similar requests are in progress. Try again later.`;
      throw new OperationError("OVERLOADED", message);
    }
    userIds.push(userId);
    return run().finally(() => userIds.splice(userIds.indexOf(userId), 1));
  };
}

/** Serves an operation. The path has some fields of its input, and the body or query the others. */
export function addRoute<F extends Fields, Output>(
  { app, access, contextOf }: RouteContext,
  route: Route,
  operation: Operation<F, Output>,
  {
    status = 200,
    isCancellable = false,
    output = operation.output,
    respond = (run) => run(),
  }: RouteOptions<NoInfer<Output>> = {},
): void {
  const [method = "", url = ""] = route.split(" ");
  const select = (part: "params" | "body" | "querystring") => {
    const fields = Object.entries(operation.input).filter(
      ([name]) => url.split("/").includes(`:${name}`) === (part === "params"),
    );
    return (
      fields.length > 0 && { [part]: json.object(Object.fromEntries(fields), noExtraProperties) }
    );
  };
  const schema = {
    ...describeOperation(operation),
    ...select("params"),
    ...(method !== "DELETE" && select(method === "GET" ? "querystring" : "body")),
    response:
      status === 204 ? NO_CONTENT : { [status]: assertDefined(output, `the output of ${route}`) },
  };
  const isForUsers = operation.allow.includes("apiUser");
  app.route({
    method,
    url,
    config: {
      audience: isForUsers ? "user" : "admin",
      allowsProvisioner: operation.allow.includes("apiProvisioner"),
      ...(isForUsers && method !== "GET" && { rateLimit: limitChanges(access) }),
    },
    schema: schema as FastifySchema,
    async handler(request, reply) {
      const fields = method === "GET" ? request.query : request.body;
      const input = { ...Object(fields), ...Object(request.params) };
      const context = contextOf(request, isCancellable ? abortOnClose(reply) : undefined);
      const { userId = "" } = context.caller;
      const result = await respond(() => runOperation(context, operation, input), userId);
      return reply.status(status).send(status === 204 ? null : result);
    },
  });
}

/** Fastify's `request.signal` follows the request stream, which closes once the body is read. */
function abortOnClose({ raw }: FastifyReply): AbortSignal {
  const controller = new AbortController();
  const abort = () => controller.abort(new OperationError("INTERRUPTED", "the request has ended"));
  if (raw.destroyed) abort();
  else raw.once("close", abort);
  return controller.signal;
}

/** Returns the OpenAPI fields of a route that runs the operation. */
export function describeOperation({ name, summary }: { name: string; summary: string }) {
  return { summary, "x-operation": name };
}
