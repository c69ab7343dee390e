/**
 * Signing in to the dashboard and out of it. A session's token consists of a cookie and a secret
 * that the page stores; access.ts explains why.
 */
import { hostname } from "node:os";
import type { FastifyInstance } from "fastify";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { s3UrlOf } from "../../cluster/coordination/endpoint.ts";
import { httpUrlOf, type RegistrationWatch } from "../../cluster/coordination/registration.ts";
import { REAL_MACHINE } from "../../cluster/runtime/real-machine.ts";
import { LIFETIME_MS, randomToken, type SignIn } from "../s3/sign-ins.ts";
import { json } from "../view/json-schema.ts";
import { CALLBACK_PATH, oidcStartView, providerName } from "../view/oidc-schemas.ts";
import {
  type SessionView,
  type SignInRequest,
  sessionView,
  signInFields,
} from "../view/schemas.ts";
import { accessDenied, type Caller, toCaller, toSessionToken } from "./access.ts";
import { finishOidcSignIn, startOidcSignIn } from "./oidc-sign-in.ts";
import { defineRoute, NO_CONTENT, type RequestContext } from "./routing.ts";

/** Limit of sign-in attempts per client address and monitor. */
const SIGN_IN_RATE = { max: 20, timeWindow: 60_000 };

/**
 * Daemons register their own URLs, which end up in links and in the content security policy. A URL
 * that does not match is dropped, so that a compromised daemon cannot inject anything there.
 */
const DAEMON_URL = /^(?:https?|nbds?):\/\/[\w.:[\]-]+(?:\/[\w.~%/-]*)?$/;

/** The path keeps browsers from sending the cookie with S3 requests: no bucket is named "v1". */
function cookieOptions(secure: boolean) {
  return { path: "/v1", httpOnly: true, sameSite: "strict", secure } as const;
}

/**
 * Returns the URLs at which a browser reaches the daemons. `host` is the request's Host header,
 * whose name is used for the daemons on this machine that listen on a wildcard address. HTTPS
 * URLs come first, because browsers block plain HTTP requests from an HTTPS page.
 */
export function listUrls(
  { daemons }: Pick<RegistrationWatch, "daemons">,
  host = "",
): SessionView["dashboards"] {
  const localName = /^([\w.-]+)(?::\d+)?$/.exec(host)?.[1];
  const urls = [...daemons].map(([name, daemon]) => {
    const isLocal = daemon.host.split(".")[0] === hostname().split(".")[0];
    return { name, url: httpUrlOf(daemon, isLocal ? localName : undefined) };
  });
  const valid = urls.filter(({ url }) => DAEMON_URL.test(url) && URL.canParse(url));
  const rank = ({ url }: { url: string }) => (url.startsWith("https:") ? 0 : 1);
  return valid.toSorted(
    (left, right) => rank(left) - rank(right) || left.name.localeCompare(right.name),
  );
}

export const SESSION_ROUTES = {
  "GET /session": defineRoute({
    summary: "Get the session",
    config: { audience: "signedOut" },
    input: {},
    output: sessionView,
    handle: (_, call) => describeSession(call, call.access.findCaller(call.request)),
  }),
  "POST /session": defineRoute({
    summary: "Sign in with a key pair, a link's token or an OIDC response",
    config: { audience: "signedOut", rateLimit: SIGN_IN_RATE },
    input: signInFields,
    output: sessionView,
    async handle(credentials, call) {
      const { context, access, request, reply } = call;
      const isSecure = access.isSecure(request);
      const caller = toCaller(request, await redeemCredentials(call, credentials));
      if (caller.role === "provisioner")
        throw accessDenied(
          `User ${caller.user.name} is a provisioner, which cannot use the dashboard.`,
        );
      const cookie = randomToken(REAL_MACHINE);
      const secret = randomToken(REAL_MACHINE);
      await context.signIns.create("session", caller, toSessionToken(cookie, secret));
      const maxAge = LIFETIME_MS.session / 1_000;
      reply.setCookie(access.cookieName, cookie, { ...cookieOptions(isSecure), maxAge });
      context.options.log.info("signed in", { author: caller.author, method: caller.method });
      return { ...(await describeSession(call, caller)), secret };
    },
  }),
  "DELETE /session": defineRoute({
    summary: "Sign out",
    config: { audience: "user", allowsReadOnly: true },
    input: {},
    ...NO_CONTENT,
    async handle(_, { context, access, request, reply }) {
      // A caller with a key has no session. The empty token matches none, so nothing is removed.
      await context.signIns.remove("session", access.callerOf(request).session ?? "");
      reply.clearCookie(access.cookieName, cookieOptions(false));
    },
  }),
  "POST /session/oidc/:provider": defineRoute({
    summary: "Start to sign in through an OIDC provider",
    config: { audience: "signedOut", rateLimit: SIGN_IN_RATE },
    input: { provider: providerName },
    output: oidcStartView,
    handle: ({ provider }, { context, access, request }) =>
      startOidcSignIn(context, provider, access.originOf(request)),
  }),
};

