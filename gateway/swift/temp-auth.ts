/**
 * TempAuth: exchanges an access key and its secret for a token.
 *
 *   AUTH_tk<access key in base64url>.<expiry in Unix seconds>.<HMAC in base64url>
 *
 * Tokens are not stored, so every gateway accepts them. The HMAC also covers the user ID and the
 * secret key, so a token stops working when its key is removed or replaced.
 */
import { createHmac } from "node:crypto";
import { type Generations, isSameSecret } from "../../cluster/auth/secrets.ts";
import { identityPoliciesOf } from "../s3/access/identity-policy.ts";
import type { Users } from "../s3/handlers/gateway.ts";
import type { KeyHolder } from "../users/user-directory.ts";
import { accountOfOwner, isProjectOwner, splitPair } from "./names.ts";
import type { Principal } from "./principal.ts";
import { unauthorized } from "./swift-error.ts";

export const TOKEN_PREFIX = "AUTH_tk";
export const TOKEN_LIFETIME_SECONDS = 86_400;

export class TempAuth {
  readonly #keys: Generations<Uint8Array>;
  readonly #users: Users;

  /** All gateways must have the same `secrets`. */
  constructor(secrets: Generations<Uint8Array>, users: Users) {
    this.#keys = secrets;
    this.#users = users;
  }

  /** `login` is an access key, or `user:accessKey` for clients that require two parts. */
  findLogin(login: string): KeyHolder | undefined {
    const [name, accessKey] = splitPair(login) ?? [undefined, login];
    const holder = this.#users.byAccessKey(accessKey);
    return [undefined, holder?.user.name, holder?.user.id].includes(name) ? holder : undefined;
  }

  issueToken(login: string, secret: string, nowMs: number): { token: string; account: string } {
    const holder = this.findLogin(login);
    if (holder !== undefined) {
      const expires = String(Math.floor(nowMs / 1_000) + TOKEN_LIFETIME_SECONDS);
      const mac = this.#sign(this.#keys[0], holder, expires);
      // Comparing HMACs takes the same time for a secret of any length.
      if (isSameSecret(mac, this.#sign(this.#keys[0], holder, expires, secret))) {
        const accessKey = Buffer.from(holder.accessKey).toString("base64url");
        const token = `${TOKEN_PREFIX}${accessKey}.${expires}.${mac}`;
        return { token, account: accountOfOwner(holder.user.id) };
      }
    }
    throw unauthorized("X-Auth-User must be an access key, and X-Auth-Key its secret key.");
  }

  verifyToken(token: string, nowMs: number): Principal {
    const [encodedKey = "", expires = "", mac = "", extra] = token
      .slice(TOKEN_PREFIX.length)
      .split(".", 4);
    const accessKey = Buffer.from(encodedKey, "base64url").toString();
    const holder = this.#users.byAccessKey(accessKey);
    const isCurrent = extra === undefined && nowMs < Number(expires) * 1_000;
    if (
      holder === undefined ||
      !isCurrent ||
      !this.#keys.some((key) => isSameSecret(mac, this.#sign(key, holder, expires)))
    ) {
      throw unauthorized("The token is invalid or has expired.");
    }
    const { id, name } = holder.user;
    return {
      type: "token",
      name,
      userId: id,
      holder,
      resolve: () => {
        const current = this.#users.byAccessKey(accessKey);
        if (current?.user.id !== id || current.secretKey.reveal() !== holder.secretKey.reveal()) {
          throw unauthorized("The token's access key has been revoked.");
        }
        return { requester: current.user, identityPolicies: identityPoliciesOf(current) };
      },
      // In a project's account, all other entries name Keystone roles, projects and users.
      isNamedBy: (entry, owner) =>
        entry.startsWith("AUTH_")
          ? entry === accountOfOwner(id)
          : [id, `${id}:${accessKey}`, `${name}:${accessKey}`].includes(entry) &&
            !isProjectOwner(owner),
    };
  }

  #sign(
    key: Uint8Array,
    holder: KeyHolder,
    expires: string,
    secret = holder.secretKey.reveal(),
  ): string {
    const text = `${holder.user.id}\n${holder.accessKey}\n${expires}\n${secret}`;
    return createHmac("sha256", key).update(text).digest("base64url");
  }
}
