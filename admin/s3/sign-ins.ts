/**
 * Dashboard sessions and one-time sign-in links. They are znodes, so they are valid on every
 * monitor and survive restarts.
 *
 * A znode is named by an HMAC of its token, so reading the tree reveals no token. A token stops
 * working when its user or key is removed, even if that is created again.
 */
import { createHmac } from "node:crypto";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import type { UserRole } from "../../cluster/base/principal.ts";
import { DAY_MS } from "../../cluster/base/units.ts";
import { SIGN_INS_PATH } from "../../cluster/coordination/paths.ts";
import { readExistingNodes } from "../../cluster/coordination/read-many.ts";
import type { RandomSource } from "../../cluster/runtime/machine.ts";
import {
  bool,
  encode,
  oneOf,
  record,
  str,
  type TypeOf,
  tryDecode,
  u53,
} from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { childPath } from "../../cluster/zookeeper/protocol/path.ts";
import { ensurePath } from "../../cluster/zookeeper/recipe/ensure-path.ts";
import { ignoreError, withRetries } from "../../cluster/zookeeper/recipe/retry.ts";
import { formatIdentity, isScopedKey, type User } from "../../gateway/users/user.ts";

export const LIFETIME_MS = { session: 7 * DAY_MS, link: DAY_MS } as const;
/** Bounds how long a person keeps a role after the identity provider has withdrawn it. */
export const OIDC_LIFETIME_MS = 8 * 3_600_000;
/** Limit per user and method. A sign-in beyond it ends the one that would expire first. */
export const MAX_SIGN_INS_PER_USER = 32;
/** Limit for the role user, and again for the other roles together. */
const MAX_SIGN_INS = 4_096;
const TOKEN_SIZE = 24;

const METHODS = ["link", "oidc", "apiKey", "s3Key"] as const;

/** Version 1 is not read, because an S3 key could create an admin's session of that version. */
const signInRecord = versioned(
  2,
  record({
    userId: str,
    method: oneOf(...METHODS),
    /** The access key or the name of the OIDC provider, as in `SignIn`. */
    source: str,
    /** Ties the token to the user and the credential that signed in. See `digestCredential`. */
    digest: str,
    /** Selects the limit that the sign-in counts towards. It grants nothing. */
    isPrivileged: bool,
    expiresAtMs: u53,
  }),
);
type SignInRecord = TypeOf<typeof signInRecord>;

type Kind = keyof typeof LIFETIME_MS;

/** An authenticated user, and how it was authenticated. */
export interface SignIn {
  readonly user: User;
  readonly method: (typeof METHODS)[number];
  /** The access key or the name of the OIDC provider. Empty for a link. */
  readonly source: string;
  /** Throws if the OIDC provider has been removed or replaced since the sign-in began. */
  readonly revalidate?: () => Promise<void>;
}

/** Gateways know every S3 secret key, so such a key never has its user's role (invariant A3). */
export function roleOf({ user, method }: SignIn): UserRole {
  return method === "s3Key" ? "user" : user.role;
}

/**
 * Returns the reason that the admin API must refuse this sign-in, or undefined if it is allowed.
 * The admin API does not evaluate policies, so it refuses their holders (invariant G16).
 */
export function findRefusal({ user, method, source }: SignIn): string | undefined {
  if (user.isSuspended) return `User ${user.name} is suspended.`;
  // Refuse links and OIDC for a provisioner. An API admin could otherwise become one through OIDC
  // or its own session (invariant A9). An S3 key passes, because it has only the role user.
  if (user.role === "provisioner" && method !== "apiKey" && method !== "s3Key")
    return `User ${user.name} is a provisioner, which needs an API key.`;
  const isScoped =
    method === "s3Key" && user.keys.some((key) => key.accessKey === source && isScopedKey(key));
  if (!isScoped && user.policy === undefined) return undefined;
  return "The dashboard and the admin API do not accept a key that reads all buckets, or a key or user that has a policy.";
}

/**
 * Returns the reason that work started by `signIn` must stop, or undefined if it may continue.
 * `user` is the current record, or undefined if the user has been removed.
 */
export function findRevocation(signIn: SignIn, user: User | undefined): string | undefined {
  const { name, createdMs } = signIn.user;
  if (user?.createdMs !== createdMs) return `User ${name} has been removed.`;
  const current = { ...signIn, user };
  if (credentialOf(current) !== credentialOf(signIn))
    return signIn.method === "oidc"
      ? `User ${name} has lost its OIDC identity.`
      : `Key ${signIn.source} has been revoked.`;
  // Any change of the role stops the work, except a promotion to admin.
  if (roleOf(current) !== roleOf(signIn) && roleOf(current) !== "admin")
    return `User ${name} has lost the role ${roleOf(signIn)}.`;
  return findRefusal(current);
}

export function randomToken({ randomBytes }: RandomSource): string {
  return randomBytes(TOKEN_SIZE).toString("base64url");
}

export function formatSignInLink(dashboardUrl: string, token: string): string {
  // Browsers do not send the fragment, so the token stays out of proxy logs.
  return `${dashboardUrl}/#/sign-in/${token}`;
}

export class SignIns {
  readonly #client: ZooKeeperClient;
  readonly #secret: Uint8Array;
  readonly #random: RandomSource;

  constructor(client: ZooKeeperClient, keyring: Keyring, random: RandomSource) {
    this.#client = client;
    this.#random = random;
    this.#secret = keyring.secret("signIns");
  }

