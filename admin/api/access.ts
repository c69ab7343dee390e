/**
 * Authenticates and authorizes admin API requests (invariants A1, A3, A4 and A8).
 *
 * A script sends a key pair with Basic authentication, or signs with an S3 key. An API key has its
 * user's role. An S3 key always has the role "user", because gateways know its secret.
 *
 * A browser's session token has two halves. One is an HttpOnly cookie, which scripts cannot read.
 * Cookies ignore ports, so a gateway on the same host can obtain that half, and a page in a bucket
 * can make the browser send it. The other half, the session's *secret*, is therefore kept in the
 * origin's local storage and sent in a header. The Host check prevents DNS rebinding.
 */
import { createHmac, timingSafeEqual } from "node:crypto";
import { hostname } from "node:os";
import type { FastifyRequest } from "fastify";
import { toHex, utf8 } from "../../cluster/base/bytes.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import type { UserRole } from "../../cluster/base/principal.ts";
import { parseAddress } from "../../cluster/net/address.ts";
import { isEncrypted } from "../../gateway/http/https.ts";
import { toHttpRequest } from "../../gateway/http/listen.ts";
import { Authenticator, type Identity } from "../../gateway/s3/auth/authenticator.ts";
import { EMPTY_SHA256 } from "../../gateway/s3/auth/signing-keys.ts";
import { hashSecretKey } from "../../gateway/users/user.ts";
import { findRefusal, roleOf, type SignIn } from "../s3/sign-ins.ts";
import type { AdminContext } from "./context.ts";

/**
 * Who may call a route.
 *
 * - "admin" (the default) requires the role admin, and "user" any user. The role read-only may use
 *   the GET routes of both, unless `allowsReadOnly` says otherwise. The role provisioner may use
 *   only routes with `allowsProvisioner`.
 * - "signedOut" requires the dashboard's origin but no session.
 * - "public" checks only the Host header, because the browser may have followed a link from another
 *   site.
 * - "prometheus" requires the bearer token for service discovery, which no other route accepts.
 * - "signed" checks nothing, so the route must verify the caller itself (see rgw-routes.ts).
 */
export type Audience = "admin" | "user" | "signedOut" | "public" | "prometheus" | "signed";

export interface Caller extends SignIn {
  readonly role: UserRole;
  /** The session token. Undefined if the request carries a key. */
  readonly session?: string;
  /** How the caller appears in the security log and the map history. */
  readonly author: string;
}

/**
 * Returns a key for the caller. It changes with the role, and for a new user that reuses the ID.
 */
export const identify = ({ user, role }: Caller) => `${user.id} ${user.createdMs} ${role}`;

declare module "fastify" {
  interface FastifyContextConfig {
    readonly audience?: Audience;
    readonly allowsReadOnly?: boolean;
    readonly allowsProvisioner?: boolean;
    /**
     * Takes the session's secret from a ticket in the URL instead of a header (see s3-relay.ts). It
     * runs before the input is validated. A secret that is not a string matches no session.
     */
    readonly openTicket?: (request: FastifyRequest) => { readonly secret: unknown };
  }
}

/** The content security policy that keeps stored data from running in the dashboard's origin. */
export const DOWNLOAD_POLICY = "default-src 'none'; frame-ancestors 'none'; sandbox";
const LOOPBACK_HOSTS = ["localhost", "127.0.0.1", "::1"];

export class Access {
  /** Contains a hash of the cluster key, so that clusters on the same host do not share cookies. */
  readonly cookieName: string;
  readonly #context: AdminContext;
  readonly #authenticator: Authenticator;
  readonly #hosts: ReadonlySet<string>;
  readonly #callers = new WeakMap<FastifyRequest, Caller | undefined>();

  constructor(context: AdminContext) {
    const { listen, keyring } = context.options;
    this.#context = context;
    const hmac = createHmac("sha256", keyring.secret("signIns")).update("cookie name");
    this.cookieName = `kelp-${hmac.digest("hex").slice(0, 8)}`;
    this.#authenticator = new Authenticator({ findKey: (id) => context.users.byAccessKey(id) });
    const names = [...LOOPBACK_HOSTS, hostname(), parseAddress(listen).host];
    this.#hosts = new Set(names.map((name) => name.toLowerCase()));
  }

