/**
 * Authenticates and authorizes admin API requests (invariant A1).
 *
 * Scripts sign requests with SigV4. Browsers send a session cookie, which needs more care: cookies
 * ignore ports, so a page that was uploaded to a bucket is same-site with the dashboard, and
 * SameSite does not stop its requests. A request with a cookie must therefore come from the
 * dashboard's exact origin and, unless it only reads, carry a CSRF token. The Host check prevents
 * DNS rebinding.
 */
import { createHmac, timingSafeEqual } from "node:crypto";
import { hostname } from "node:os";
import type { FastifyRequest } from "fastify";
import { toHex } from "../../cluster/base/bytes.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import type { UserRole } from "../../cluster/base/principal.ts";
import { parseAddress } from "../../cluster/net/tcp.ts";
import { isEncrypted } from "../../gateway/http/https.ts";
import { toHttpRequest } from "../../gateway/http/listen.ts";
import { Authenticator, type Identity } from "../../gateway/s3/auth/authenticator.ts";
import { isScopedKey } from "../../gateway/users/user.ts";
import type { KeyHolder } from "../../gateway/users/user-directory.ts";
import type { AdminContext } from "./context.ts";

/**
 * Who may call a route. "admin" (the default) requires the admin flag, and "user" any user.
 * "signedOut" requires the dashboard's origin but no session. "public" checks only the Host header,
 * because the browser may have followed a link from another site. "prometheus" requires the bearer
 * token for service discovery, which no other route accepts.
 */
export type Audience = "admin" | "user" | "signedOut" | "public" | "prometheus";

export interface Caller extends KeyHolder {
  readonly role: UserRole;
  /** The session token. Undefined for a signed request. */
  readonly session?: string;
  /** How the caller appears in the cluster log and the map history. */
  readonly author: string;
}

declare module "fastify" {
  interface FastifyContextConfig {
    readonly audience?: Audience;
  }
}

export const POLICY_REFUSAL =
  "The dashboard and the admin API do not accept a key or a user that has a policy.";

const LOOPBACK_HOSTS = ["localhost", "127.0.0.1", "::1"];

export class Access {
  /** Contains a hash of the cluster key, so that clusters on the same host do not share cookies. */
  readonly cookieName: string;
  readonly #context: AdminContext;
  readonly #authenticator: Authenticator;
  readonly #hosts: ReadonlySet<string>;
  readonly #callers = new WeakMap<FastifyRequest, Caller | undefined>();

  constructor(context: AdminContext) {
    const { listen } = context.options;
    this.#context = context;
    this.cookieName = `kelp-${this.deriveSecret("cookie name").slice(0, 8)}`;
    this.#authenticator = new Authenticator({ findKey: (id) => context.users.byAccessKey(id) });
    const names = [...LOOPBACK_HOSTS, hostname(), parseAddress(listen).host];
    this.#hosts = new Set(names.map((name) => name.toLowerCase()));
  }

  deriveSecret(purpose: string): string {
    const hmac = createHmac("sha256", this.#context.options.keyring.secret("signIns"));
    return hmac.update(`admin API ${purpose}`).digest("hex");
  }

  /** Throws unless the request may use its route. Can be repeated to detect a revocation. */
  async authorize(request: FastifyRequest): Promise<void> {
    const { audience = "admin" } = request.routeOptions.config;
    if (audience === "public") return void this.originOf(request);
    if (audience === "prometheus") return this.#checkPrometheusToken(request);
    const identity = this.verifySignature(request);
    if (identity.accessKey === undefined) this.#checkOrigin(request);
    this.#context.requireQuorum();
    const caller =
      identity.accessKey === undefined
        ? await this.#findSession(request)
        : this.#findSigner(request, identity);
    this.#callers.set(request, caller);
    if (audience === "signedOut") return;
    if (caller === undefined) {
      throw accessDenied("Sign in, or sign the request with AWS Signature Version 4.");
    }
    if (audience === "admin" && caller.role !== "admin") {
      throw accessDenied(
        `User ${caller.user.name} is not an admin. To change that, run kelp user set --admin.`,
      );
    }
  }

  /** Returns the caller that `authorize` found. */
  findCaller(request: FastifyRequest): Caller | undefined {
    return this.#callers.get(request);
  }

  callerOf(request: FastifyRequest): Caller {
    const caller = this.findCaller(request);
    if (caller === undefined) throw accessDenied("Sign in first.");
    return caller;
  }

  verifySignature(request: FastifyRequest): Identity {
    const context = { nowMs: Date.now(), hostBucket: undefined };
    const httpRequest = toHttpRequest(request.raw, request.originalUrl);
    return this.#authenticator.authenticate(httpRequest, context);
  }

  /** Returns the origin at which the browser opened the dashboard. Throws for an unknown Host. */
  originOf({ host, socket }: FastifyRequest): string {
    const { publicUrl } = this.#context.options;
    if (publicUrl !== undefined && host === new URL(publicUrl).host) return publicUrl;
    const text = `${isEncrypted(socket) ? "https" : "http"}://${host}`;
    const url = URL.canParse(text) ? new URL(text) : undefined;
    const name = url?.hostname.replace(/^\[(.*)\]$/, "$1") ?? "";
    const isOwn = this.#hosts.has(name) || name === socket.localAddress?.replace(/^::ffff:/, "");
    if (url !== undefined && isOwn) return url.origin;
    throw accessDenied(
      `Unknown host name "${host}". Use the daemon's IP address, or name the URL in kelp.dashboardUrl (monitors) or --dashboard-url (controllers).`,
    );
  }

  /** Whether the browser uses HTTPS, to this port or to a proxy. */
  isSecure(request: FastifyRequest): boolean {
    return this.originOf(request).startsWith("https:");
  }

  /**
   * Returns the holder of an access key, unless the key is revoked, its user is suspended, or either
   * has a policy. The admin API does not evaluate policies, so it would bypass them (invariant G16).
   */
  identify({ ip }: FastifyRequest, accessKey: string): Caller | undefined {
    const holder = this.#context.users.byAccessKey(accessKey);
    if ((holder && isScopedKey(holder)) || holder?.user.policy !== undefined) return undefined;
    return holder && { ...holder, role: holder.user.role, author: `${holder.user.name}@${ip}` };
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
    throw accessDenied(
      `The request must come from ${expected} or be signed with AWS Signature Version 4.`,
    );
  }

  #findSigner(request: FastifyRequest, { accessKey = "", scheme, body }: Identity) {
    if (scheme !== "v4" || body.type !== "sha256") {
      throw accessDenied("The request must use Signature Version 4 with a signed payload.");
    }
    const caller = this.identify(request, accessKey);
    if (caller === undefined) throw accessDenied(POLICY_REFUSAL);
    return caller;
  }

  async #findSession(request: FastifyRequest): Promise<Caller | undefined> {
    const session = request.cookies[this.cookieName];
    if (session === undefined) return undefined;
    // A page on another port could add a cookie with an attacker's session (session fixation).
    if (request.headers.cookie?.split(`${this.cookieName}=`).length !== 2) {
      throw accessDenied("The browser sent several session cookies. Clear this site's cookies.");
    }
    const identify = (accessKey: string) => this.identify(request, accessKey);
    const caller = await this.#context.signIns.verify("session", session, identify);
    return caller && { ...caller, session };
  }
}

export function isRead({ method }: FastifyRequest): boolean {
  return method === "GET" || method === "HEAD";
}

export function accessDenied(message: string): OperationError {
  return new OperationError("DENIED", message);
}
