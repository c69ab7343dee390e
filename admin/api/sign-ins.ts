/**
 * Dashboard sessions and one-time sign-in links. They are znodes, so they are valid on every
 * monitor and survive restarts.
 *
 *   token   <expiry>.<access key, base64url>.<random>
 *   znode   /kelp/sign-in/<expiry>.<hash of the access key>.<HMAC of the token and the secret key>
 *
 * A token cannot be derived from its znode. It stops working when its access key is revoked, even
 * if the same access key is created again with another secret.
 */
import { createHmac, randomBytes } from "node:crypto";
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { SIGN_INS_PATH } from "../../cluster/coordination/paths.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { childPath } from "../../cluster/zookeeper/protocol/path.ts";
import { ensurePath } from "../../cluster/zookeeper/recipe/ensure-path.ts";
import { ignoreError, withRetries } from "../../cluster/zookeeper/recipe/retry.ts";
import type { UserKey } from "../../gateway/users/user.ts";

const DAY_MS = 86_400_000;
export const LIFETIME_MS = { session: 7 * DAY_MS, link: DAY_MS } as const;
/** A sign-in beyond these limits ends the session or link that would expire first. */
const MAX_SIGN_INS_PER_KEY = 64;
const MAX_SIGN_INS = 8_192;
const TOKEN = /^(\d{13})\.([\w-]{1,256})\.[\w-]{32}$/;

type Kind = keyof typeof LIFETIME_MS;
type Credentials = Pick<UserKey, "accessKey" | "secretKey">;

/** Returns the access key that a token claims, without verifying the token. */
export function claimedAccessKey(token: string): string {
  return Buffer.from(TOKEN.exec(token)?.[2] ?? "", "base64url").toString();
}

export function formatSignInLink(dashboardUrl: string, token: string): string {
  // Browsers do not send the fragment, so the token stays out of proxy logs.
  return `${dashboardUrl}/#/sign-in/${token}`;
}

export class SignIns {
  readonly #client: ZooKeeperClient;
  readonly #clusterKey: Uint8Array;

  constructor(client: ZooKeeperClient, clusterKey: Uint8Array) {
    this.#client = client;
    this.#clusterKey = clusterKey;
  }

  /** Returns the new token. */
  async create(kind: Kind, credentials: Credentials): Promise<string> {
    const client = this.#client;
    const token = [
      Math.floor(client.clock.wallMs()) + LIFETIME_MS[kind],
      Buffer.from(credentials.accessKey).toString("base64url"),
      randomBytes(24).toString("base64url"),
    ].join(".");
    const path = this.#pathOf(kind, token, credentials);
    await withRetries(client, async () => {
      await ensurePath(client, SIGN_INS_PATH);
      await this.#makeRoom(this.#ownerOf(credentials));
      await ignoreError("NODEEXISTS", client.create(path, EMPTY_BYTES));
    });
    return token;
  }

  async isValid(kind: Kind, token: string, credentials: Credentials): Promise<boolean> {
    if (!this.#isCurrent(token)) return false;
    const client = this.#client;
    const path = this.#pathOf(kind, token, credentials);
    return await withRetries(client, async () => {
      // Another monitor may just have created or deleted the znode.
      await client.sync(SIGN_INS_PATH);
      return (await client.exists(path)) !== undefined;
    });
  }

  /** Ends a session or redeems a link. Of concurrent calls, only one returns true. */
  async consume(kind: Kind, token: string, credentials: Credentials): Promise<boolean> {
    if (!this.#isCurrent(token)) return false;
    const deletion = this.#client.delete(this.#pathOf(kind, token, credentials));
    const isDeleted = deletion.then(() => true);
    return (await ignoreError("NONODE", isDeleted)) ?? false;
  }

  #isCurrent(token: string): boolean {
    return Number(TOKEN.exec(token)?.[1]) > this.#client.clock.wallMs();
  }

  async #makeRoom(owner: string): Promise<void> {
    const client = this.#client;
    const names = (await client.getChildren(SIGN_INS_PATH)).children.toSorted();
    const removed = new Set([
      ...names.filter((name) => Number.parseInt(name, 10) <= client.clock.wallMs()),
      ...names.filter((name) => name.includes(`.${owner}.`)).slice(0, 1 - MAX_SIGN_INS_PER_KEY),
      ...names.slice(0, 1 - MAX_SIGN_INS),
    ]);
    const remove = (name: string) =>
      ignoreError("NONODE", client.delete(childPath(SIGN_INS_PATH, name)));
    await Promise.all([...removed].map(remove));
  }

  #pathOf(kind: Kind, token: string, credentials: Credentials): string {
    const digest = this.#hmac(`${kind} ${token} ${credentials.secretKey.reveal()}`);
    const expiry = Number.parseInt(token, 10);
    return childPath(SIGN_INS_PATH, `${expiry}.${this.#ownerOf(credentials)}.${digest}`);
  }

  #ownerOf({ accessKey }: Credentials): string {
    return this.#hmac(`owner ${accessKey}`).slice(0, 12);
  }

  #hmac(text: string): string {
    return createHmac("sha256", this.#clusterKey).update(`sign-in ${text}`).digest("base64url");
  }
}