  /**
   * Throws unless the request may use its route, and remembers the caller for `findCaller` and
   * `callerOf`. Call it again to detect a revocation.
   */
  async authorize(request: FastifyRequest): Promise<void> {
    const { audience = "admin", allowsReadOnly = isRead(request) } = request.routeOptions.config;
    if (audience === "signed") return;
    if (audience === "public") {
      this.originOf(request); // Throws for an unknown Host.
      return;
    }
    if (audience === "prometheus") return this.#checkPrometheusToken(request);
    const caller = await this.#authenticate(request);
    this.#callers.set(request, caller);
    if (audience === "signedOut") return;
    if (caller === undefined) {
      throw accessDenied(
        "Sign in, or send a key from kelp user key create --api with Basic authentication.",
      );
    }
    const isAllowedByRole: Record<UserRole, boolean> = {
      admin: true,
      "read-only": allowsReadOnly,
      user: audience === "user",
      provisioner: request.routeOptions.config.allowsProvisioner === true,
    };
    if (!isAllowedByRole[caller.role]) throw roleError(caller);
  }

  /** Returns the caller that `authorize` found, or undefined if the request is anonymous. */
  findCaller(request: FastifyRequest): Caller | undefined {
    return this.#callers.get(request);
  }

  /** Like `findCaller`, but throws DENIED for an anonymous request. */
  callerOf(request: FastifyRequest): Caller {
    const caller = this.findCaller(request);
    if (caller === undefined) throw accessDenied("Sign in first.");
    return caller;
  }

  /**
   * Throws if the request has an invalid S3 signature. An unsigned request passes, as an identity
   * without an access key. The JSON parser in server.ts compares the body with the signed hash.
   */
  verifySignature(request: FastifyRequest): Identity {
    const context = { nowMs: Date.now(), hostBucket: undefined };
    const httpRequest = toHttpRequest(request.raw, request.originalUrl);
    // Hide a Basic header from the S3 authenticator, which would reject it as an unknown scheme.
    const { authorization: _, ...unsigned } = httpRequest.headers;
    const headers = readBasic(request) === undefined ? httpRequest.headers : unsigned;
    return this.#authenticator.authenticate({ ...httpRequest, headers }, context);
  }

  /**
   * Throws if the signature covers a body that is missing. Without a body, Fastify skips the parser
   * that compares it with the signed hash.
   */
  checkMissingBody(request: FastifyRequest): void {
    const { body } = this.verifySignature(request);
    if (body.type === "sha256" && body.sha256 !== EMPTY_SHA256)
      throw accessDenied("The request was signed with a body, but has none.");
  }

  /** Returns the origin at which the browser opened the dashboard. Throws for an unknown Host. */
  originOf({ host, socket }: FastifyRequest): string {
    const { publicUrl } = this.#context.options;
    if (publicUrl !== undefined && host === new URL(publicUrl).host) return publicUrl;
    if (this.#context.findEndpointAt(host)) return `https://${host}`;
    const text = `${isEncrypted(socket) ? "https" : "http"}://${host}`;
    if (URL.canParse(text)) {
      const url = new URL(text);
      const name = url.hostname.replace(/^\[(.*)\]$/, "$1");
      const localAddress = socket.localAddress?.replace(/^::ffff:/, "");
      if (this.#hosts.has(name) || name === localAddress) return url.origin;
    }
    throw accessDenied(
      `Unknown host name "${host}". Use the daemon's IP address, or name the URL with kelp endpoint set --dashboard-url.`,
    );
  }

  /** Whether the browser uses HTTPS, to this port or to a proxy. */
  isSecure(request: FastifyRequest): boolean {
    return this.originOf(request).startsWith("https:");
  }

  /**
   * Throws DENIED unless the pair is a valid API key or S3 key. An RGW admin key is refused
   * (invariant A17). Pass the result to `toCaller`, which checks that the user may use the API.
   */
  checkKeyPair(accessKey: string, secretKey: string): SignIn {
    const { users } = this.#context;
    const s3Key = users.byAccessKey(accessKey);
    const user = s3Key?.user ?? users.byApiKey(accessKey);
    const apiKey = user?.apiKeys.find((key) => key.accessKey === accessKey);
    const expectedHash = s3Key ? hashSecretKey(s3Key.secretKey.reveal()) : apiKey?.secretHash;
    if (!user || !expectedHash) throw invalidCredentials();
    const isCorrect = timingSafeEqual(utf8(hashSecretKey(secretKey)), utf8(expectedHash));
    if (!isCorrect) throw invalidCredentials();
    if (apiKey?.rgwSecret !== undefined)
      throw accessDenied("This key works only with RGW's admin API. Use another API key.");
    return { user, method: s3Key ? "s3Key" : "apiKey", source: accessKey };
  }

  /**
   * Returns undefined if the request has no key and no valid session. Throws for a wrong key, for a
   * foreign origin, and while the monitors have no quorum.
   */
  async #authenticate(request: FastifyRequest): Promise<Caller | undefined> {
    const keyPair = readBasic(request);
    const identity = this.verifySignature(request);
    // Only a request without a key needs the origin check: browsers add cookies by themselves.
    if (identity.accessKey === undefined && keyPair === undefined) this.#checkOrigin(request);
    this.#context.requireQuorum();
    if (identity.accessKey !== undefined) return this.#findSigner(request, identity);
    if (keyPair !== undefined) return toCaller(request, this.checkKeyPair(...keyPair));
    return await this.#findSession(request);
  }

  #checkPrometheusToken({ headers }: FastifyRequest): void {
    const actual = Buffer.from(headers.authorization ?? "");
    for (const token of this.#context.options.keyring.secrets("prometheusToken")) {
      const expected = Buffer.from(`Bearer ${toHex(token)}`);
      if (actual.byteLength === expected.byteLength && timingSafeEqual(actual, expected)) return;
    }
    throw accessDenied("Send the output of kelp auth prometheus-token as a bearer token.");
  }

