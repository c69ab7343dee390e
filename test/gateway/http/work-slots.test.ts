import { expect, test } from "vitest";
import { chooseClaim } from "../../../gateway/http/work-slots.ts";

test.each([
  { kind: "read", mustYield: false, count: 1, leaseMs: 250 },
  { kind: "read", mustYield: true, count: 3, leaseMs: 10 },
  { kind: "bulk", mustYield: false, count: 1, leaseMs: 250 },
  { kind: "bulk", mustYield: true, count: 3, leaseMs: 250 },
  { kind: "manifest", mustYield: true, count: 1, leaseMs: 250 },
  { kind: "xml", mustYield: true, count: 1, leaseMs: undefined },
  { kind: "keystone", mustYield: true, count: 1, leaseMs: undefined },
  { kind: "admin", mustYield: true, count: 1, leaseMs: undefined },
] as const)("claims slots for work: %j", ({ mustYield, ...claim }) => {
  expect(chooseClaim(claim.kind, mustYield)).toEqual(claim);
});
