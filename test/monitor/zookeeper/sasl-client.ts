/** The client side of DIGEST-MD5, written from RFC 2831 without using the server's code. */
import { createHash } from "node:crypto";

export interface SaslLogin {
  readonly user: string;
  readonly password: string;
  /** Directives to add, replace or (if undefined) omit. The hash covers the changed values. */
  readonly directives?: Readonly<Record<string, string | undefined>>;
}

/** Returns the response to a challenge, and the final token that the server must send. */
export function respondToChallenge(challenge: Uint8Array, login: SaslLogin) {
  const directives = {
    charset: "utf-8",
    username: login.user,
    realm: "zk-sasl-md5",
    nonce: /nonce="([^"]*)"/.exec(Buffer.from(challenge).toString())?.[1],
    nc: "00000001",
    cnonce: "OA6MHXh6VqTrRk",
    "digest-uri": "zookeeper/zk-sasl-md5",
    qop: "auth",
    authzid: undefined,
    ...login.directives,
  };
  const { realm, nonce, nc = "00000001", cnonce, qop = "auth", authzid } = directives;
  const secret = md5(encodeCredential(login.user), `:${realm}:`, encodeCredential(login.password));
  const a1 = md5(secret, `:${nonce}:${cnonce}`, authzid === undefined ? "" : `:${authzid}`);
  const sign = (method: string): string => {
    const a2 = md5(`${method}:${directives["digest-uri"]}`).toString("hex");
    return md5(`${a1.toString("hex")}:${nonce}:${nc}:${cnonce}:${qop}:${a2}`).toString("hex");
  };
  const text = Object.entries({ response: sign("AUTHENTICATE"), ...directives })
    .flatMap(([name, value]) => (value === undefined ? [] : `${name}=${JSON.stringify(value)}`))
    .join(",");
  return { token: Buffer.from(text), finalToken: `rspauth=${sign("")}` };
}

function encodeCredential(text: string): Buffer {
  const latin1 = Buffer.from(text, "latin1");
  return latin1.toString("latin1") === text ? latin1 : Buffer.from(text);
}

function md5(...parts: readonly (string | Buffer)[]): Buffer {
  return parts.reduce((hash, part) => hash.update(part), createHash("md5")).digest();
}
