import { describe, expect, test } from "vitest";
import { peerName } from "../../../cluster/base/ids.ts";
import { createPrng } from "../../../cluster/base/prng.ts";
import { NO_NETWORK_FAULTS } from "./channel.ts";
import { NO_DISK_FAULTS, SimDisk } from "./disk.ts";
import { Nemesis, type NetworkControls } from "./nemesis.ts";
import type { SimNode } from "./process.ts";
import { Scheduler } from "./scheduler.ts";
import { FAULT_EVENTS, type FaultEvent, type SwarmConfig } from "./swarm.ts";
import { Trace } from "./trace.ts";

const FAULT_PHASE_MS = 60_000;
const OSDS = ["osd.0", "osd.1", "osd.2"];

/** Runs a nemesis against fake nodes that record the faults injected into them. */
async function runNemesis(events: readonly FaultEvent[], seed: number, names = OSDS) {
  const scheduler = new Scheduler();
  const actions: string[] = [];
  const logAction = (what: string) => {
    actions.push(what);
  };
  const network: NetworkControls = {
    partition: (groups, mode) =>
      logAction(`partition ${mode} ${groups.map((g) => g.length).join("+")}`),
    heal: () => logAction("heal"),
    clog: () => logAction("clog"),
    reset: () => logAction("reset"),
    setFaults: (faults) =>
      logAction(faults === NO_NETWORK_FAULTS ? "quiet network" : "faulty network"),
  };
  const nodes = names.map((text): SimNode => {
    const name = peerName(text);
    const disk = new SimDisk({
      scheduler,
      prng: createPrng(seed),
      faults: { ...NO_DISK_FAULTS, syncErrorChance: 1 },
      trace: new Trace({ sink: (line) => logAction(line.replace(/.*fault +/, "")) }),
      name,
    });
    return {
      name,
      disk,
      isRunning: true,
      start: () => logAction(`start ${name}`),
      crash: (mode) => logAction(`crash ${mode}`),
      stop: () => logAction("stop"),
      resume: () => logAction(`resume ${name}`),
      jumpWallClock: (offsetMs) => logAction(`wall ${Math.sign(offsetMs)}`),
    };
  });
  const config: SwarmConfig = {
    faults: new Set(events),
    network: { ...NO_NETWORK_FAULTS, lossChance: 0.5 },
    disk: NO_DISK_FAULTS,
    maxDriftPpm: 0,
    intervalMs: new Map(events.map((fault) => [fault, 500])),
    faultPhaseMs: FAULT_PHASE_MS,
  };
  const nemesis = new Nemesis({
    scheduler,
    prng: createPrng(seed),
    config,
    nodes,
    networks: [network],
  });
  nemesis.start();
  await scheduler.run(() => false, FAULT_PHASE_MS);
  const injected = actions.splice(0);
  nemesis.heal();
  const healing = actions.splice(0);
  await scheduler.run(() => false, 2 * FAULT_PHASE_MS);
  return { injected, healing, afterHealing: actions, nodes };
}

describe("the nemesis", () => {
  test.each<{ fault: FaultEvent; expected: string[] }>([
    { fault: "crash", expected: ["crash reset", "crash silence", "start osd.1"] },
    { fault: "pause", expected: ["stop", "resume osd.0"] },
    { fault: "partition", expected: ["partition symmetric 1+2", "partition one-way 2+1", "heal"] },
    { fault: "clog", expected: ["clog"] },
    { fault: "reset", expected: ["reset"] },
    { fault: "full-disk", expected: ["disk full", "disk no longer full"] },
    { fault: "wall-jump", expected: ["wall 1", "wall -1"] },
  ])("injects $fault faults repeatedly", async ({ fault, expected }) => {
    const { injected } = await runNemesis([fault], 1);
    for (const what of expected) expect(injected).toContain(what);
    expect(injected.length).toBeGreaterThan(20);
  });

  test("crashes every process in a power loss before it restarts any", async () => {
    const { injected } = await runNemesis(["power-loss"], 1);
    expect(injected.slice(0, OSDS.length)).toEqual(OSDS.map(() => "crash silence"));
    for (const name of OSDS) expect(injected).toContain(`start ${name}`);
  });

  test("partitions always have two non-empty sides, and need at least two nodes", async () => {
    const partitionSizes = async (names: string[]): Promise<Set<string | undefined>> => {
      const { injected } = await runNemesis(["partition"], 1, names);
      return new Set(injected.map((what) => what.split(" ")[2]).filter(Boolean));
    };
    expect(await partitionSizes(OSDS)).toEqual(new Set(["1+2", "2+1"]));
    expect(await partitionSizes(["osd.0", "osd.1"])).toEqual(new Set(["1+1"]));
    expect(await partitionSizes(["osd.0"])).toEqual(new Set());
  });

  test("injects only the configured faults", async () => {
    expect((await runNemesis([], 1)).injected).toEqual([]);
    const { injected } = await runNemesis(["reset"], 1);
    expect(new Set(injected)).toEqual(new Set(["reset"]));
  });

  test("heals every network, disk and process, and then stops injecting faults", async () => {
    const { healing, afterHealing, nodes } = await runNemesis(FAULT_EVENTS, 3);
    expect(healing).toContain("heal");
    expect(healing).toContain("quiet network");
    for (const { name, disk } of nodes) {
      expect(healing).toContain(`resume ${name}`);
      expect(healing).toContain(`start ${name}`);
      expect(disk.isFull).toBe(false);
      expect(disk.faults).toBe(NO_DISK_FAULTS);
    }
    expect(afterHealing).toEqual([]);
  });

  test("the fault sequence is determined by the seed", async () => {
    const { injected } = await runNemesis(FAULT_EVENTS, 4);
    expect((await runNemesis(FAULT_EVENTS, 4)).injected).toEqual(injected);
    expect((await runNemesis(FAULT_EVENTS, 5)).injected).not.toEqual(injected);
  });
});