/**
 * Adds the OIDC redirect URI. It only passes the provider's response on to the page, because only
 * the page has the seed that is needed to finish the sign-in (see oidc-sign-in.ts).
 */
export function addOidcCallback(app: FastifyInstance): void {
  const schema = { hide: true, params: json.object({ provider: providerName }) };
  app.get<{ Params: { provider: string }; Querystring: Record<string, string> }>(
    `${CALLBACK_PATH}/:provider`,
    { config: { audience: "public" }, schema },
    ({ params, query }, reply) =>
      reply.redirect(`/#/oidc/${params.provider}?${new URLSearchParams(query)}`),
  );
}

/**
 * Returns who is signing in, or throws. A link is deleted, so that it works only once. An OIDC
 * response may create or change the user.
 */
async function redeemCredentials(
  { context, access, request }: RequestContext,
  { token, oidc, accessKey = "", secretKey = "" }: SignInRequest,
): Promise<SignIn> {
  if (oidc !== undefined) return await finishOidcSignIn(context, oidc, access.originOf(request));
  if (token === undefined) return access.checkKeyPair(accessKey, secretKey);
  const signIn = await context.signIns.verify("link", token, context.users);
  if (signIn === undefined) throw invalidLink();
  // If several requests present the same link, only the one that removes it signs in.
  const isRemoved = await context.signIns.remove("link", token);
  if (!isRemoved) throw invalidLink();
  return signIn;
}

function invalidLink(): OperationError {
  const message = "This link has been used or has expired. For a new one, run kelp dashboard.";
  return new OperationError("DENIED", message, { reason: "InvalidToken" });
}

async function describeSession(
  { context, request: { host } }: RequestContext,
  caller: Caller | undefined,
): Promise<SessionView> {
  if (caller === undefined) {
    // Links and keys must keep working if the providers are unreadable.
    const all = await context.issuers.listProviders().catch((error: unknown) => {
      context.options.log.warn("cannot read the OIDC providers", { error });
      return [];
    });
    const providers = all.filter(({ clientId }) => clientId !== undefined).map(({ name }) => name);
    return { providers, dashboards: [], canManageOsds: false };
  }
  const { name, id, tenant, displayName } = caller.user;
  const endpoint = context.endpoint.current;
  const [gateway] = listUrls(context.gateways, host);
  const agents = [...context.agents.daemons];
  // A joined host was set up by `kelp bootstrap` or `kelp join`, as opposed to `kelp up`. Its agent
  // has the host's name as its UUID.
  const hasJoinedHosts = agents.some(([name, { uuid }]) => name === uuid);
  const deployment = hasJoinedHosts ? { needsDisk: true } : { isLocal: true };
  return {
    user: { name, id, tenant, displayName, role: caller.role },
    s3Url: gateway && (endpoint ? s3UrlOf(endpoint) : gateway.url),
    dashboards: listUrls(context.dashboards, host),
    canManageOsds: caller.role === "admin" && agents.length > 0,
    ...(agents.length > 0 && deployment),
  };
}
