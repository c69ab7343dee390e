/** Mutants of the load record and of `kelp top`. */
import type { Mutant } from "../mutant.ts";

const RECORDER = "test/admin/load/recorder.test.ts";
const METER = "test/cluster/coordination/load-meter.test.ts";

export const LOAD_MUTANTS: readonly Mutant[] = [
  {
    name: "load/shows-old-turn",
    invariant: "A16: a step that was not recorded is a gap.",
    file: "admin/load/frame-store.ts",
    find: "frame.track === track.name && frame.startMs === startMs",
    replace: "frame.track === track.name && startMs > 0",
    killedBy: { test: RECORDER, title: "previous turn of the ring" },
  },
  {
    name: "load/overwrites-open-step",
    invariant: "A16: a new controller adds to the steps of its predecessor.",
    file: "admin/load/frame-store.ts",
    find: "stored ? addFrame(stored, frame) : frame",
    replace: "stored ? addFrame(frame, {}) : frame",
    killedBy: { test: RECORDER, title: "continues the open steps" },
  },
  {
    name: "load/unbounded-backlog",
    invariant: "A16: frames that cannot be saved do not pile up.",
    file: "admin/load/recorder.ts",
    find: ".slice(-MAX_UNSAVED_FRAMES)",
    replace: ".slice(-9 * MAX_UNSAVED_FRAMES)",
    killedBy: { test: RECORDER, title: "a full pool raises no alert" },
  },
  {
    name: "load/unbounded-clients",
    invariant: "A16: a server counts a bounded number of consumers.",
    file: "cluster/coordination/load-meter.ts",
    find: "table.size >= MAX_COUNTED",
    replace: "table.size < 0",
    killedBy: { test: METER, title: "100,000 others" },
  },
];
