/** One-way CHAP (RFC 1994, and RFC 7143, section 12.1.3). */
import { createHash, timingSafeEqual } from "node:crypto";
import { toHex } from "../../cluster/base/bytes.ts";
import type { RandomSource } from "../../cluster/runtime/machine.ts";
import type { TextKey } from "./protocol.ts";

/** In order of preference. */
const ALGORITHMS = [
  { id: "7", hash: "sha256", size: 32 },
  { id: "6", hash: "sha1", size: 20 },
  { id: "5", hash: "md5", size: 16 },
];

export interface Challenge {
  readonly keys: readonly TextKey[];
  /** Does the same work whether or not there is a secret. */
  verify(response: string, secret: string | undefined): boolean;
}

/** Returns undefined if the offer has no supported algorithm. */
export function createChallenge(offer: string, random: RandomSource): Challenge | undefined {
  const algorithm = ALGORITHMS.find(({ id }) => offer.split(",").includes(id));
  if (algorithm === undefined) return undefined;
  const { id, hash, size } = algorithm;
  const identifier = random.randomBytes(1).readUInt8();
  const challenge = random.randomBytes(size);
  return {
    keys: [
      ["CHAP_A", id],
      ["CHAP_I", identifier],
      ["CHAP_C", `0x${toHex(challenge)}`],
    ],
    verify: (response, secret) => {
      const expected = createHash(hash)
        .update(Buffer.of(identifier))
        .update(secret ?? "")
        .update(challenge)
        .digest();
      const actual = decodeBinary(response, size);
      return actual?.length === size && timingSafeEqual(actual, expected) && secret !== undefined;
    },
  };
}

function decodeBinary(text: string, size: number): Buffer | undefined {
  const prefix = text.slice(0, 2).toLowerCase();
  if (prefix === "0b") return Buffer.from(text.slice(2), "base64");
  return prefix === "0x" ? Buffer.from(text.slice(2).padStart(2 * size, "0"), "hex") : undefined;
}
