import { describe, expect, test } from "vitest";
import { Secret } from "../../../cluster/config/config-value.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import {
  KEYS_MAX,
  type NewUser,
  newUser,
  type User,
  userProblem,
  userRecord,
} from "../../../gateway/users/user.ts";

const made = (given: Partial<NewUser> = {}): User =>
  newUser({ name: "alice", createdMs: 5, ...given });
const key = (accessKey: string, secretKey = "secretsecret"): User["keys"][number] => ({
  accessKey,
  secretKey: new Secret(secretKey),
  createdMs: 5,
});

test("a user survives being written and read, secrets included", () => {
  const user = made({ keys: [key("AK")], quota: { bytesMax: 7 }, email: "a@b" });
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
])("%s with id %s of tenant %s has the id %s", (name, id, tenant, expectedId, expectedTenant) => {
  const user = made({
    name,
    ...(id === undefined ? {} : { id }),
    ...(tenant === undefined ? {} : { tenant }),
  });
  expect([user.id, user.tenant, userProblem(user)]).toEqual([
    expectedId,
    expectedTenant,
    undefined,
  ]);
});

describe("a user is refused", () => {
  test.each([
    [{ name: ".claim" }, "a user's name must be"],
    [{ name: "a/b" }, "a user's name must be"],
    [{ name: "" }, "a user's name must be"],
    [{ id: "x".repeat(129) }, "a user's id must be"],
    [{ id: "corp$x", tenant: "other" }, 'the id corp$x is not of the tenant "other"'],
    [{ tenant: "a-b" }, "a tenant must be"],
    [{ displayName: "two\nlines" }, "a display name must be"],
    [{ email: "alice" }, "the e-mail address must be"],
    [{ keys: [key("a/b")] }, "an access key must be"],
    [{ keys: [key("AK", "short")] }, "a secret key must be"],
    [{ keys: [key("AK"), key("AK")] }, "the user has the access key AK already"],
    [{ keys: Array.from({ length: KEYS_MAX + 1 }, (_, at) => key(`AK${at}`)) }, "at most 16 keys"],
  ])("%j", (given, message) => {
    expect(userProblem(made(given))).toContain(message);
  });

  test("without its secret being told", () => {
    expect(userProblem(made({ keys: [key("AK", "a b c d e f")] }))).not.toContain("a b");
  });
});
