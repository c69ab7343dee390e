/**
 * Counts the work of the current process without any support from the code that runs in it.
 *
 * Counting distorts timing, so there are three passes. They must run in the order of `PASSES`,
 * because the later ones slow the process down permanently.
 */
import { readFileSync } from "node:fs";
import { Session } from "node:inspector/promises";
import { createRequire } from "node:module";
import { Socket } from "node:net";
import { GCProfiler, getHeapStatistics, promiseHooks } from "node:v8";
import { FrameDecoder } from "../../cluster/wire/frame.ts";
import { Link } from "../floor/link.ts";

/** In the order in which they are reported. */
export const COUNTERS = [
  "CPU, µs",
  "  of which GC pauses",
  "heap bytes allocated",
  "promises",
  "function calls",
  "  of which in own code",
  "messages received",
  "encodes",
  "decodes",
  "buffer allocations",
  "buffer views",
  "buffer copies",
  "bytes copied",
  "socket writes",
  "read syscalls",
  "write syscalls",
  "context switches",
  "KV batches",
  "KV records read",
  "KV records written",
  "KV bytes written",
  "disk bytes written",
] as const;

export type Counter = (typeof COUNTERS)[number];
export type Counts = Partial<Record<Counter, number>>;

/** Each pass starts counting, and returns a function that stops it. */
export const PASSES = { resources: countResources, events: countEvents, calls: countCalls };

/** Reads counters that the kernel and V8 maintain anyway, so the process runs at full speed. */
function countResources(): () => Counts {
  const read = () => {
    const io = readFileSync("/proc/self/io", "latin1").split(/\s+/);
    const field = (name: string) => Number(io[io.indexOf(`${name}:`) + 1]);
    const usage = process.resourceUsage();
    return {
      "CPU, µs": usage.userCPUTime + usage.systemCPUTime,
      "context switches": usage.voluntaryContextSwitches + usage.involuntaryContextSwitches,
      "read syscalls": field("syscr"),
      "write syscalls": field("syscw"),
      "disk bytes written": field("write_bytes"),
      "heap bytes allocated": getHeapStatistics().used_heap_size,
      "  of which GC pauses": 0,
    };
  };
  const profiler = new GCProfiler();
  profiler.start();
  const before = read();
  return () => {
    const counts = read();
    for (const name of Object.keys(counts) as (keyof typeof counts)[]) counts[name] -= before[name];
    for (const { beforeGC, afterGC, cost } of profiler.stop().statistics) {
      const freed = beforeGC.heapStatistics.usedHeapSize - afterGC.heapStatistics.usedHeapSize;
      counts["heap bytes allocated"] += freed;
      counts["  of which GC pauses"] += cost;
    }
    return counts;
  };
}

let events: Counts = {};
let areWrappersInstalled = false;

function add(counter: Counter, amount = 1): void {
  events[counter] = (events[counter] ?? 0) + amount;
}

/** Wraps the functions of Node and LevelDB's binding through which the work has to pass. */
function countEvents(): () => Counts {
  if (!areWrappersInstalled) {
    areWrappersInstalled = true;
    promiseHooks.onInit(() => add("promises"));
    wrapMessaging();
    wrapBuffers();
    wrapLevelDb();
  }
  events = {};
  return () => ({ ...events });
}

// biome-ignore lint/suspicious/noExplicitAny: the wrapped functions have unrelated signatures.
type Observer = (args: any[], result: any) => void;

/** Calls `observe` after each call. A wrong name throws, so a counter cannot silently read zero. */
function wrap(owner: object, names: readonly string[], observe: Observer, nesting = { depth: 0 }) {
  for (const name of names) {
    const original = Reflect.get(owner, name);
    if (typeof original !== "function") throw new Error(`cannot count ${name}: no such function`);
    Reflect.set(owner, name, function (this: unknown, ...args: unknown[]) {
      nesting.depth += 1;
      try {
        const result = Reflect.apply(original, this, args);
        // Functions that share `nesting` are not counted when they call each other.
        if (nesting.depth === 1) observe(args, result);
        return result;
      } finally {
        nesting.depth -= 1;
      }
    });
  }
}

function wrapMessaging(): void {
  wrap(FrameDecoder.prototype, ["next"], (_, frame) => frame && add("messages received"));
  wrap(Link.prototype, ["dispatch"], () => add("messages received"));
  wrap(Socket.prototype, ["_write", "_writev"], () => add("socket writes"));
}

