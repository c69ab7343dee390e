import { test } from "vitest";
import { runSeeds } from "../engine/seeds.ts";
import { grayFailure } from "./gray-failure.ts";
import { GRAY_FAULT_KINDS } from "./gray-faults.ts";

const CASES = [
  ...GRAY_FAULT_KINDS.map((kind) => ["drop", kind] as const),
  ...(["inbound data", "all inbound"] as const).map((kind) => ["reject", kind] as const),
].map(([action, kind], seed) => [action, kind, seed] as const);

test.each(CASES)(
  "%s %s: writes resume within 15 s and no OSD flaps",
  async (action, kind, seed) => {
    await runSeeds(() => grayFailure({ kind, action }), [seed]);
  },
);
