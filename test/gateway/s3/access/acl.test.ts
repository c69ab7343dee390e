import fc from "fast-check";
import { expect, test } from "vitest";
import { decode, encode } from "../../../../cluster/wire/codec.ts";
import {
  type Acl,
  aclOf,
  aclRecord,
  cannedAcl,
  GROUP_URIS,
  type Grant,
  type Group,
  grantTo,
  isGranted,
  isPublicAcl,
  PERMISSIONS,
  privateAcl,
} from "../../../../gateway/s3/access/acl.ts";

function canned(name: string, owner = "bob"): Acl {
  return cannedAcl(name, { owner, bucketOwner: "alice" }) ?? privateAcl("nobody");
}

const shown = ({ grants }: Acl) =>
  grants.map(({ grantee, permission }) => [
    grantee.type === "group" ? grantee.group : grantee.id,
    permission,
  ]);

const OWNERS = ["bob", "FULL_CONTROL"];

test.each([
  ["private", [OWNERS]],
  ["public-read", [["AllUsers", "READ"], OWNERS]],
  ["public-read-write", [["AllUsers", "READ"], ["AllUsers", "WRITE"], OWNERS]],
  ["authenticated-read", [["AuthenticatedUsers", "READ"], OWNERS]],
  ["bucket-owner-read", [OWNERS, ["alice", "READ"]]],
  ["bucket-owner-full-control", [OWNERS, ["alice", "FULL_CONTROL"]]],
  ["log-delivery-write", [["LogDelivery", "WRITE"], ["LogDelivery", "READ_ACP"], OWNERS]],
])("%s grants %j", (name, grants) => {
  expect(shown(canned(name))).toEqual(grants);
});

test("the owner of the bucket needs no second grant", () => {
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
] as const)("%s lets %s by %s: %s", (name, permission, requesterId, expected) => {
  expect(isGranted(canned(name), { permission, requesterId, ignoresPublic: false })).toBe(expected);
});

test("grants to everybody can be ignored", () => {
  const check = { permission: "READ", requesterId: "carol", ignoresPublic: true } as const;
  expect(isGranted(canned("public-read"), check)).toBe(false);
  expect(isGranted(canned("private", "carol"), check)).toBe(true);
});

test("everybody with a key is as public as everybody", () => {
  const names = ["public-read", "authenticated-read", "log-delivery-write", "private"];
  expect(names.map((name) => isPublicAcl(canned(name)))).toEqual([true, true, false, false]);
});

test("an ACL is stored whole, and a private one in little", () => {
  const ids = fc.constantFrom("alice", "bob");
  const groups = fc.constantFrom(...(Object.keys(GROUP_URIS) as Group[]));
  const grant: fc.Arbitrary<Grant> = fc.record({
    grantee: fc.oneof(
      fc.record({ type: fc.constant("user" as const), id: ids }),
      fc.record({ type: fc.constant("group" as const), group: groups }),
    ),
    permission: fc.constantFrom(...PERMISSIONS),
  });
  fc.assert(
    fc.property(ids, fc.array(grant, { maxLength: 3 }), (owner, grants) => {
      const acl = aclOf(owner, grants);
      expect(decode(aclRecord, encode(aclRecord, acl))).toEqual(acl);
    }),
  );
  expect(encode(aclRecord, privateAcl("alice")).byteLength).toBe(4 + 5 + 1);
  // Who may no longer do anything is not the owner of a private one.
  const empty = aclOf("alice", []);
  expect(decode(aclRecord, encode(aclRecord, empty))).toEqual(empty);
  expect(grantTo("alice", "READ").permission).toBe("READ");
});
