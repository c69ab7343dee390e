import { expect, test } from "vitest";
import { Secret } from "../../../cluster/config/config-value.ts";
import { newUser } from "../../../gateway/users/user.ts";
import { claimsOf, claimsWithout, describeClaim } from "../../../gateway/users/user-claims.ts";

const keys = [{ accessKey: "AK", secretKey: new Secret("secretsecret"), createdMs: 1 }];
const alice = newUser({ name: "alice", createdMs: 1, id: "0123", email: "Alice@X.org", keys });

test("a user claims its name, id, address and keys", () => {
  expect(claimsOf(alice).map(describeClaim)).toEqual([
    "the name alice",
    "the name 0123",
    "the e-mail address alice@x.org",
    "the access key AK",
  ]);
  expect(claimsOf(newUser({ name: "bob", createdMs: 1 }))).toHaveLength(1);
});

test("a change claims what is new, and gives up what is not there any more", () => {
  const changed = { ...alice, email: "ALICE@x.org", keys: [] };
  expect(claimsWithout(alice, changed)).toEqual([{ kind: "accessKey", text: "AK" }]);
  expect(claimsWithout(changed, alice)).toEqual([]);
  expect(claimsWithout(alice, undefined)).toHaveLength(4);
});
