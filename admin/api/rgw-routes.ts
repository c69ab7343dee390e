/**
 * The subset of the admin API of Ceph's RADOS Gateway (RGW) that CloudStack uses. A *manager* is
 * the user whose RGW admin key signs the calls. Gateways forward the calls here, because only a
 * holder of the cluster key can decrypt that key's secret and verify a signature (invariant A3).
 *
 * The client signs with Signature Version 2, which covers the method, the path, the date and some
 * headers. It covers neither the query parameters of these routes nor the body. A compromised
 * gateway can therefore replay a call with other arguments, for 15 minutes after its date.
 * No route may grant more than is safe under such a replay. The current routes reach only the users
 * that the manager has created, whose S3 keys a gateway has anyway (invariant A17).
 *
 * Three parameters are accepted and then ignored:
 * - `display-name` of `PUT /admin/user`: the user is created from its `uid` alone.
 * - `stats` of `GET /admin/bucket`: the response always includes the usage.
 * - `uid` of `PUT /admin/bucket`: the bucket's name alone selects the bucket.
 */
import type { FastifyPluginAsync, FastifyRequest } from "fastify";
import { USER_AUTHOR_PREFIX } from "../../cluster/base/author.ts";
import { usageError } from "../../cluster/base/operation-error.ts";
import { Secret } from "../../cluster/config/config-value.ts";
import { toHttpRequest } from "../../gateway/http/listen.ts";
import { MAX_RGW_BODY_BYTES } from "../../gateway/http/rgw-admin.ts";
import { Authenticator, type Identity } from "../../gateway/s3/auth/authenticator.ts";
import { findRgwSecret } from "../../gateway/users/user.ts";
import { OperationContext } from "../core/context.ts";
import { runOperation } from "../core/operation.ts";
import * as rgw from "../s3/rgw-admin.ts";
import { createRgwSeal } from "../s3/users.ts";
import { accessDenied, toCaller } from "./access.ts";
import { selectGatewayUrl } from "./bucket-routes.ts";
import { toErrorResponse } from "./errors.ts";
import { limitOperations, type RouteContext } from "./routing.ts";

type Query = Readonly<Record<string, string | undefined>>;

interface SignedCall {
  readonly request: FastifyRequest;
  readonly identity: Identity;
}

/**
 * Registers the routes. `Access.authorize` checks nothing for their audience, "signed", so add each
 * route with `add`, which verifies the signature and the manager.
 */
