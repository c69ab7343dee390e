/**
 * Cost of the znode state machine alone: applying batches, reading, and the memory and load time of
 * a million znodes.
 */

import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { assert } from "../../cluster/base/assert.ts";
import { encode } from "../../cluster/wire/codec.ts";
import { OPERATIONS } from "../../cluster/zookeeper/client/operations.ts";
import { read } from "../../monitor/tree/read.ts";
import { compiledPath } from "../../test/harness/kelp-script.ts";
import {
  type Bench,
  type Measurement,
  type Progress,
  type Scale,
  summarize,
  timed,
} from "../support/bench.ts";
import { batchesOf, IDENTITIES, inBatches, leafPath, TreeWriter } from "./tree-load.ts";
import type { Footprint } from "./tree-memory.ts";

const MIB = 1024 * 1024;

function seconds(work: () => void): number {
  return timed(work).ms / 1000;
}

function rate(what: string, rates: readonly number[], atLeast: number): Measurement {
  return { what, ...summarize(rates), unit: "/s", atLeast };
}

function measureRates(scale: Scale, progress: Progress): Measurement[] {
  const count = scale === "full" ? 100_000 : 200;
  const repetitions = scale === "full" ? 5 : 1;
  const creates: number[] = [];
  const sets: number[] = [];
  const gets: number[] = [];
  for (let repetition = 0; repetition <= repetitions; repetition++) {
    const writer = new TreeWriter();
    progress(`create, set and get, ${repetition} of ${repetitions}`);
    const created = [...batchesOf(writer, count)];
    const createSeconds = seconds(() => {
      for (const bytes of created) writer.apply(bytes);
    });
    const paths = Array.from({ length: count }, (_, at) => leafPath((at * 7919) % count));
    const changed = [...inBatches(writer, count, (at) => writer.set(paths[at] as string))];
    const setSeconds = seconds(() => {
      for (const bytes of changed) writer.apply(bytes);
    });
    const { code, request } = OPERATIONS.getData;
    const bodies = paths.map((path) => encode(request, { path, watch: false }));
    const { session, tree } = writer;
    const getSeconds = seconds(() => {
      for (const body of bodies) read(tree, { op: code, body, identities: IDENTITIES, session });
    });
    // Repetition 0 is a warm-up.
    if (repetition === 0) continue;
    creates.push(count / createSeconds);
    sets.push(count / setSeconds);
    gets.push(count / getSeconds);
  }
  return [
    rate("create of 100 B, decoded and applied", creates, 150_000),
    rate("set of 100 B, decoded and applied", sets, 150_000),
    rate("getData of 100 B, without a socket", gets, 500_000),
  ];
}

/** Measures memory in child processes that hold nothing but the tree. */
function measureMemory(scale: Scale, progress: Progress): Measurement[] {
  const count = scale === "full" ? 1_000_000 : 1000;
  const directory = mkdtempSync(join(tmpdir(), "kelp-tree-"));
  try {
    progress(`${count} nodes in memory`);
    const filled = runChildProcess("fill", directory, count);
    progress(`${count} nodes from a snapshot`);
    const loaded = runChildProcess("load", directory, count);
    return toMeasurements(count, filled, loaded);
  } finally {
    rmSync(directory, { recursive: true });
  }
}

function toMeasurements(count: number, filled: Footprint, loaded: Footprint): Measurement[] {
  const nodes = `${count.toLocaleString("en")} nodes of 100 B`;
  return [
    { what: "resident memory, empty tree", value: filled.emptyRssBytes / MIB, unit: "MiB" },
    {
      what: `${nodes}: resident memory after creating them`,
      value: filled.rssBytes / MIB,
      unit: "MiB",
    },
    {
      what: `${nodes}: resident memory after loading a snapshot`,
      value: loaded.rssBytes / MIB,
      unit: "MiB",
    },
    { what: `${nodes}: snapshot written`, value: filled.snapshotSeconds, unit: "s" },
    { what: `${nodes}: snapshot loaded`, value: loaded.snapshotSeconds, unit: "s" },
  ];
}

function runChildProcess(mode: "fill" | "load", directory: string, count: number): Footprint {
  const script = compiledPath("bench/micro/tree-memory.js");
  const args = ["--expose-gc", script, mode, directory, String(count)];
  const { status, stdout, stderr } = spawnSync(process.execPath, args, { encoding: "utf8" });
  assert(status === 0, `tree-memory process failed: ${stderr}`);
  return JSON.parse(stdout) as Footprint;
}

export const treeBench: Bench = {
  name: "tree",
  about: "the znode tree: writes and reads per second, memory and load time",
  run(scale, progress) {
    return Promise.resolve([...measureRates(scale, progress), ...measureMemory(scale, progress)]);
  },
};
