import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { AssertionError } from "../../../cluster/base/assert.ts";
import { compareBytes, decodeUtf8, toHex, utf8 } from "../../../cluster/base/bytes.ts";
import type { Write } from "../../../cluster/kv/store.ts";
import {
  entryDelete,
  entryWrite,
  IDENTITY_KEY,
  identityWrite,
  LOG_KEYS,
  PROMISE_KEY,
  promiseWrite,
  readEntry,
  readIdentity,
  readPromise,
} from "../../../monitor/paxos/keys.ts";
import { Log, type LogEntry } from "../../../monitor/paxos/log.ts";
import { GENERATION_KEY } from "../../../monitor/replica/storage.ts";

function entry(text: string, round = 1): LogEntry {
  return { round, value: utf8(text) };
}

function logOf(...texts: string[]): Log {
  const log = new Log(1);
  for (const [index, text] of texts.entries()) log.put(index + 1, entry(text));
  return log;
}

function textsOf(entries: readonly LogEntry[]): string[] {
  return entries.map(({ value }) => decodeUtf8(value));
}

describe("a log", () => {
  test("starts empty at the given slot", () => {
    const log = new Log(5);
    expect([log.first, log.last, log.bytes]).toEqual([5, 4, 0]);
    expect(log.entry(5)).toBeUndefined();
  });

  test("replaces an entry and updates its byte count", () => {
    const log = logOf("a", "bb", "c");
    log.put(2, entry("four", 2));
    expect(log.entry(2)).toEqual(entry("four", 2));
    expect([log.last, log.bytes]).toEqual([3, 6]);
  });

  test("does not keep the slab of a small value in memory", () => {
    const log = new Log(1);
    log.put(1, { round: 3, value: Buffer.alloc(8 << 10, "a").subarray(100, 104) });
    expect(log.entry(1)?.value.buffer.byteLength).toBe(log.bytes);
    expect(log.entry(1)).toEqual(entry("aaaa", 3));
  });

  test("does not copy a value that fills most of its buffer", () => {
    const log = new Log(1);
    const value = new Uint8Array(8 << 10).subarray(100);
    log.put(1, { round: 1, value });
    expect(log.entry(1)?.value).toBe(value);
  });

  test("rejects gaps and trimmed slots", () => {
    const log = logOf("a", "b", "c");
    log.trimTo(2);
    expect(() => log.put(5, entry("x"))).toThrow(AssertionError);
    expect(() => log.put(2, entry("x"))).toThrow(AssertionError);
    expect(() => log.trimTo(4)).toThrow(AssertionError);
    expect(log.entry(2)).toBeUndefined();
    expect(textsOf(log.slice(3, 9, 100))).toEqual(["c"]);
  });

  test.each([
    { from: 1, to: 3, maxBytes: 100, expected: ["a", "bb", "ccc"] },
    { from: 2, to: 2, maxBytes: 100, expected: ["bb"] },
    { from: 1, to: 3, maxBytes: 3, expected: ["a", "bb"] },
    { from: 3, to: 3, maxBytes: 1, expected: ["ccc"] },
    { from: 3, to: 2, maxBytes: 100, expected: [] },
    { from: 4, to: 9, maxBytes: 100, expected: [] },
  ])(
    "slices $from..$to within $maxBytes bytes, but at least one entry",
    ({ from, to, maxBytes, expected }) => {
      expect(textsOf(logOf("a", "bb", "ccc").slice(from, to, maxBytes))).toEqual(expected);
    },
  );

  test("restarts only at a later slot", () => {
    const log = logOf("a", "b");
    log.restart(9);
    expect([log.first, log.last, log.bytes]).toEqual([9, 8, 0]);
    log.put(9, entry("x"));
    expect(log.entry(9)).toEqual(entry("x"));
    expect(() => log.restart(9)).toThrow(AssertionError);
  });
});

/** Reference model: an array indexed by slot, with holes for trimmed slots. */
class ModelLog {
  first = 1;
  slots: (LogEntry | undefined)[] = [undefined];

  put(slot: number, value: LogEntry): void {
    this.slots[slot] = value;
  }

  trimTo(slot: number): void {
    for (let old = this.first; old <= slot; old++) this.slots[old] = undefined;
    this.first = Math.max(this.first, slot + 1);
  }

  restart(first: number): void {
    this.first = first;
    this.slots = Array<undefined>(first).fill(undefined);
  }

  get bytes(): number {
    return this.slots.reduce((sum, each) => sum + (each?.value.byteLength ?? 0), 0);
  }
}

