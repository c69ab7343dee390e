import { expect, test } from "vitest";
import { GRANTS_MAX, GROUP_URIS, grantTo } from "../../../../gateway/s3/access/acl.ts";
import {
  emailGrantee,
  grantedAcl,
  groupGrantee,
  userGrantee,
} from "../../../../gateway/s3/access/grantee.ts";
import { accounts } from "./fixture.ts";

test("whom a grant is for is kept by id or as a group", () => {
  expect(userGrantee("bob-id", accounts)).toEqual({ type: "user", id: "bob-id" });
  expect(emailGrantee("BOB@example.com", accounts)).toEqual({ type: "user", id: "bob-id" });
  expect(groupGrantee(GROUP_URIS.LogDelivery)).toEqual({ type: "group", group: "LogDelivery" });
});

test("an ACL has no more grants than can be stored", () => {
  const grants = new Array(GRANTS_MAX).fill(grantTo("bob-id", "READ"));
  expect(grantedAcl("bob-id", grants).grants).toHaveLength(GRANTS_MAX);
  expect(() => grantedAcl("bob-id", [...grants, ...grants])).toThrow("at most");
});
