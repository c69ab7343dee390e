import { randomBytes } from "node:crypto";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { NONCE_SIZE } from "../../../cluster/auth/gcm.ts";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import { Secret } from "../../../cluster/config/config-value.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import { CodecError } from "../../../cluster/wire/codec-error.ts";
import {
  claimsOf,
  claimsWithout,
  createKeyPair,
  describeClaim,
  MAX_KEYS_PER_USER,
  type NewUser,
  newUser,
  type User,
  userRecord,
  userRecordV2,
  validateUser,
} from "../../../gateway/users/user.ts";
import { UserSeal } from "../../../gateway/users/user-seal.ts";

const makeUser = (fields: Partial<NewUser> = {}): User =>
  newUser({ name: "alice", createdMs: 5, ...fields });
const key = (accessKey: string, secretKey = "secretsecret"): User["keys"][number] => ({
  accessKey,
  secretKey: new Secret(secretKey),
  createdMs: 5,
});

test("round-trips a user through the codec, including its secrets", () => {
  const user = makeUser({ keys: [key("AK")], quota: { bytesMax: 7 }, email: "a@b" });
  const read = decode(userRecord, encode(userRecord, user));
  expect(read).toEqual(user);
  expect(read.keys[0]?.secretKey.reveal()).toBe("secretsecret");
});

test("reads the records of earlier builds, whose admin flag becomes a role", () => {
  const users = [
    makeUser({ keys: [key("AK")], role: "admin" }),
    makeUser({ policy: "{}" }),
    makeUser({ keys: [{ ...key("AK"), policy: "{}" }] }),
  ];
  const records = users.map((user) =>
    encode(userRecordV2, { ...user, isAdmin: user.role === "admin" }),
  );
  expect(records.map(([version]) => version)).toEqual([1, 2, 2]);
  expect(records.map((bytes) => decode(userRecord, bytes))).toEqual(users);
});

test.each([
  // name, id, tenant -> id, tenant
  ["alice", undefined, undefined, "alice", ""],
  ["alice", "0123ab", undefined, "0123ab", ""],
  ["alice", undefined, "corp", "corp$alice", "corp"],
  ["alice", "0123ab", "corp", "corp$0123ab", "corp"],
  ["alice", "corp$0123ab", "corp", "corp$0123ab", "corp"],
  ["alice", "corp$0123ab", undefined, "corp$0123ab", "corp"],
  ["corp$alice", undefined, undefined, "corp$alice", "corp"],
])(
  "name %s, ID %s and tenant %s give the ID %s",
  (name, id, tenant, expectedId, expectedTenant) => {
    const user = makeUser({ name, id, tenant });
    expect(user).toMatchObject({ id: expectedId, tenant: expectedTenant });
    expect(validateUser(user)).toBeUndefined();
  },
);

describe("validateUser", () => {
  test.each([
    [{ name: ".claim" }, "user name must be"],
    [{ name: "a/b" }, "user name must be"],
    [{ name: "" }, "user name must be"],
    [{ id: "x".repeat(129) }, "user ID must be"],
    [{ id: "corp$x", tenant: "other" }, 'tenant "other"'],
    [{ tenant: "a-b" }, "tenant must be"],
    [{ displayName: "two\nlines" }, "display name must be"],
    [{ email: "alice" }, "email address must be"],
    [{ keys: [key("a/b")] }, "access key must be"],
    [{ keys: [key("AK", "short")] }, "secret key must be"],
    [{ keys: [key("AK"), key("AK")] }, "access key AK"],
    [
      { keys: Array.from({ length: MAX_KEYS_PER_USER + 1 }, (_, at) => key(`AK${at}`)) },
      "at most 16 keys",
    ],
  ])("rejects %j", (fields, message) => {
    expect(validateUser(makeUser(fields))).toContain(message);
  });

  test("does not include the secret key in its message", () => {
    expect(validateUser(makeUser({ keys: [key("AK", "a b c d e f")] }))).not.toContain("a b");
  });
});

