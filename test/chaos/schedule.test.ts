import { expect, test } from "vitest";
import { present } from "../../cluster/base/assert.ts";
import { FIREWALL_FAULTS, kindOfFault } from "./fault.ts";
import { WAIT_TARGET_MS } from "./report.ts";
import { type Ground, Schedule } from "./schedule.ts";

const GROUND: Ground = {
  ...{ osds: [0, 1, 2, 3], monitors: 3, gateways: 2, hosts: 4 },
  ...{ hasDisks: true, hasNetworks: true },
};
/** Of one deal. */
const KINDS = 22;

function stepsOf(seed: number, ground = GROUND, count = KINDS, selection: string[] = []) {
  const schedule = new Schedule(seed, selection);
  return Array.from({ length: count }, () => present(schedule.next(ground), "a step"));
}

test("the same seed is the same schedule, another one is another", () => {
  expect(stepsOf(1)).toEqual(stepsOf(1));
  expect(stepsOf(1)).not.toEqual(stepsOf(2));
});

test("every kind comes before one comes again", () => {
  const kinds = stepsOf(7).map(({ fault }) => kindOfFault(fault));
  expect(new Set(kinds).size).toBe(KINDS - 1); // An OSD is added twice, as nobody takes one away here.
});

test("an OSD goes only while there are more than needed", () => {
  const types = (osds: readonly number[]) =>
    stepsOf(3, { ...GROUND, osds }).map(({ fault }) => fault.type);
  expect(types([0, 1, 2, 3])).not.toContain("removeOsd");
  expect(types([0, 1, 2, 3, 4])).not.toContain("addOsd");
});

test("nothing is done to disks and networks that are not there", () => {
  const ground = { ...GROUND, hasDisks: false, hasNetworks: false };
  const types = stepsOf(1, ground, 50).map(({ fault }) => fault.type);
  for (const type of ["fillDisk", "cutOff", "loseOneWay", "firewall"])
    expect(types).not.toContain(type);
});

test("many faults last so long that a cluster which only sits them out misses the target", () => {
  const steps = stepsOf(1, GROUND, 20 * KINDS);
  const lengthsMs = steps.flatMap(({ fault }) => ("forMs" in fault ? fault.forMs : []));
  const long = lengthsMs.filter((ms) => ms > WAIT_TARGET_MS);
  expect(long.length).toBeGreaterThan(lengthsMs.length / 3);
  expect(long.length).toBeLessThan(lengthsMs.length);
});

test("selected faults come once per round, alone, and outlast the target", () => {
  const expected = [...FIREWALL_FAULTS, "one-way loss", "cut off a host"];
  const steps = stepsOf(1, GROUND, expected.length, ["gray", "cut off"]);
  expect(steps.map(({ fault }) => kindOfFault(fault)).sort()).toEqual(expected.sort());
  for (const step of steps) expect(step).toMatchObject({ isAlone: true, fault: { forMs: 25_000 } });
  expect(new Schedule(1, ["gray"]).next({ ...GROUND, hasNetworks: false })).toBeUndefined();
});
