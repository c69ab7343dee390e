import * as fc from "fast-check";
import { expect, test } from "vitest";
import { writeXml } from "../../../../client/s3/protocol/xml-writer.ts";
import { decode, encode } from "../../../../cluster/wire/codec.ts";
import {
  type Acl,
  aclRecord,
  aclXml,
  cannedAcl,
  createAcl,
  createCheckedAcl,
  emailGrantee,
  GROUP_URIS,
  type Grant,
  type Group,
  grantTo,
  groupGrantee,
  isGranted,
  isPublicAcl,
  MAX_GRANTS,
  PERMISSIONS,
  privateAcl,
  readAcl,
  userGrantee,
} from "../../../../gateway/s3/access/acl.ts";
import { accounts, codeOf } from "./fixture.ts";

function canned(name: string, owner = "bob"): Acl {
  return cannedAcl(name, { owner, bucketOwner: "alice" }) ?? privateAcl("unknown");
}

const grantPairs = ({ grants }: Acl) =>
  grants.map(({ grantee, permission }) => [
    grantee.type === "group" ? grantee.group : grantee.id,
    permission,
  ]);

const OWNER_GRANT = ["bob", "FULL_CONTROL"];

test.each([
  ["private", [OWNER_GRANT]],
  ["public-read", [["AllUsers", "READ"], OWNER_GRANT]],
  ["public-read-write", [["AllUsers", "READ"], ["AllUsers", "WRITE"], OWNER_GRANT]],
  ["authenticated-read", [["AuthenticatedUsers", "READ"], OWNER_GRANT]],
  ["bucket-owner-read", [OWNER_GRANT, ["alice", "READ"]]],
  ["bucket-owner-full-control", [OWNER_GRANT, ["alice", "FULL_CONTROL"]]],
  ["log-delivery-write", [["LogDelivery", "WRITE"], ["LogDelivery", "READ_ACP"], OWNER_GRANT]],
])("%s grants %j", (name, grants) => {
  expect(grantPairs(canned(name))).toEqual(grants);
});

test("does not grant twice to an owner who also owns the bucket", () => {
  expect(canned("bucket-owner-read", "alice")).toEqual(privateAcl("alice"));
  expect(cannedAcl("toString", { owner: "bob", bucketOwner: "alice" })).toBeUndefined();
});

test.each([
  ["public-read", "READ", undefined, true],
  ["public-read", "READ", "carol", true],
  ["public-read", "WRITE", "carol", false],
  ["authenticated-read", "READ", undefined, false],
  ["authenticated-read", "READ", "carol", true],
  ["log-delivery-write", "WRITE", "carol", false],
  ["bucket-owner-full-control", "READ_ACP", "alice", true],
  ["bucket-owner-read", "READ_ACP", "alice", false],
] as const)("%s grants %s to %s: %s", (name, permission, requesterId, expected) => {
  expect(isGranted(canned(name), { permission, requesterId, ignoresPublic: false })).toBe(expected);
});

test("can ignore public grants", () => {
  const check = { permission: "READ", requesterId: "carol", ignoresPublic: true } as const;
  expect(isGranted(canned("public-read"), check)).toBe(false);
  expect(isGranted(canned("private", "carol"), check)).toBe(true);
});

test("treats authenticated-read as public", () => {
  const names = ["public-read", "authenticated-read", "log-delivery-write", "private"];
  expect(names.map((name) => isPublicAcl(canned(name)))).toEqual([true, true, false, false]);
});

test("round-trips ACLs through the codec and stores a private one compactly", async () => {
  const ids = fc.constantFrom("alice", "bob");
  const groups = fc.constantFrom(...(Object.keys(GROUP_URIS) as Group[]));
  const grant: fc.Arbitrary<Grant> = fc.record({
    grantee: fc.oneof(
      fc.record({ type: fc.constant("user" as const), id: ids }),
      fc.record({ type: fc.constant("group" as const), group: groups }),
    ),
    permission: fc.constantFrom(...PERMISSIONS),
  });
  await fc.assert(
    fc.property(ids, fc.array(grant, { maxLength: 3 }), (owner, grants) => {
      const acl = createAcl(owner, grants);
      expect(decode(aclRecord, encode(aclRecord, acl))).toEqual(acl);
    }),
  );
  expect(encode(aclRecord, privateAcl("alice")).byteLength).toBe(4 + 5 + 1);
  // An ACL without grants must not be confused with a private ACL.
  const empty = createAcl("alice", []);
  expect(decode(aclRecord, encode(aclRecord, empty))).toEqual(empty);
  expect(grantTo("alice", "READ").permission).toBe("READ");
});

