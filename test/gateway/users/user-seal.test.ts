import fc from "fast-check";
import { expect, test } from "vitest";
import { Secret } from "../../../cluster/config/config-value.ts";
import { CodecError } from "../../../cluster/wire/codec-error.ts";
import { newUser } from "../../../gateway/users/user.ts";
import { NONCE_SIZE, UserSeal } from "../../../gateway/users/user-seal.ts";

const seal = new UserSeal(new Uint8Array(32).fill(1));
const keys = [{ accessKey: "AKAKAK", secretKey: new Secret("secretsecret"), createdMs: 1 }];
const user = newUser({ name: "alice", createdMs: 1, email: "alice@example.com", keys });
const path = "/kelp/user/alice";
const sealed = seal.seal(user, { path, nonce: new Uint8Array(NONCE_SIZE).fill(2) });

test("round-trips a user and reveals no plaintext", () => {
  expect(seal.open(path, sealed)).toEqual(user);
  const text = Buffer.from(sealed).toString("latin1");
  for (const part of ["alice", "AKAKAK", "secretsecret"]) expect(text).not.toContain(part);
});

test("rejects a wrong path, a wrong key and corrupt or truncated data", () => {
  const opened =
    (at: string, data: Uint8Array, by = seal) =>
    () =>
      by.open(at, data);
  expect(opened("/kelp/user/bob", sealed)).toThrow(CodecError);
  expect(opened(path, sealed, new UserSeal(new Uint8Array(32).fill(3)))).toThrow(CodecError);
  expect(opened(path, new Uint8Array(0))).toThrow(CodecError);
  fc.assert(
    fc.property(fc.nat({ max: sealed.length - 1 }), fc.integer({ min: 1, max: 255 }), (at, by) => {
      const damaged = Uint8Array.from(sealed);
      damaged[at] = (damaged[at] ?? 0) ^ by;
      expect(opened(path, damaged)).toThrow(CodecError);
      expect(opened(path, sealed.subarray(0, at))).toThrow(CodecError);
    }),
  );
});

test("the znode names of uniqueness claims are deterministic and depend on the kind and the key", () => {
  const claim = { kind: "email", text: "alice@example.com" } as const;
  expect(seal.claimName(claim)).toMatch(/^[0-9a-f]{32}$/);
  expect(seal.claimName(claim)).toBe(seal.claimName({ ...claim }));
  expect(seal.claimName(claim)).not.toBe(seal.claimName({ ...claim, kind: "name" }));
  const other = new UserSeal(new Uint8Array(32).fill(3));
  expect(other.claimName(claim)).not.toBe(seal.claimName(claim));
});
