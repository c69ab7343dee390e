import { createHash } from "node:crypto";
import type { S3Caller } from "./s3-caller.ts";

export const SSE = "x-amz-server-side-encryption";

/** The SSE-C headers for a key that is derived from `seed`. */
export function customerKeyHeaders(seed: string, prefix = SSE): Record<string, string> {
  const key = createHash("sha256").update(seed).digest();
  return {
    [`${prefix}-customer-algorithm`]: "AES256",
    [`${prefix}-customer-key`]: key.toString("base64"),
    [`${prefix}-customer-key-md5`]: createHash("md5").update(key).digest("base64"),
  };
}

/** Sets an encryption rule on `/bucket` that has only `BlockedEncryptionTypes`. */
export function blockEncryption(caller: S3Caller, ...types: readonly string[]) {
  const elements = types.map((type) => `<EncryptionType>${type}</EncryptionType>`).join("");
  const rule = `<Rule><BlockedEncryptionTypes>${elements}</BlockedEncryptionTypes></Rule>`;
  const root = "ServerSideEncryptionConfiguration";
  return caller.put("/bucket?encryption", `<${root}>${rule}</${root}>`);
}