export const rgwRoutes: FastifyPluginAsync<RouteContext> = async (scope, { context }) => {
  const { users, options } = context;
  const seal = createRgwSeal(options.keyring, context.session.machine);
  const authenticator = new Authenticator({
    findKey(accessKey) {
      const secret = seal.open(findRgwSecret(users.byApiKey(accessKey), accessKey));
      return secret === undefined ? undefined : { secretKey: new Secret(secret) };
    },
  });
  const verifySignature = ({ raw, originalUrl }: FastifyRequest): Identity => {
    context.requireQuorum();
    const time = { nowMs: Date.now(), hostBucket: undefined };
    return authenticator.authenticate(toHttpRequest(raw, originalUrl), time);
  };
  const authorize = (request: FastifyRequest, { accessKey = "", via }: Identity) => {
    const manager = users.byApiKey(accessKey);
    if (manager === undefined || via !== "header")
      throw accessDenied("Sign the request with a valid RGW admin key.");
    const caller = toCaller(request, { user: manager, method: "apiKey", source: accessKey });
    const author = USER_AUTHOR_PREFIX + caller.author;
    const userId = manager.id;
    const account = context.callers.accountOf(caller);
    return new OperationContext(context.session, { role: "rgwAdmin", userId, account, author });
  };
  const limit = limitOperations();
  const add = (
    route: string,
    handle: (caller: OperationContext, query: Query, call: SignedCall) => Promise<unknown>,
  ) => {
    const [method = "", url = ""] = route.split(" ");
    const handler = async (request: FastifyRequest) => {
      const identity = verifySignature(request);
      const caller = authorize(request, identity);
      const run = () => handle(caller, request.query as Query, { request, identity });
      const result = await limit(run, caller.caller.userId ?? "");
      return result ?? {};
    };
    scope.route({ method, url, config: { audience: "signed" }, schema: { hide: true }, handler });
  };
  scope.removeAllContentTypeParsers();
  const parsing = { parseAs: "string", bodyLimit: MAX_RGW_BODY_BYTES } as const;
  scope.addContentTypeParser("*", parsing, async (_: unknown, body: string) => body);
  scope.setErrorHandler(async (error: Error, { method, routeOptions }, reply) => {
    const { status, code, message } = toErrorResponse(error);
    if (status === 500) options.log.error(`${method} ${routeOptions.url}`, { error });
    return reply.status(status).send({ Code: code, Message: message });
  });

  add("GET /admin/user", (caller, query) =>
    runOperation(caller, rgw.getManagedUser, readUid(query)),
  );
  add("PUT /admin/user", (caller, query) =>
    runOperation(caller, rgw.createManagedUser, readUid(query, "display-name")),
  );
  add("GET /admin/bucket", (caller, query) => {
    allowOnly(query, "stats");
    return runOperation(caller, rgw.listManagedBuckets, {});
  });
  add("PUT /admin/bucket", (caller, query, { request }) => {
    const { bucket = "", quota } = allowOnly(query, "quota", "uid", "bucket");
    if (quota === undefined) throw usageError("Only a bucket's quota can be changed.");
    return runOperation(caller, rgw.setManagedQuota, { bucket, ...parseQuota(`${request.body}`) });
  });
  add("DELETE /admin/bucket", (caller, query, { identity }) => {
    const { bucket = "", "purge-objects": purge } = allowOnly(query, "bucket", "purge-objects");
    // A signature in a header always has a date. The fallback of 0 would refuse every bucket.
    const input = { bucket, purgesObjects: purge === "true", signedAtMs: identity.signedAtMs ?? 0 };
    const url = new URL(selectGatewayUrl(context));
    return runOperation(caller, rgw.removeManagedBucket, input, url);
  });
};

/**
 * Returns `query`, or throws if it has a parameter other than `names`. Silently ignoring one, such
 * as the capabilities of a new user, would report success for something that was not done.
 */
function allowOnly(query: Query, ...names: string[]): Query {
  const other = Object.keys(query).find((name) => !names.includes(name));
  if (other !== undefined) throw usageError(`Kelp does not support the parameter ${other}.`);
  return query;
}

/** Throws if the query has a parameter other than `uid` and `ignoredNames`. */
function readUid(query: Query, ...ignoredNames: string[]) {
  const { uid = "" } = allowOnly(query, "uid", ...ignoredNames);
  return { uid };
}

/**
 * Parses RGW's quota document, whose values can also be strings. A limit that is negative, missing
 * or disabled becomes undefined, which means no limit.
 */
function parseQuota(body: string) {
  try {
    const quota = JSON.parse(body);
    const {
      enabled = true,
      max_size_kb: kibibytes = -1,
      max_objects: objects = -1,
      ...rest
    } = quota;
    const isValid =
      quota.constructor === Object &&
      Object.keys(rest).length === 0 &&
      /^(?:true|false)$/.test(enabled) &&
      [kibibytes, objects].every((value) => /^-?\d+$/.test(value));
    if (!isValid) throw new SyntaxError(body);
    const isDisabled = `${enabled}` === "false";
    const toLimit = (value: number) => (isDisabled || value < 0 ? undefined : value);
    return { bytesMax: toLimit(1_024 * Number(kibibytes)), objectsMax: toLimit(Number(objects)) };
  } catch (cause) {
    const fields = "the boolean enabled and the integers max_size_kb and max_objects";
    throw usageError(`The quota must be a JSON object with only ${fields}.`, cause);
  }
}
