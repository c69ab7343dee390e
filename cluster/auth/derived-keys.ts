/** P-256 key pairs that are derived from a secret, and so need no storage (invariant S4). */
import { createECDH, createPrivateKey, createPublicKey, type KeyObject } from "node:crypto";
import { deriveSecret } from "./secrets.ts";

const COORDINATE_SIZE = 32;

export function deriveAuthorityKeys(clusterKey: Uint8Array) {
  return deriveKeyPair(deriveSecret(clusterKey, "certificateAuthority"));
}

export function deriveKeyPair(secret: Uint8Array): { publicKey: KeyObject; privateKey: KeyObject } {
  const privateKey = toPrivateKey(secret);
  return { publicKey: createPublicKey(privateKey), privateKey };
}

/** Uses the secret as the private scalar. One secret in 2^32 is out of range, and throws. */
function toPrivateKey(secret: Uint8Array): KeyObject {
  const curve = createECDH("prime256v1");
  curve.setPrivateKey(secret);
  const point = curve.getPublicKey();
  const key = {
    kty: "EC",
    crv: "P-256",
    d: Buffer.from(secret).toString("base64url"),
    x: point.subarray(1, 1 + COORDINATE_SIZE).toString("base64url"),
    y: point.subarray(1 + COORDINATE_SIZE).toString("base64url"),
  };
  return createPrivateKey({ key, format: "jwk" });
}
