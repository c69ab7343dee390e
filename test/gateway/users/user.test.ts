import { randomBytes } from "node:crypto";
import { describe, expect, test } from "vitest";
import { Secret } from "../../../cluster/config/config-value.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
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
  validateUser,
} from "../../../gateway/users/user.ts";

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
    const user = makeUser({
      name,
      ...(id === undefined ? {} : { id }),
      ...(tenant === undefined ? {} : { tenant }),
    });
    expect([user.id, user.tenant, validateUser(user)]).toEqual([
      expectedId,
      expectedTenant,
      undefined,
    ]);
  },
);

describe("validateUser", () => {
  test.each([
    [{ name: ".claim" }, "user name must be"],
    [{ name: "a/b" }, "user name must be"],
    [{ name: "" }, "user name must be"],
    [{ id: "x".repeat(129) }, "user ID must be"],
    [{ id: "corp$x", tenant: "other" }, 'user ID corp$x does not belong to tenant "other"'],
    [{ tenant: "a-b" }, "tenant must be"],
    [{ displayName: "two\nlines" }, "display name must be"],
    [{ email: "alice" }, "email address must be"],
    [{ keys: [key("a/b")] }, "access key must be"],
    [{ keys: [key("AK", "short")] }, "secret key must be"],
    [{ keys: [key("AK"), key("AK")] }, "the user already has access key AK"],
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
  const given = createKeyPair({ accessKey: "AK", secretKey: "SK", createdMs: 1, randomBytes });
  expect([given.accessKey, given.secretKey.reveal()]).toEqual(["AK", "SK"]);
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
