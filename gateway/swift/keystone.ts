/**
 * Validates Keystone v3 tokens, as keystonemiddleware and Swift's keystoneauth do.
 *
 * A user with an operator role acts as the owner of the project's account, and a reseller admin as
 * the owner of every project's account. Other users have only what ACLs and policies grant them.
 */

import { asHeaderValue } from "../../client/s3/protocol/object-headers.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import type { Users } from "../s3/handlers/gateway.ts";
import type { Ticket } from "../ticket.ts";
import type { KeystoneConfig } from "./keystone-config.ts";
import { isIdOrWildcard, isProjectId, isProjectOwner, ownerOfProject, splitPair } from "./names.ts";
import { type Principal, resolveOwner } from "./principal.ts";
import { SwiftError, unauthorized } from "./swift-error.ts";

const MAX_CACHED_TOKENS = 10_000;
/** Invalid tokens have their own cache, so that they cannot evict valid ones. */
const MAX_REJECTED_TOKENS = 1_000;
const REJECTION_TTL_MS = 10_000;
const MAX_RESPONSE_BYTES = 1 << 20;
const REQUEST_TIMEOUT_MS = 5_000;
/** Delay before a failed login is repeated. Keystone may lock out a user after a few failures. */
const LOGIN_RETRY_MS = 5_000;

export interface KeystoneOptions {
  readonly config: KeystoneConfig;
  readonly users: Users;
  readonly clock: Clock;
  readonly fetch: (url: string, init: RequestInit) => Promise<Response>;
}

/** The name of a project or user, which is unique only within the domain that has this ID. */
interface ScopedName {
  readonly name: string;
  readonly domain: string;
}

interface ProjectToken {
  readonly project: string;
  readonly user: string;
  readonly projectName: ScopedName | undefined;
  readonly userName: ScopedName | undefined;
  /** Lowercase. */
  readonly roles: readonly string[];
  readonly expiresAtMs: number;
}

export class Keystone {
  readonly #options: KeystoneOptions;
  readonly #valid = new ExpiringMap<ProjectToken>(MAX_CACHED_TOKENS);
  readonly #rejected = new ExpiringMap<true>(MAX_REJECTED_TOKENS);
  readonly #validations = new Map<string, Promise<ProjectToken | undefined>>();
  #serviceToken: Promise<string> | undefined;
  #retryLoginAtMs = Infinity;

  constructor(options: KeystoneOptions) {
    this.#options = options;
  }

  /** Throws a 401 error for an invalid token, and a 503 error if Keystone is unavailable. */
  async verifyToken(text: string, ticket: Ticket): Promise<Principal> {
    const { clock } = this.#options;
    const token =
      this.#valid.get(text, clock.nowMs()) ?? (await this.#validateInSlot(text, ticket));
    if (token !== undefined && clock.wallMs() < token.expiresAtMs) return this.#toPrincipal(token);
    throw unauthorized("The token is invalid, has expired or is not scoped to a project.");
  }

