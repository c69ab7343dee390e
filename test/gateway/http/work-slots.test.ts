import { expect, test } from "vitest";
import { Throttle } from "../../../gateway/http/throttle.ts";
import {
  chooseClaim,
  FLOOD_LIMIT_MS,
  FLOOD_REQUESTS,
  WorkSlots,
} from "../../../gateway/http/work-slots.ts";
import { FakeClock } from "../store/fake-cluster.ts";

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

test("a flood that dips below the threshold still yields to another principal", () => {
  const clock = new FakeClock();
  const slots = new WorkSlots(clock, new Throttle(clock, undefined));
  const addFlood = (count: number) => {
    for (let i = 0; i < count; i++) slots.addRequest("flood");
  };
  addFlood(FLOOD_REQUESTS + 1);
  expect(slots.mustYield("flood")).toBe(false);
  slots.addRequest("victim");
  expect(slots.mustYield("flood")).toBe(true);

  clock.advance(FLOOD_LIMIT_MS - 1);
  for (let i = 0; i < 10; i++) slots.removeRequest("flood");
  addFlood(10);
  expect(slots.mustYield("flood")).toBe(true);
  clock.advance(1);
  expect(slots.mustYield("flood")).toBe(false);
});