test("a log matches the reference model through thousands of trims", async () => {
  const action = fc.oneof(
    { weight: 20, arbitrary: fc.record({ type: fc.constant("append"), count: fc.nat(900) }) },
    { weight: 5, arbitrary: fc.record({ type: fc.constant("replace"), count: fc.nat(50) }) },
    { weight: 10, arbitrary: fc.record({ type: fc.constant("trim"), count: fc.nat(1_500) }) },
    { weight: 1, arbitrary: fc.record({ type: fc.constant("restart"), count: fc.nat(20) }) },
  );
  await fc.assert(
    fc.property(fc.array(action, { maxLength: 40 }), (actions) => {
      const log = new Log(1);
      const model = new ModelLog();
      for (const [step, { type, count }] of actions.entries()) {
        const { first, last } = log;
        if (type === "append") {
          for (let slot = last + 1; slot <= last + count; slot++) {
            const added = entry(`${slot}`, step);
            log.put(slot, added);
            model.put(slot, added);
          }
        } else if (type === "replace" && last - count >= first) {
          log.put(last - count, entry("other", step));
          model.put(last - count, entry("other", step));
        } else if (type === "trim") {
          const slot = Math.min(last, first + count - 1);
          log.trimTo(slot);
          model.trimTo(slot);
        } else if (type === "restart") {
          log.restart(last + 2 + count);
          model.restart(last + 2 + count);
        }
        expect(log.first).toBe(model.first);
        expect(log.last).toBe(model.slots.length - 1);
        expect(log.bytes).toBe(model.bytes);
        for (const slot of [log.first - 1, log.first, log.last, log.last + 1]) {
          expect(log.entry(slot)).toEqual(slot < 1 ? undefined : model.slots[slot]);
        }
        expect(log.slice(log.first, log.last, 1e9)).toEqual(model.slots.slice(model.first));
      }
    }),
    { numRuns: 60 },
  );
});

const slots = fc.maxSafeNat();

function hexOf(write: Write): string[] {
  return write.type === "put" ? [toHex(write.key), toHex(write.value)] : [toHex(write.key)];
}

describe("the on-disk Paxos records", () => {
  test.each([
    {
      what: "the identity",
      write: identityWrite({ ensembleId: 0x0102, node: 3, memberState: "acceptor", members: [3] }),
      hex: ["6369", "0202010000000000000300000002010100000003000000"],
    },
    {
      what: "a promise",
      write: promiseWrite({ round: 0x0304, node: 5 }),
      hex: ["6370", "01040300000000000005000000"],
    },
    {
      what: "a log entry",
      write: entryWrite(0x0506, { round: 7, value: utf8("ab") }),
      hex: ["636c0000000000000506", "00000000000000076162"],
    },
    { what: "a log entry deletion", write: entryDelete(1), hex: ["636c0000000000000001"] },
  ])("golden encoding of $what", ({ write, hex }) => {
    expect(hexOf(write)).toEqual(hex);
  });

  test("have distinct keys outside the log's range", () => {
    const keys = [IDENTITY_KEY, PROMISE_KEY, GENERATION_KEY].map(toHex);
    expect(new Set(keys).size).toBe(3);
    for (const key of [IDENTITY_KEY, PROMISE_KEY, GENERATION_KEY]) {
      const isInLog = compareBytes(key, LOG_KEYS.gte) >= 0 && compareBytes(key, LOG_KEYS.lt) < 0;
      expect(isInLog).toBe(false);
    }
  });

  test("round-trip the identity and the promise", () => {
    const identity = { ensembleId: 9, node: 255, memberState: "rejoining" } as const;
    const storedIdentity = identityWrite(identity);
    const storedPromise = promiseWrite({ round: 8, node: 2 });
    if (storedIdentity.type !== "put" || storedPromise.type !== "put")
      throw new Error("expected two puts");
    expect(readIdentity(storedIdentity.value)).toEqual(identity);
    expect(readPromise(storedPromise.value)).toEqual({ round: 8, node: 2 });
  });

  test("round-trip log entries within the log's key range", async () => {
    await fc.assert(
      fc.property(slots, slots, fc.uint8Array(), (slot, round, value) => {
        const write = entryWrite(slot, { round, value });
        if (write.type !== "put") throw new Error("expected a put");
        const found = readEntry(write.key, write.value);
        expect(found.slot).toBe(slot);
        expect(found.entry.round).toBe(round);
        expect(toHex(found.entry.value)).toBe(toHex(value));
        expect(compareBytes(write.key, LOG_KEYS.gte)).toBeGreaterThan(0);
        expect(compareBytes(write.key, LOG_KEYS.lt)).toBeLessThan(0);
      }),
    );
  });

  test("sort log entries by slot", async () => {
    await fc.assert(
      fc.property(slots, slots, (left, right) => {
        const order = compareBytes(entryDelete(left).key, entryDelete(right).key);
        expect(Math.sign(order)).toBe(Math.sign(left - right));
      }),
    );
  });
});