  #toPrincipal({ project, user, projectName, userName, roles }: ProjectToken): Principal {
    const { config, users } = this.#options;
    const projectOwner = ownerOfProject(project);
    const isOperator = roles.some((role) => config.operatorRoles.includes(role));
    const isResellerAdmin = roles.includes(config.resellerAdminRole);
    // The ID of a Kelp user cannot contain a colon.
    const name = `${project}$keystone:${user}`;
    return {
      type: "token",
      name,
      userId: projectOwner,
      isResellerAdmin,
      resolve(owner) {
        const actor = resolveOwner(users, projectOwner);
        if (isResellerAdmin && isProjectOwner(owner)) return resolveOwner(users, owner);
        return isOperator ? actor : { ...actor, requester: { id: name, name, tenant: project } };
      },
      project: { owner: projectOwner, domain: projectName?.domain },
      isNamedBy(entry, owner, domain) {
        // A domain's administrator could otherwise choose another user's ID as a name.
        const matches = (part: string, id: string, scoped: ScopedName | undefined) =>
          part === "*" ||
          part === id ||
          (part === scoped?.name && scoped.domain === domain && !isIdOrWildcard(part));
        if (owner === projectOwner && roles.includes(entry.toLowerCase())) return true;
        const pair = splitPair(entry);
        return (
          pair !== undefined &&
          matches(pair[0], project, projectName) &&
          matches(pair[1], user, userName)
        );
      },
    };
  }

  /**
   * A token that was valid before is charged to its project instead of the client's address, so
   * that guessed tokens from that address cannot delay it.
   */
  async #validateInSlot(text: string, ticket: Ticket): Promise<ProjectToken | undefined> {
    const nowMs = this.#options.clock.nowMs();
    if (!/^[!-~]{1,2048}$/.test(text) || this.#rejected.get(text, nowMs)) return undefined;
    const previous = this.#valid.get(text, -Infinity);
    const userId = previous && ownerOfProject(previous.project);
    return await (this.#validations.get(text) ??
      ticket.run("keystone", () => this.#validateOnce(text), userId));
  }

  /** Concurrent requests with the same token share one validation. */
  async #validateOnce(text: string): Promise<ProjectToken | undefined> {
    const { clock, config } = this.#options;
    const known = this.#validations.get(text) ?? this.#valid.get(text, clock.nowMs());
    if (known !== undefined) return await known;
    const validation = this.#validate(text).catch((cause: unknown) => {
      throw new SwiftError(503, "Keystone cannot validate the token. Try again.", { cause });
    });
    this.#validations.set(text, validation);
    const token = await validation.finally(() => this.#validations.delete(text));
    if (token === undefined) this.#rejected.set(text, true, clock.nowMs() + REJECTION_TTL_MS);
    else this.#valid.set(text, token, clock.nowMs() + config.cacheSeconds * 1_000);
    return token;
  }

  async #validate(text: string, isRetry = false): Promise<ProjectToken | undefined> {
    const serviceToken = this.#getServiceToken();
    const headers = { "x-auth-token": await serviceToken, "x-subject-token": text };
    const { status, body } = await this.#request({ headers });
    if (status === 200) return readToken(JSON.parse(body));
    if (status === 404) return undefined;
    if (status !== 401 || isRetry) throw new Error(`Keystone responded with status ${status}`);
    // The service token has expired or was revoked.
    if (this.#serviceToken === serviceToken) this.#serviceToken = undefined;
    return await this.#validate(text, true);
  }

  #getServiceToken(): Promise<string> {
    const { clock } = this.#options;
    if (this.#serviceToken === undefined || clock.nowMs() >= this.#retryLoginAtMs) {
      this.#retryLoginAtMs = Infinity;
      this.#serviceToken = this.#logIn();
      this.#serviceToken.catch(() => {
        this.#retryLoginAtMs = clock.nowMs() + LOGIN_RETRY_MS;
      });
    }
    return this.#serviceToken;
  }

  async #logIn(): Promise<string> {
    const { user: name, userDomain, password, project, projectDomain } = this.#options.config;
    const user = { name, domain: { name: userDomain }, password: password.reveal() };
    const auth = {
      identity: { methods: ["password"], password: { user } },
      scope: { project: { name: project, domain: { name: projectDomain } } },
    };
    const { status, headers } = await this.#request({
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ auth }),
    });
    const token = headers.get("x-subject-token");
    if (status === 201 && token !== null) return token;
    throw new Error(`Keystone responded with status ${status} to the login of user ${name}`);
  }

  async #request(init: RequestInit) {
    const { config, clock, fetch } = this.#options;
    const controller = new AbortController();
    const timer = clock.after(REQUEST_TIMEOUT_MS, () => controller.abort());
    try {
      // A redirect could send the service user's password to another host.
      const options = { ...init, redirect: "error", signal: controller.signal } as const;
      const { status, headers, body } = await fetch(`${config.url}/auth/tokens?nocatalog`, options);
      const chunks: Uint8Array[] = [];
      let size = 0;
      for await (const chunk of body ?? []) {
        size += chunk.byteLength;
        if (size > MAX_RESPONSE_BYTES) throw new Error("Keystone's response is too large");
        chunks.push(chunk);
      }
      return { status, headers, body: Buffer.concat(chunks).toString() };
    } finally {
      timer.cancel();
    }
  }
}

/** Returns undefined for a token that Kelp cannot honor. Throws if the response is malformed. */
function readToken(response: unknown): ProjectToken | undefined {
  const read = (...path: string[]) => readField(response, "token", ...path);
  const [project, user, roles] = [read("project", "id"), read("user", "id"), read("roles")];
  const expiresAt = read("expires_at");
  const expiresAtMs = typeof expiresAt === "string" ? Date.parse(expiresAt) : Number.NaN;
  if (typeof user !== "string" || !/^[\w.@-]{1,255}$/.test(user) || Number.isNaN(expiresAtMs)) {
    throw new Error("Keystone's response has no valid user ID or expiry time");
  }
  // Any other project ID could equal the name of a Kelp tenant.
  if (typeof project !== "string" || !isProjectId(project)) return undefined;
  // Access rules restrict an application credential to certain paths. Kelp does not enforce them.
  if (read("application_credential", "access_rules") !== undefined) return undefined;
  const names = (Array.isArray(roles) ? roles : [])
    .map((role) => readField(role, "name"))
    .filter((name) => typeof name === "string");
  return {
    project,
    user,
    projectName: readName(read("project")),
    userName: readName(read("user")),
    roles: names.map((name) => name.toLowerCase()),
    expiresAtMs,
  };
}

function readName(entity: unknown): ScopedName | undefined {
  const [name, domain] = [readField(entity, "name"), readField(entity, "domain", "id")];
  if (typeof name !== "string" || typeof domain !== "string" || !/^[\w.-]{1,64}$/.test(domain))
    return undefined;
  return { name: asHeaderValue(name), domain };
}

function readField(json: unknown, ...path: readonly string[]): unknown {
  let value = json;
  for (const name of path) {
    value = typeof value === "object" && value !== null ? Reflect.get(value, name) : undefined;
  }
  return value ?? undefined;
}

/** A bounded cache that evicts its oldest entry. */
class ExpiringMap<Value> {
  readonly #entries = new Map<string, { readonly value: Value; readonly expiresAtMs: number }>();
  readonly #maxSize: number;

  constructor(maxSize: number) {
    this.#maxSize = maxSize;
  }

  get(key: string, nowMs: number): Value | undefined {
    const entry = this.#entries.get(key);
    return entry !== undefined && nowMs < entry.expiresAtMs ? entry.value : undefined;
  }

  set(key: string, value: Value, expiresAtMs: number): void {
    this.#entries.delete(key);
    const [oldest = ""] = this.#entries.keys();
    if (this.#entries.size >= this.#maxSize) this.#entries.delete(oldest);
    this.#entries.set(key, { value, expiresAtMs });
  }
}
