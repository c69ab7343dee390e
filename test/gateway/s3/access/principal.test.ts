import { expect, test } from "vitest";
import {
  isAmong,
  isPublicPrincipal,
  parsePrincipals,
} from "../../../../gateway/s3/access/principal.ts";
import { ALICE, ANONYMOUS, BOB, CAROL } from "./fixture.ts";

const ALL = { alice: ALICE, bob: BOB, carol: CAROL, anonymous: ANONYMOUS };

test.each([
  ["*", ["alice", "bob", "carol", "anonymous"]],
  [{ AWS: "*" }, ["alice", "bob", "carol", "anonymous"]],
  [{ AWS: "arn:aws:iam:::user/alice-id" }, ["alice"]],
  [{ AWS: "arn:aws:iam::acme:user/carol" }, ["carol"]],
  [{ AWS: "arn:aws:iam::acme:user/division/carol" }, ["carol"]],
  [{ AWS: "arn:aws:iam:::user/carol" }, []],
  [{ AWS: ["arn:aws:iam::acme:root", "bob-id"] }, ["bob", "carol"]],
  [{ AWS: "arn:aws:iam:::root" }, ["alice", "bob"]],
  [{ CanonicalUser: "acme$carol" }, ["carol"]],
  [{ Service: "logging.s3.amazonaws.com" }, []],
])("%j is %j", (principal, expected) => {
  const principals = parsePrincipals(principal, "Principal");
  const named = Object.entries(ALL).filter(([, requester]) => isAmong(principals, requester));
  expect(named.map(([name]) => name)).toEqual(expected);
});

test.each([
  [{ AWS: "arn:aws:iam::acme:user/*" }, "use a condition on aws:PrincipalArn"],
  [{ AWS: "arn:aws:s3:::photos" }, "is no principal"],
  [{ Person: "alice" }, "no kind of principal"],
  [{}, "names nobody"],
  ["alice", "must be a JSON object"],
])("%j is refused", (principal, reason) => {
  expect(() => parsePrincipals(principal, "Principal")).toThrow(reason);
});

test("all users without a tenant are as public as everybody", () => {
  const isPublic = (aws: string) => isPublicPrincipal(parsePrincipals({ AWS: aws }, "Principal"));
  expect([isPublic("*"), isPublic("arn:aws:iam:::root"), isPublic("acme")]).toEqual([
    true,
    true,
    false,
  ]);
});
