import { expect, test } from "vitest";
import { runSimulation } from "../engine/simulation.ts";
import { grayFailure } from "./gray-failure.ts";
import { GRAY_FAULT_KINDS } from "./gray-faults.ts";

const CASES = [
  ...GRAY_FAULT_KINDS.map((kind) => ["drop", kind] as const),
  ...(["inbound data", "all inbound"] as const).map((kind) => ["reject", kind] as const),
].map(([action, kind], seed) => [action, kind, seed] as const);

test.each(CASES)(
  "%s %s: writes resume within 15 s and no OSD flaps",
  { timeout: 120_000 },
  async (action, kind, seed) => {
    const { outcome, reason } = await runSimulation(seed, grayFailure({ kind, action }));
    expect({ outcome, reason }).toEqual({ outcome: "passed", reason: "" });
  },
);
