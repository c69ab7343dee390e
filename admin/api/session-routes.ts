/** Signing in to the dashboard and out of it. */
import { hash, timingSafeEqual } from "node:crypto";
import { hostname } from "node:os";
import type { FastifyReply, FastifyRequest } from "fastify";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { httpUrlOf, type RegistrationWatch } from "../../cluster/coordination/registration.ts";
import { LIFETIME_MS } from "../operations/sign-ins.ts";
import { type SessionView, type SignInRequest, sessionView, signInBody } from "../view/schemas.ts";
import { type Caller, POLICY_REFUSAL } from "./access.ts";
import { NO_CONTENT, type RouteContext } from "./routing.ts";

/** Limit of sign-in attempts per client address and monitor. */
const SIGN_IN_RATE = { max: 20, timeWindow: 60_000 };

/** The path keeps browsers from sending the cookies with S3 requests: no bucket is named "v1". */
export function cookieOptions(secure: boolean) {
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
  const valid = urls.filter(({ url }) => URL.canParse(url));
  const rank = ({ url }: { url: string }) => (url.startsWith("https:") ? 0 : 1);
  return valid.toSorted(
    (left, right) => rank(left) - rank(right) || left.name.localeCompare(right.name),
  );
}

export function addSessionRoutes(routes: RouteContext): void {
  const { app, context, access } = routes;
  const response = { 200: sessionView };
  app.get(
    "/v1/session",
    { config: { audience: "signedOut" }, schema: { summary: "Get the session", response } },
    async (request, reply) => describeSession(routes, reply, access.findCaller(request)),
  );
  app.post(
    "/v1/session",
    {
      config: { audience: "signedOut", rateLimit: SIGN_IN_RATE },
      schema: { summary: "Sign in with a key pair or a link's token", body: signInBody, response },
    },
    async (request, reply) => {
      const isSecure = access.isSecure(request);
      const caller = await checkCredentials(routes, request, request.body);
      const session = await context.signIns.create("session", caller);
      const maxAge = LIFETIME_MS.session / 1_000;
      reply.setCookie(access.cookieName, session, { ...cookieOptions(isSecure), maxAge });
      context.options.log.info("signed in", { author: caller.author });
      return describeSession(routes, reply, { ...caller, session });
    },
  );
  app.delete(
    "/v1/session",
    { config: { audience: "user" }, schema: { summary: "Sign out", response: NO_CONTENT } },
    async (request, reply) => {
      await context.signIns.remove("session", access.callerOf(request).session ?? "");
      return reply.clearCookie(access.cookieName, cookieOptions(false)).status(204).send(null);
    },
  );
}

async function checkCredentials(
  { context, access }: RouteContext,
  request: FastifyRequest,
  { token, accessKey = "", secretKey = "" }: SignInRequest,
): Promise<Caller> {
  if (token !== undefined) {
    const caller = await context.signIns.verify("link", token, (id) =>
      access.identify(request, id),
    );
    if (caller !== undefined && (await context.signIns.remove("link", token))) return caller;
    const message = "This link has been used or has expired. For a new one, run kelp dashboard.";
    throw new OperationError("DENIED", message, { reason: "InvalidToken" });
  }
  const caller = access.identify(request, accessKey);
  const holder = context.users.byAccessKey(accessKey);
  const digest = (text = "") => hash("sha256", text, "buffer");
  const isMatch = timingSafeEqual(digest(secretKey), digest(holder?.secretKey.reveal()));
  if (caller !== undefined && isMatch) return caller;
  if (holder !== undefined && isMatch) throw new OperationError("DENIED", POLICY_REFUSAL);
  const message = "The access key or the secret key is wrong, or the user is suspended.";
  throw new OperationError("DENIED", message, { reason: "InvalidCredentials" });
}

function describeSession(
  { context, access }: RouteContext,
  reply: FastifyReply,
  caller: Caller | undefined,
): SessionView {
  if (caller === undefined) return { dashboards: [], canManageOsds: false };
  const { name, id, tenant, displayName } = caller.user;
  const { host } = reply.request;
  return {
    user: { name, id, tenant, displayName, role: caller.role },
    csrfToken:
      caller.session &&
      reply.generateCsrf({ userInfo: caller.session, secure: access.isSecure(reply.request) }),
    s3Url: listUrls(context.gateways, host)[0]?.url,
    dashboards: listUrls(context.dashboards, host),
    canManageOsds: context.agents.daemons.size > 0,
    // The agent of a joined host has the host's name as its UUID.
    ...([...context.agents.daemons].some(([name, { uuid }]) => name === uuid) && {
      needsDisk: true,
    }),
  };
}