/** Allocations and copies in native code, such as socket reads, are not visible here. */
function wrapBuffers(): void {
  const typedArray = Object.getPrototypeOf(Uint8Array.prototype);
  const nesting = { depth: 0 };
  const onCopy = (byteCount: number): void => {
    add("buffer copies");
    add("bytes copied", byteCount);
  };
  const onCreate: Observer = ([source], created) => {
    const isView = source instanceof ArrayBuffer || source instanceof SharedArrayBuffer;
    add(isView ? "buffer views" : "buffer allocations");
    if (!isView && typeof source !== "number") onCopy(created.byteLength);
  };
  wrap(Buffer, ["alloc", "allocUnsafe", "allocUnsafeSlow", "from", "concat"], onCreate, nesting);
  wrap(TextEncoder.prototype, ["encode"], onCreate, nesting);
  wrap(typedArray, ["slice"], (_, copy) => onCreate([copy], copy), nesting);
  wrap(typedArray, ["set"], ([source]) => onCopy(source.byteLength ?? source.length), nesting);
  wrap(Buffer.prototype, ["copy"], (_, byteCount) => onCopy(byteCount), nesting);
  wrap(typedArray, ["subarray"], () => add("buffer views"), nesting);
  wrap(Buffer.prototype, ["subarray", "slice"], () => add("buffer views"), nesting);
  for (const name of ["Uint8Array", "DataView"] as const) {
    const construct = (target: new () => object, args: unknown[]): object => {
      const created = Reflect.construct(target, args);
      onCreate(args, created);
      return created;
    };
    Reflect.set(globalThis, name, new Proxy(Reflect.get(globalThis, name) as never, { construct }));
  }
}

function wrapLevelDb(): void {
  const binding = createRequire(import.meta.url)("classic-level/binding.js");
  const onWrite = (key: { length: number }, value?: { length: number }): void => {
    add("KV records written");
    add("KV bytes written", key.length + (value?.length ?? 0));
  };
  wrap(binding, ["batch_do", "batch_write", "db_put", "db_del"], () => add("KV batches"));
  wrap(binding, ["batch_do"], ([, operations]) => {
    for (const { key, value } of operations) onWrite(key, value);
  });
  wrap(binding, ["batch_put", "db_put"], ([, key, value]) => onWrite(key, value));
  wrap(binding, ["batch_del", "db_del"], ([, key]) => onWrite(key));
  wrap(binding, ["db_get", "db_get_sync", "db_has"], () => add("KV records read"));
  wrap(binding, ["db_get_many"], ([, keys]) => add("KV records read", keys.length));
  wrap(binding, ["iterator_nextv"], (_, pending: Promise<unknown[]>) => {
    pending.then(
      (rows) => add("KV records read", rows.length),
      () => {},
    );
  });
}

/** Functions whose calls are reported separately, as "file:function". */
const NAMED_CALLS: Readonly<Record<string, Counter>> = {
  "cluster/wire/writer.js:finish": "encodes",
  "cluster/wire/reader.js:Reader": "decodes",
  "bench/floor/link.js:encodeHeader": "encodes",
  "bench/floor/link.js:decodeMessage": "decodes",
};

/** Uses V8's precise coverage, which disables the optimizing compiler. */
async function countCalls(): Promise<() => Promise<Counts>> {
  const root = new URL("../../", import.meta.url).href;
  const session = new Session();
  session.connect();
  await session.post("Profiler.enable");
  await session.post("Profiler.startPreciseCoverage", { callCount: true, detailed: false });
  // Taking the coverage resets the counts.
  await session.post("Profiler.takePreciseCoverage");
  return async () => {
    const { result } = await session.post("Profiler.takePreciseCoverage");
    const counts: Counts = {};
    for (const { url, functions } of result.filter(({ url }) => url !== import.meta.url)) {
      for (const { functionName, ranges } of functions) {
        const named = NAMED_CALLS[`${url.slice(root.length)}:${functionName}`];
        const own = url.startsWith(root) ? "  of which in own code" : undefined;
        for (const counter of ["function calls", own, named] as const) {
          if (counter) counts[counter] = (counts[counter] ?? 0) + (ranges[0]?.count ?? 0);
        }
      }
    }
    return counts;
  };
}
