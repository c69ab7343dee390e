import type { Mutant } from "../mutant.ts";

const killer = (file: string, title: string) => ({
  test: `test/gateway/swift/${file}.test.ts`,
  title,
});

export const SWIFT_MUTANTS: readonly Mutant[] = [
  {
    name: "swift/key-policy-ignored",
    invariant: "G13: A TempAuth token has the policies of its access key.",
    file: "gateway/swift/temp-auth.ts",
    find: "identityPolicies: identityPoliciesOf(current)",
    replace: "identityPolicies: identityPoliciesOf(holder)",
    killedBy: killer("access", "a new key policy"),
  },
  {
    name: "swift/no-reauthorization",
    invariant: "G13: A Swift write is authorized again when it commits.",
    file: "gateway/swift/call.ts",
    find: "reauthorize: check",
    replace: "reauthorize: () => {}",
    killedBy: killer("access", "by holding a PUT open"),
  },
  {
    name: "swift/scoped-key-has-full-control",
    invariant: "G13: Credentials with a policy can neither read nor set TempURL keys and ACLs.",
    file: "gateway/swift/call.ts",
    find: " && !identityPolicies.length",
    replace: " && identityPolicies.length >= 0",
    killedBy: killer("access", "the policy of an access key"),
  },
  {
    name: "swift/referrer-acl-not-public",
    invariant: "G13: The public access block overrides a referrer ACL.",
    file: "gateway/swift/container-acl.ts",
    find: "/^\\.r:[^-]/.test(entry)",
    replace: 'entry === ".r:*"',
    killedBy: killer("access", "the public access block"),
  },
  {
    name: "swift/acl-shares-foreign-object",
    invariant: "G13: A container ACL covers only the objects of the container's owner.",
    file: "gateway/swift/call.ts",
    find: "objectAcl?.owner === bucket.owner",
    replace: "objectAcl !== undefined",
    killedBy: killer("access", "another user's object"),
  },
  {
    name: "swift/expiry-without-delete",
    invariant: "G13: Setting an expiry time needs the permission to delete.",
    file: "gateway/swift/objects.ts",
    find: 'call.authorize(current, "s3:DeleteObject", { key, writeTo });',
    replace: "",
    killedBy: killer("access", "by setting an expiry time"),
  },
  {
    name: "swift/container-key-leaves-container",
    invariant: "G13: A container's TempURL key gives no access to other containers.",
    file: "gateway/swift/temp-url.ts",
    find: "if (isCovered) return",
    replace: "if (isCovered || bucket?.id !== signed.id) return",
    killedBy: killer("temp-url", "reaches no other object"),
  },
  {
    name: "swift/reseller-reaches-users",
    invariant: "G13: A Keystone token never owns the account of a Kelp user.",
    file: "gateway/swift/keystone.ts",
    find: "isResellerAdmin && isProjectOwner(owner)",
    replace: "isResellerAdmin",
    killedBy: killer("keystone", "cannot take over"),
  },
];
