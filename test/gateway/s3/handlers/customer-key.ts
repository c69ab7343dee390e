import { createHash } from "node:crypto";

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