  #checkOrigin(request: FastifyRequest): void {
    const expected = this.originOf(request);
    const { origin, "sec-fetch-site": site = "none" } = request.headers;
    // Browsers omit Origin from same-origin reads.
    const isSameOrigin =
      origin === undefined
        ? isRead(request) && (site === "same-origin" || site === "none")
        : origin === expected;
    if (isSameOrigin) return;
    throw accessDenied(`The request must come from ${expected} or carry an API key.`);
  }

  /** Throws unless the signature also covers the query and the body. */
  #findSigner(request: FastifyRequest, { accessKey = "", scheme, body }: Identity) {
    if (scheme !== "v4" || body.type !== "sha256") {
      throw accessDenied("The request must use Signature Version 4 with a signed payload.");
    }
    const user = this.#context.users.byAccessKey(accessKey)?.user;
    if (user === undefined) return undefined;
    return toCaller(request, { user, method: "s3Key", source: accessKey });
  }

  async #findSession(request: FastifyRequest): Promise<Caller | undefined> {
    const { signIns, users } = this.#context;
    const cookie = request.cookies[this.cookieName];
    const { openTicket } = request.routeOptions.config;
    const secret = openTicket ? openTicket(request).secret : request.headers["x-session-secret"];
    if (cookie === undefined || typeof secret !== "string") return undefined;
    const session = toSessionToken(cookie, secret);
    const signIn = await signIns.verify("session", session, users);
    if (signIn === undefined) return undefined;
    return { ...toCaller(request, signIn), session };
  }
}

export function toSessionToken(cookie: string, secret: string): string {
  return [cookie, secret].join(" ");
}

/** Throws if the user may not use the admin API. */
export function toCaller({ ip }: FastifyRequest, signIn: SignIn): Caller {
  const refusal = findRefusal(signIn);
  if (refusal !== undefined) throw accessDenied(refusal);
  return { ...signIn, role: roleOf(signIn), author: `${signIn.user.name}@${ip}` };
}

/** The API never sends a Basic challenge, so browsers do not add this header by themselves. */
function readBasic({ headers }: FastifyRequest): [name: string, password: string] | undefined {
  const encoded = /^basic (.*)$/i.exec(headers.authorization ?? "")?.[1];
  if (encoded === undefined) return undefined;
  const [name = "", ...password] = Buffer.from(encoded, "base64").toString().split(":");
  return [name, password.join(":")];
}

function invalidCredentials(): OperationError {
  const message = "The access key or the secret key is wrong, or the user is suspended.";
  return new OperationError("DENIED", message, { reason: "InvalidCredentials" });
}

function roleError({ user, role }: Caller): OperationError {
  return accessDenied(
    role === user.role
      ? `User ${user.name} has the role ${role}, which does not allow this request.`
      : `An S3 key has only the role user. For the role ${user.role}, use a key from kelp user key create ${user.name} --api, or a link from kelp dashboard.`,
  );
}

function isRead({ method }: FastifyRequest): boolean {
  return method === "GET" || method === "HEAD";
}

export function accessDenied(message: string): OperationError {
  return new OperationError("DENIED", message);
}
