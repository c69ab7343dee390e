import { expect, test } from "vitest";
import { readPublicAccess, withPublicAccess } from "../../../admin/view/public-access.ts";

const LEVELS = ["private", "read", "read-write"] as const;

test.each(LEVELS)("changing from %s gives the same policy as starting afresh", (from) => {
  for (const to of LEVELS) {
    const policy = withPublicAccess(withPublicAccess(undefined, "photos", from), "photos", to);
    expect(policy).toBe(withPublicAccess(undefined, "photos", to));
    expect(readPublicAccess(policy)).toBe(to);
    expect(policy === undefined).toBe(to === "private");
  }
});

test("keeps other statements, and does not add a Version to an existing policy", () => {
  const statement = { Effect: "Deny", Principal: "*", Action: "s3:*", Resource: "*" };
  const original = JSON.stringify({ Id: "mine", Statement: statement });
  const opened = withPublicAccess(original, "photos", "read-write");
  expect(JSON.parse(withPublicAccess(opened, "photos", "private") ?? "")).toEqual({
    Id: "mine",
    Statement: [statement],
  });
});
