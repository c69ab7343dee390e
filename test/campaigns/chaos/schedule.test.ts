import { expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { FIREWALL_FAULTS, kindOfFault } from "./fault.ts";
import { WAIT_TARGET_MS } from "./report.ts";
import { Schedule, type Topology } from "./schedule.ts";

const TOPOLOGY: Topology = {
  osds: [0, 1, 2, 3],
  monitors: 3,
  gateways: 2,
  blockServers: 2,
  hosts: 4,
  hasDisks: true,
  hasNetworks: true,
};
/** Faults per round. */
const KINDS = 27;

function stepsOf(seed: number, topology = TOPOLOGY, count = KINDS, selection: string[] = []) {
  const schedule = new Schedule(seed, selection);
  return Array.from({ length: count }, () => assertDefined(schedule.next(topology), "a step"));
}

test("the schedule is determined by the seed", () => {
  expect(stepsOf(1)).toEqual(stepsOf(1));
  expect(stepsOf(1)).not.toEqual(stepsOf(2));
});

test("every kind of fault occurs once per round", () => {
  const kinds = stepsOf(7).map(({ fault }) => kindOfFault(fault));
  expect(new Set(kinds).size).toBe(KINDS - 1); // The topology never grows here, so "add an OSD" is drawn twice.
});

test("each round starts with a split, which the next fault overlaps", () => {
  for (const seed of [1, 2, 3, 4]) {
    const [first, second] = stepsOf(seed);
    expect([first?.fault.type, second?.isAlone]).toEqual(["splitPgs", false]);
  }
});

test("removes an OSD only if there are more than the minimum", () => {
  const types = (osds: readonly number[]) =>
    stepsOf(3, { ...TOPOLOGY, osds }).map(({ fault }) => fault.type);
  expect(types([0, 1, 2, 3])).not.toContain("removeOsd");
  expect(types([0, 1, 2, 3, 4])).not.toContain("addOsd");
});

test("omits disk and network faults if they are unavailable", () => {
  const topology = { ...TOPOLOGY, hasDisks: false, hasNetworks: false };
  const types = stepsOf(1, topology, 50).map(({ fault }) => fault.type);
  for (const type of ["fillDisk", "cutOff", "loseOneWay", "firewall"])
    expect(types).not.toContain(type);
});

test("many faults outlast the wait target, so the cluster must fail over to meet it", () => {
  const steps = stepsOf(1, TOPOLOGY, 20 * KINDS);
  const lengthsMs = steps.flatMap(({ fault }) => ("forMs" in fault ? fault.forMs : []));
  const long = lengthsMs.filter((ms) => ms > WAIT_TARGET_MS);
  expect(long.length).toBeGreaterThan(lengthsMs.length / 3);
  expect(long.length).toBeLessThan(lengthsMs.length);
});

test("selected faults occur once per round, never overlap, and outlast the wait target", () => {
  const expected = [...FIREWALL_FAULTS, "one-way loss", "cut off a host"];
  const steps = stepsOf(1, TOPOLOGY, expected.length, ["gray", "cut off"]);
  expect(steps.map(({ fault }) => kindOfFault(fault)).sort()).toEqual(expected.sort());
  for (const step of steps) expect(step).toMatchObject({ isAlone: true, fault: { forMs: 25_000 } });
  expect(new Schedule(1, ["gray"]).next({ ...TOPOLOGY, hasNetworks: false })).toBeUndefined();
});