test("resolves grantees to a user ID or a group", () => {
  expect(userGrantee("bob-id", accounts)).toEqual({ type: "user", id: "bob-id" });
  expect(emailGrantee("BOB@example.com", accounts)).toEqual({ type: "user", id: "bob-id" });
  expect(groupGrantee(GROUP_URIS.LogDelivery)).toEqual({ type: "group", group: "LogDelivery" });
});

test("limits the number of grants", () => {
  const grants = new Array(MAX_GRANTS).fill(grantTo("bob-id", "READ"));
  expect(createCheckedAcl("bob-id", grants).grants).toHaveLength(MAX_GRANTS);
  expect(() => createCheckedAcl("bob-id", [...grants, ...grants])).toThrow("at most");
});

const XSI = 'xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"';

test("writes an ACL as S3 does and parses it back", () => {
  const acl = cannedAcl("public-read", { owner: "bob-id", bucketOwner: "bob-id" });
  const text = writeXml(aclXml(acl ?? privateAcl(""), accounts));
  expect(text.split("\n").at(-1)).toBe(
    [
      '<AccessControlPolicy xmlns="http://s3.amazonaws.com/doc/2006-03-01/">',
      "<Owner><ID>bob-id</ID><DisplayName>BOB</DisplayName></Owner><AccessControlList>",
      `<Grant><Grantee ${XSI} xsi:type="Group">`,
      "<URI>http://acs.amazonaws.com/groups/global/AllUsers</URI>",
      "</Grantee><Permission>READ</Permission></Grant>",
      `<Grant><Grantee ${XSI} xsi:type="CanonicalUser">`,
      "<ID>bob-id</ID><DisplayName>BOB</DisplayName>",
      "</Grantee><Permission>FULL_CONTROL</Permission></Grant>",
      "</AccessControlList></AccessControlPolicy>",
    ].join(""),
  );
  expect(readAcl(text, "bob-id", accounts)).toEqual(acl);
});

function documentOf(list: string, owner = "<Owner><ID>bob-id</ID></Owner>"): string {
  return `<AccessControlPolicy>${owner}<AccessControlList>${list}</AccessControlList></AccessControlPolicy>`;
}

function grantXml(type: string, who: string, permission = "READ"): string {
  const grantee = `<Grantee ${XSI} xsi:type="${type}">${who}</Grantee>`;
  return `<Grant>${grantee}<Permission>${permission}</Permission></Grant>`;
}

test("resolves email grantees to IDs and accepts an empty grant list", () => {
  const email = "<EmailAddress>CAROL@example.com</EmailAddress>";
  const acl = readAcl(documentOf(grantXml("AmazonCustomerByEmail", email), ""), "bob-id", accounts);
  expect(acl).toEqual(createAcl("bob-id", [grantTo("acme$carol", "READ")]));
  expect(readAcl(documentOf(""), "bob-id", accounts).grants).toEqual([]);
});

test.each([
  ["AccessDenied", documentOf("", "<Owner><ID>alice-id</ID></Owner>")],
  ["InvalidArgument", documentOf(grantXml("CanonicalUser", "<ID>_foo</ID>"))],
  ["MalformedACLError", documentOf(grantXml("CanonicalUser", "<ID>bob-id</ID>", "read"))],
  ["MalformedACLError", documentOf(grantXml("Robot", "<ID>bob-id</ID>"))],
  ["MalformedACLError", documentOf(grantXml("CanonicalUser", ""))],
  ["MalformedACLError", "<AccessControlPolicy/>"],
  ["MalformedACLError", "<AccessControlPolicy>"],
])("rejects an ACL with %s: %s", (code, text) => {
  expect(codeOf(() => readAcl(text, "bob-id", accounts))).toBe(code);
});