test("generates valid keys unless they are given", () => {
  const keys = Array.from({ length: 16 }, () => createKeyPair({ createdMs: 1, randomBytes }));
  expect(validateUser(newUser({ name: "a", createdMs: 1, keys }))).toBeUndefined();
  for (const { accessKey, secretKey } of keys) {
    expect(accessKey).toMatch(/^[A-Z2-7]{20}$/);
    expect(secretKey.reveal()).toMatch(/^[a-z2-7]{40}$/);
  }
  const explicit = createKeyPair({ accessKey: "AK", secretKey: "SK", createdMs: 1, randomBytes });
  expect([explicit.accessKey, explicit.secretKey.reveal()]).toEqual(["AK", "SK"]);
});

const keys = [{ accessKey: "AK", secretKey: new Secret("secretsecret"), createdMs: 1 }];
const alice = newUser({ name: "alice", createdMs: 1, id: "0123", email: "Alice@X.org", keys });

test("a user reserves its name, ID, email address and access keys as unique claims", () => {
  expect(claimsOf(alice).map(describeClaim)).toEqual([
    "name alice",
    "name 0123",
    "email address alice@x.org",
    "access key AK",
  ]);
  expect(claimsOf(newUser({ name: "bob", createdMs: 1 }))).toHaveLength(1);
});

test("claimsWithout returns the claims that a change adds or releases", () => {
  const changed = { ...alice, email: "ALICE@x.org", keys: [] };
  expect(claimsWithout(alice, changed)).toEqual([{ kind: "accessKey", text: "AK" }]);
  expect(claimsWithout(changed, alice)).toEqual([]);
  expect(claimsWithout(alice, undefined)).toHaveLength(4);
});

const seal = new UserSeal(new Keyring(new Uint8Array(32).fill(1)));
const user = newUser({
  name: "alice",
  createdMs: 1,
  email: "alice@example.com",
  keys: [key("AKAKAK")],
});
const path = "/kelp/user/alice";
const sealed = seal.seal(user, { path, nonce: new Uint8Array(NONCE_SIZE).fill(2) });

test("sealing round-trips a user and reveals no plaintext", () => {
  expect(seal.open(path, sealed)).toEqual(user);
  const text = Buffer.from(sealed).toString("latin1");
  for (const part of ["alice", "AKAKAK", "secretsecret"]) expect(text).not.toContain(part);
});

test("opening a sealed user rejects a wrong path, a wrong key and corrupt or truncated data", async () => {
  const open =
    (at: string, data: Uint8Array, userSeal = seal) =>
    () =>
      userSeal.open(at, data);
  expect(open("/kelp/user/bob", sealed)).toThrow(CodecError);
  expect(open(path, sealed, new UserSeal(new Keyring(new Uint8Array(32).fill(3))))).toThrow(
    CodecError,
  );
  expect(open(path, new Uint8Array(0))).toThrow(CodecError);
  await fc.assert(
    fc.property(
      fc.nat({ max: sealed.length - 1 }),
      fc.integer({ min: 1, max: 255 }),
      (at, mask) => {
        const damaged = Uint8Array.from(sealed);
        damaged[at] = (damaged[at] ?? 0) ^ mask;
        expect(open(path, damaged)).toThrow(CodecError);
        expect(open(path, sealed.subarray(0, at))).toThrow(CodecError);
      },
    ),
  );
});

test("claim znode names are deterministic and depend on the claim's kind and the cluster key", () => {
  const claim = { kind: "email", text: "alice@example.com" } as const;
  expect(seal.claimName(claim)).toMatch(/^[0-9a-f]{32}$/);
  expect(seal.claimName(claim)).toBe(seal.claimName({ ...claim }));
  expect(seal.claimName(claim)).not.toBe(seal.claimName({ ...claim, kind: "name" }));
  const other = new UserSeal(new Keyring(new Uint8Array(32).fill(3)));
  expect(other.claimName(claim)).not.toBe(seal.claimName(claim));
});
