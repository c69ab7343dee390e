/**
 * Resolves the credentials that sign a request: a long-term access key, or a temporary one with its
 * session token. A session is resolved against the current state of its parent key every time, so
 * it follows that key's policies and ends with it (invariant G16).
 */
import { hash } from "node:crypto";
import { S3Error } from "../../../client/s3/protocol/s3-error.ts";
import { type Generations, openWithAny } from "../../../cluster/auth/secrets.ts";
import type { Clock } from "../../../cluster/base/clock.ts";
import { Secret } from "../../../cluster/config/config-value.ts";
import type { RandomBytes, User } from "../../users/user.ts";
import type { KeyHolder } from "../../users/user-directory.ts";
import { openSession, type Session, type SessionClaims, sealSession } from "./session-token.ts";

/** The header, form field or (in any case) query parameter that carries a session token. */
export const SESSION_TOKEN = "x-amz-security-token";

const MAX_CACHED_SESSIONS = 512;
/** Marks the parent of a session that belongs to no key. Access keys cannot contain a colon. */
const USER_PARENT_PREFIX = "user:";

export interface Signer {
  /** The long-term key: the one that signs, or the parent of the session. */
  readonly holder: KeyHolder;
  readonly session?: Session;
  readonly secretKey: Secret;
}

export interface SignersOptions {
  readonly users: {
    byAccessKey(accessKey: string): KeyHolder | undefined;
    byId(id: string): User | undefined;
  };
  /** Shared by all gateways. It is used only as input to HKDF. */
  readonly secrets: Generations<Uint8Array>;
  readonly clock: Clock;
  readonly randomBytes: RandomBytes;
}

export class Signers {
  readonly #options: SignersOptions;
  /** Caches the sessions of valid tokens, oldest first. */
  readonly #sessions = new Map<string, Session>();

  constructor(options: SignersOptions) {
    this.#options = options;
  }

  /**
   * Returns undefined if the key or its parent does not exist, or its user is suspended. Throws
   * InvalidToken or ExpiredToken. Some clients send an empty token with a long-term key.
   */
  find(accessKey: string, token = ""): Signer | undefined {
    const { users, clock } = this.#options;
    if (token === "") {
      const holder = users.byAccessKey(accessKey);
      return holder && { holder, secretKey: holder.secretKey };
    }
    const session = this.openToken(token);
    if (session?.accessKey !== accessKey) throw new S3Error("InvalidToken");
    if (clock.wallMs() >= session.expiresAtMs) throw new S3Error("ExpiredToken");
    const holder = this.findParent(session.parentKey);
    if (holder === undefined || digestKey(holder) !== session.parentDigest) return undefined;
    return { holder, session, secretKey: session.secretKey };
  }

  /** Returns undefined if the parent does not exist or its user is suspended. */
  findParent(parentKey: string): KeyHolder | undefined {
    const { users } = this.#options;
    // This lookup comes first because it throws if the user cache is stale.
    const holder = users.byAccessKey(parentKey);
    if (!parentKey.startsWith(USER_PARENT_PREFIX)) return holder;
    const user = users.byId(parentKey.slice(USER_PARENT_PREFIX.length));
    return user === undefined || user.isSuspended ? undefined : asParent(user);
  }

  /** Returns undefined for a forged token. The session may have expired or lost its parent. */
  openToken(token: string): Session | undefined {
    const cached = this.#sessions.get(token);
    if (cached !== undefined) return cached;
    const session = openWithAny(this.#options.secrets, (secret) => openSession(secret, token));
    if (session === undefined) return undefined;
    const [oldest = ""] = this.#sessions.keys();
    if (this.#sessions.size >= MAX_CACHED_SESSIONS) this.#sessions.delete(oldest);
    this.#sessions.set(token, session);
    return session;
  }

  /** Throws for temporary credentials, which could otherwise escape their expiry and policy. */
  createSession(
    { holder, session }: Pick<Signer, "holder" | "session">,
    claims: Omit<SessionClaims, "parentKey" | "parentDigest">,
  ): Session {
    if (session !== undefined) {
      const message = "Temporary credentials cannot request a session. Use a long-term access key.";
      throw new S3Error("AccessDenied", message);
    }
    const { secrets, randomBytes } = this.#options;
    const parent = parentClaimsOf(holder);
    return sealSession(secrets[0], { ...claims, ...parent }, randomBytes);
  }
}

/**
 * Returns the parent of sessions that belong to the user itself instead of one of its keys. It
 * cannot sign requests. Its digest covers the OIDC identity, so unbinding that ends the sessions.
 */
export function asParent(user: User): KeyHolder {
  const { id, createdMs, oidc } = user;
  const secretKey = new Secret(`${oidc?.issuer} ${oidc?.subject}`);
  return { user, accessKey: USER_PARENT_PREFIX + id, secretKey, createdMs };
}

export function parentClaimsOf(holder: KeyHolder) {
  return { parentKey: holder.accessKey, parentDigest: digestKey(holder) };
}

function digestKey({ user, createdMs, secretKey }: KeyHolder): string {
  return hash("sha256", `${user.id} ${createdMs} ${secretKey.reveal()}`, "base64url");
}
