/**
 * Dashboard sessions and one-time sign-in links. They are znodes, so they are valid on every
 * monitor and survive restarts.
 *
 * A znode is named by an HMAC of its token, so reading the tree reveals no token. A token stops
 * working when its access key is revoked, even if that key is created again with another secret.
 */
import { createHmac, randomBytes } from "node:crypto";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { SIGN_INS_PATH } from "../../cluster/coordination/paths.ts";
import { readExistingNodes } from "../../cluster/coordination/read-many.ts";
import { encode, record, str, tryDecode, u53 } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { childPath } from "../../cluster/zookeeper/protocol/path.ts";
import { ensurePath } from "../../cluster/zookeeper/recipe/ensure-path.ts";
import { ignoreError, withRetries } from "../../cluster/zookeeper/recipe/retry.ts";
import type { UserKey } from "../../gateway/users/user.ts";

const DAY_MS = 86_400_000;
export const LIFETIME_MS = { session: 7 * DAY_MS, link: DAY_MS } as const;
/** A sign-in beyond these limits ends the session or link that would expire first. */
export const MAX_SIGN_INS_PER_KEY = 32;
const MAX_SIGN_INS = 4_096;
const TOKEN_SIZE = 24;

const signInRecord = versioned(1, record({ accessKey: str, secretDigest: str, expiresAtMs: u53 }));

type Kind = keyof typeof LIFETIME_MS;
type Credentials = Pick<UserKey, "accessKey" | "secretKey">;

export function formatSignInLink(dashboardUrl: string, token: string): string {
  // Browsers do not send the fragment, so the token stays out of proxy logs.
  return `${dashboardUrl}/#/sign-in/${token}`;
}

export class SignIns {
  readonly #client: ZooKeeperClient;
  readonly #secret: Uint8Array;

  constructor(client: ZooKeeperClient, keyring: Keyring) {
    this.#client = client;
    this.#secret = keyring.secret("signIns");
  }

  /** Returns the new token. */
  async create(kind: Kind, credentials: Credentials): Promise<string> {
    const client = this.#client;
    const { accessKey } = credentials;
    const token = randomBytes(TOKEN_SIZE).toString("base64url");
    const data = encode(signInRecord, {
      accessKey,
      secretDigest: this.#digestSecret(token, credentials),
      expiresAtMs: Math.floor(client.clock.wallMs()) + LIFETIME_MS[kind],
    });
    await withRetries(client, async () => {
      await ensurePath(client, SIGN_INS_PATH);
      await this.#makeRoom(accessKey);
      await ignoreError("NODEEXISTS", client.create(this.#pathOf(kind, token), data));
    });
    return token;
  }

  /** Returns the holder of the token's access key, or undefined if the token is not valid. */
  async verify<Holder extends Credentials>(
    kind: Kind,
    token: string,
    findHolder: (accessKey: string) => Holder | undefined,
  ): Promise<Holder | undefined> {
    const client = this.#client;
    const node = await withRetries(client, async () => {
      // Another monitor may just have created or deleted the znode.
      await client.sync(SIGN_INS_PATH);
      return await ignoreError("NONODE", client.getData(this.#pathOf(kind, token)));
    });
    const found = node && tryDecode(signInRecord, node.data);
    if (found === undefined || found.expiresAtMs <= client.clock.wallMs()) return undefined;
    const holder = findHolder(found.accessKey);
    return holder && this.#digestSecret(token, holder) === found.secretDigest ? holder : undefined;
  }

  /** Ends a session or consumes a link. If calls race, only one returns true. */
  async remove(kind: Kind, token: string): Promise<boolean> {
    const isDeleted = this.#client.delete(this.#pathOf(kind, token)).then(() => true);
    return (await ignoreError("NONODE", isDeleted)) ?? false;
  }

  async #makeRoom(accessKey: string): Promise<void> {
    const client = this.#client;
    const { children } = await client.getChildren(SIGN_INS_PATH);
    const paths = children.map((name) => childPath(SIGN_INS_PATH, name));
    const nodes = await readExistingNodes(client, paths);
    const all = paths
      .flatMap((path, index) => {
        const found = nodes[index] && tryDecode(signInRecord, nodes[index]);
        return found === undefined ? [] : [{ path, ...found }];
      })
      .sort((left, right) => left.expiresAtMs - right.expiresAtMs);
    const excess = new Set([
      ...all.filter(({ expiresAtMs }) => expiresAtMs <= client.clock.wallMs()),
      ...all.filter((each) => each.accessKey === accessKey).slice(0, 1 - MAX_SIGN_INS_PER_KEY),
      ...all.slice(0, 1 - MAX_SIGN_INS),
    ]);
    await Promise.all([...excess].map(({ path }) => ignoreError("NONODE", client.delete(path))));
  }

  #pathOf(kind: Kind, token: string): string {
    return childPath(SIGN_INS_PATH, this.#hmac(`${kind} ${token}`));
  }

  #digestSecret(token: string, { secretKey }: Credentials): string {
    return this.#hmac(`secret ${token} ${secretKey.reveal()}`);
  }

  #hmac(text: string): string {
    return createHmac("sha256", this.#secret).update(`sign-in ${text}`).digest("base64url");
  }
}