  /**
   * Stores a session or a link, and returns its token. May end older ones to stay within limits.
   */
  async create(kind: Kind, signIn: SignIn, token = randomToken(this.#random)): Promise<string> {
    const client = this.#client;
    const { user, method, source } = signIn;
    const lifetimeMs = method === "oidc" ? OIDC_LIFETIME_MS : LIFETIME_MS[kind];
    const created = {
      userId: user.id,
      method,
      source,
      digest: digestCredential(token, signIn),
      isPrivileged: roleOf(signIn) !== "user",
      expiresAtMs: Math.floor(client.clock.wallMs()) + lifetimeMs,
    };
    const data = encode(signInRecord, created);
    await withRetries(client, async () => {
      await ensurePath(client, SIGN_INS_PATH);
      await this.#makeRoom(created);
      await ignoreError("NODEEXISTS", client.create(this.#pathOf(kind, token), data));
    });
    // Check the provider after the write. If it was removed meanwhile, its `removeAll` may have
    // missed the new znode. This then throws, so the token is never disclosed.
    await signIn.revalidate?.();
    return token;
  }

  /** Returns undefined if the token is not valid. This does not consume a link: call `remove`. */
  async verify(
    kind: Kind,
    token: string,
    users: { byId(id: string): User | undefined },
  ): Promise<SignIn | undefined> {
    const client = this.#client;
    const node = await withRetries(client, async () => {
      // Sync first, because another monitor may just have created or deleted the znode.
      await client.sync(SIGN_INS_PATH);
      return await ignoreError("NONODE", client.getData(this.#pathOf(kind, token)));
    });
    const found = node && tryDecode(signInRecord, node.data);
    if (found === undefined || found.expiresAtMs <= client.clock.wallMs()) return undefined;
    const user = users.byId(found.userId);
    if (user === undefined) return undefined;
    const signIn = { user, method: found.method, source: found.source };
    if (findRefusal(signIn) !== undefined) return undefined;
    if (digestCredential(token, signIn) !== found.digest) return undefined;
    return signIn;
  }

  /** Ends a session or consumes a link. If calls race, only one returns true. */
  async remove(kind: Kind, token: string): Promise<boolean> {
    const isDeleted = this.#client.delete(this.#pathOf(kind, token)).then(() => true);
    return (await ignoreError("NONODE", isDeleted)) ?? false;
  }

  /** Ends all matching sessions and links. */
  removeAll(matches: (signIn: SignInRecord) => boolean): Promise<void> {
    return withRetries(this.#client, () => this.#prune((all) => all.filter(matches)));
  }

  /**
   * Deletes the records that expire first, so that one more fits within both limits. The limits are
   * separate by method and privilege, so that sign-ins with an S3 key cannot displace an admin's
   * session, even that of the same user.
   */
  #makeRoom({ userId, method, isPrivileged }: SignInRecord): Promise<void> {
    return this.#prune((byExpiry) => {
      const sameUser = byExpiry.filter((each) => each.userId === userId && each.method === method);
      const samePrivilege = byExpiry.filter((each) => each.isPrivileged === isPrivileged);
      return [
        ...allButLast(sameUser, MAX_SIGN_INS_PER_USER - 1),
        ...allButLast(samePrivilege, MAX_SIGN_INS - 1),
      ];
    });
  }

  /** Deletes expired and unreadable records, and those that `select` picks from the others. */
  async #prune(select: (byExpiry: SignInRecord[]) => SignInRecord[]): Promise<void> {
    const client = this.#client;
    const listing = await ignoreError("NONODE", client.getChildren(SIGN_INS_PATH));
    const paths = listing?.children.map((name) => childPath(SIGN_INS_PATH, name)) ?? [];
    const nodes = await readExistingNodes(client, paths);
    const records = nodes.map((data) => data && tryDecode(signInRecord, data));
    const valid = records
      .filter((each) => each !== undefined)
      .filter(({ expiresAtMs }) => expiresAtMs > client.clock.wallMs())
      .sort((left, right) => left.expiresAtMs - right.expiresAtMs);
    const kept = new Set<SignInRecord | undefined>(valid);
    for (const each of select(valid)) kept.delete(each);
    const excess = paths.filter((_, index) => !kept.has(records[index]));
    await Promise.all(excess.map((path) => ignoreError("NONODE", client.delete(path))));
  }

  #pathOf(kind: Kind, token: string): string {
    return childPath(SIGN_INS_PATH, this.#hmac(`${kind} ${token}`));
  }

  #hmac(text: string): string {
    return createHmac("sha256", this.#secret).update(`sign-in ${text}`).digest("base64url");
  }
}

function allButLast<T>(items: readonly T[], count: number): T[] {
  return items.slice(0, Math.max(0, items.length - count));
}

/** The digest changes when the user, or the key or identity that signed in, is replaced. */
function digestCredential(token: string, signIn: SignIn): string {
  const text = JSON.stringify([signIn.user.createdMs, credentialOf(signIn)]);
  return createHmac("sha256", token).update(text).digest("base64url");
}

/**
 * Returns a value that identifies the key or the OIDC identity of the sign-in, or undefined if the
 * user no longer has it. A link depends on neither. For an S3 key this is the secret: never log it.
 */
function credentialOf({ user, method, source }: SignIn): string | undefined {
  const isSource = ({ accessKey }: { accessKey: string }) => accessKey === source;
  switch (method) {
    case "link":
      return "";
    case "oidc":
      return user.oidc && formatIdentity(user.oidc);
    case "apiKey":
      return user.apiKeys.find(isSource)?.secretHash;
    case "s3Key":
      return user.keys.find(isSource)?.secretKey.reveal();
  }
}
