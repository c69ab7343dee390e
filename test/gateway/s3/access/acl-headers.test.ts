import { expect, test } from "vitest";
import { GROUP_URIS } from "../../../../gateway/s3/access/acl.ts";
import { aclFromHeaders } from "../../../../gateway/s3/access/acl-headers.ts";
import { accounts, codeOf } from "./fixture.ts";

const OWNERS = { owner: "alice-id", bucketOwner: "alice-id" };

function read(headers: Readonly<Record<string, string>>) {
  return aclFromHeaders(headers, OWNERS, accounts);
}

test("grants of headers are all there are, groups first", () => {
  const acl = read({
    "x-amz-grant-full-control": "id=bob-id",
    "x-amz-grant-read": `emailAddress="CAROL@example.com" , uri="${GROUP_URIS.AllUsers}",id="bob-id"`,
  });
  expect(acl?.grants).toEqual([
    { grantee: { type: "group", group: "AllUsers" }, permission: "READ" },
    { grantee: { type: "user", id: "acme$carol" }, permission: "READ" },
    { grantee: { type: "user", id: "bob-id" }, permission: "READ" },
    { grantee: { type: "user", id: "bob-id" }, permission: "FULL_CONTROL" },
  ]);
});

test("no header is no ACL", () => {
  expect(read({ "x-amz-meta-acl": "private" })).toBeUndefined();
});

test.each([
  ["InvalidArgument", { "x-amz-acl": "public-ready" }],
  ["InvalidArgument", { "x-amz-grant-read": "id=mallory" }],
  ["InvalidArgument", { "x-amz-grant-read": 'uri="http://example.com/"' }],
  ["InvalidArgument", { "x-amz-grant-read": "" }],
  ["InvalidArgument", { "x-amz-grant-read": "bob-id" }],
  ["InvalidArgument", { "x-amz-grant-read": "id=bob-id id=bob-id" }],
  ["InvalidArgument", { "x-amz-grant-read": Array(101).fill("id=bob-id").join() }],
  ["UnresolvableGrantByEmailAddress", { "x-amz-grant-read": "emailAddress=x@example.com" }],
  ["InvalidRequest", { "x-amz-grant-read": "id=bob-id", "x-amz-acl": "private" }],
] as const)("%s: %j", (code, headers) => {
  expect(codeOf(() => read(headers))).toBe(code);
});
