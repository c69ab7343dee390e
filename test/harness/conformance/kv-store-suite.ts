/**
 * Conformance tests for the KvStore contract in cluster/kv/store.ts. Crash behaviour is tested
 * separately, beside each implementation and in the simulator.
 */
import * as fc from "fast-check";
import { describe, expect, type TestContext, test } from "vitest";
import { compareBytes, toHex, utf8 } from "../../../cluster/base/bytes.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import type { KeyValue, KvStore, ScanOptions, Write } from "../../../cluster/kv/store.ts";

export interface KvHarness {
  /** Whether data survives `close` and reopening. */
  readonly persistent: boolean;
  /** Opens the same location each time. The previous store must have been closed. */
  open(): Promise<KvStore>;
  /** Called after the suite has closed the stores that it opened. */
  dispose?(): Promise<void>;
}

type TestBody = (store: KvStore, harness: KvHarness, context: TestContext) => Promise<void>;

const DURABLE = { durable: true };
const NOT_DURABLE = { durable: false };

export function kvStoreSuite(name: string, factory: () => KvHarness | Promise<KvHarness>): void {
  const check = (behaviour: string, body: TestBody): void => {
    test(behaviour, async (context) => {
      const harness = await factory();
      const stores: KvStore[] = [];
      const open = async (): Promise<KvStore> => {
        const store = await harness.open();
        stores.push(store);
        return store;
      };
      try {
        await body(await open(), { ...harness, open }, context);
      } finally {
        for (const store of stores) await store.close();
        await harness.dispose?.();
      }
    });
  };
  describe(name, () => {
    describe("reads and writes", () => readsAndWrites(check));
    describe("scans", () => scans(check));
    describe("concurrent use", () => concurrentUse(check));
    describe("closing", () => closing(check));
    describe("against a reference model", () => againstModel(check));
  });
}

type DefineTest = (behaviour: string, body: TestBody) => void;

function readsAndWrites(check: DefineTest): void {
  check("a missing key is undefined", async (store) => {
    expect(await store.get(utf8("a"))).toBeUndefined();
    expect(await store.getMany([utf8("a"), utf8("b")])).toEqual([undefined, undefined]);
    expect(await store.getMany([])).toEqual([]);
  });

  check("a value is returned until it is replaced or deleted", async (store) => {
    for (const options of [DURABLE, NOT_DURABLE]) {
      await store.batch([put("a", "1"), put("b", "2")], options);
      expect(await read(store, "a")).toBe("1");
      await store.batch([put("a", "3"), remove("b")], options);
      expect(await read(store, "a")).toBe("3");
      expect(await read(store, "b")).toBeUndefined();
    }
  });

  check("getMany returns values in the order of its keys, including duplicates", async (store) => {
    await store.batch([put("a", "1"), put("c", "3")], DURABLE);
    const values = await store.getMany([utf8("c"), utf8("b"), utf8("a"), utf8("c")]);
    expect(values.map(textOrNone)).toEqual(["3", undefined, "1", "3"]);
  });

  check("getNow, if available, agrees with get", async (store) => {
    const read = store.getNow ?? store.get.bind(store);
    await store.batch([put("a", "1")], DURABLE);
    expect(textOrNone(await read(utf8("a")))).toBe("1");
    expect(await read(utf8("b"))).toBeUndefined();
  });

  check("deleting a missing key changes nothing", async (store) => {
    await store.batch([put("a", "1")], NOT_DURABLE);
    await store.batch([remove("b")], DURABLE);
    expect(await entriesOf(store)).toEqual([["61", "31"]]);
  });

  check("the last write of a key in a batch wins", async (store) => {
    await store.batch([put("a", "1"), put("a", "2"), remove("b"), put("b", "3")], DURABLE);
    await store.batch([put("c", "4"), remove("c")], DURABLE);
    expect(await read(store, "a")).toBe("2");
    expect(await read(store, "b")).toBe("3");
    expect(await read(store, "c")).toBeUndefined();
  });

  check("an empty batch changes nothing, durable or not", async (store) => {
    await store.batch([put("a", "1")], NOT_DURABLE);
    await store.batch([], NOT_DURABLE);
    await store.batch([], DURABLE);
    expect(await entriesOf(store)).toEqual([["61", "31"]]);
  });

  check("keys and values may be empty", async (store) => {
    await store.batch([put("", "empty key"), put("a", "")], DURABLE);
    expect(await read(store, "")).toBe("empty key");
    expect(await read(store, "a")).toBe("");
    expect(await entriesOf(store, { limit: 1 })).toEqual([["", toHex(utf8("empty key"))]]);
    await store.batch([remove("")], DURABLE);
    expect(await read(store, "")).toBeUndefined();
  });

  check("a 1 MiB value round-trips through every kind of read", async (store) => {
    const value = Uint8Array.from({ length: 1 << 20 }, (_, index) => (index * 31) >> 3);
    await store.batch([{ type: "put", key: utf8("large"), value }], DURABLE);
    const [many] = await store.getMany([utf8("large")]);
    const [scanned] = await collect(store.iterate({}));
    for (const found of [await store.get(utf8("large")), many, scanned?.[1]]) {
      expect(found !== undefined && compareBytes(found, value) === 0).toBe(true);
    }
  });

  check("a caller may reuse its buffers once the batch has settled", async (store) => {
    const key = utf8("abc");
    const value = Buffer.from("123");
    await store.batch([{ type: "put", key, value }], NOT_DURABLE);
    key.fill(0);
    value.fill(0);
    expect(await entriesOf(store)).toEqual([["616263", "313233"]]);
  });

  check("a caller may modify the bytes that a read returns", async (store) => {
    await store.batch([put("abc", "123")], NOT_DURABLE);
    const found = [await store.get(utf8("abc")), ...(await store.getMany([utf8("abc")]))];
    for (const entry of await collect(store.iterate({}))) found.push(...entry);
    expect(found).toHaveLength(4);
    for (const bytes of found) bytes?.fill(0);
    expect(await entriesOf(store)).toEqual([["616263", "313233"]]);
  });
}

function scans(check: DefineTest): void {
  check("keys sort as unsigned bytes, with a prefix before its extensions", async (store) => {
    const keys = ["", "00", "0000", "01", "0100", "017f", "0180", "7f", "80", "8000", "ff", "ffff"];
    const shuffled = [...keys].sort((left, right) =>
      (left.at(-1) ?? "") < (right.at(-1) ?? "") ? 1 : -1,
    );
    await store.batch(shuffled.map(putHex), DURABLE);
    expect((await entriesOf(store)).map(([key]) => key)).toEqual(keys);
    const backwards = await entriesOf(store, { reverse: true });
    expect(backwards.map(([key]) => key)).toEqual([...keys].reverse());
  });

  check("every combination of bounds, direction and limit is respected", async (store) => {
    const keys = ["", "10", "1000", "20", "30", "ff"];
    const all = keys.map((key): [string, string] => [key, key]);
    await store.batch(keys.map(putHex), DURABLE);
    const bounds = [undefined, "", "0f", "10", "1000", "20", "25", "ff", "ffff"];
    for (const options of everyScan(bounds)) {
      expect(await entriesOf(store, options), JSON.stringify(options)).toEqual(
        referenceScan(all, options),
      );
    }
  });

  check("an empty store has no entries", async (store) => {
    expect(await entriesOf(store)).toEqual([]);
    expect(await entriesOf(store, { reverse: true, gte: utf8("a") })).toEqual([]);
  });

  check("a scan longer than the read-ahead is complete and in order", async (store) => {
    const writes = Array.from({ length: 3000 }, (_, index) =>
      put(String(index).padStart(6, "0"), `value ${index}`),
    );
    await store.batch(writes, NOT_DURABLE);
    const expected = writes.map(({ key }) => toHex(key));
    expect((await entriesOf(store)).map(([key]) => key)).toEqual(expected);
    const backwards = (await entriesOf(store, { reverse: true })).map(([key]) => key);
    expect(backwards).toEqual(expected.reverse());
  });

  check("a scan is a snapshot taken at the time of the call", async (store) => {
    const numbers = Array.from({ length: 500 }, (_, index) => index);
    const name = (number: number): string => String(number).padStart(4, "0");
    const oldWrites = numbers.map((number) => put(name(number), "old"));
    await store.batch(oldWrites, DURABLE);
    const before = await entriesOf(store);
    const unstartedScan = store.iterate({});
    const rangeRead = store.getRange({});
    const startedScan = store.iterate({ reverse: true });
    const scanned = [hexEntry(((await startedScan.next()) as { value: KeyValue }).value)];
    await store.batch(
      numbers.map((number) => (number % 2 === 0 ? remove(name(number)) : put(name(number), "new"))),
      DURABLE,
    );
    await store.batch([put("00005", "between"), put("z", "after")], DURABLE);
    for await (const entry of startedScan) scanned.push(hexEntry(entry));
    expect(scanned).toEqual([...before].reverse());
    expect((await collect(unstartedScan)).map(hexEntry)).toEqual(before);
    expect((await rangeRead).map(hexEntry)).toEqual(before);
    expect(await entriesOf(store)).toHaveLength(252);
  });

  check("the store remains usable after a scan is abandoned", async (store) => {
    await store.batch([put("a", "a"), put("b", "b"), put("c", "c")], NOT_DURABLE);
    for (let round = 0; round < 20; round++) {
      for await (const [key] of store.iterate({})) {
        expect(toHex(key)).toBe("61");
        break;
      }
    }
    const thrown = (async () => {
      for await (const _ of store.iterate({})) throw new Error("enough");
    })();
    await expect(thrown).rejects.toThrow("enough");
    await store.batch([put("d", "d")], DURABLE);
    expect(await entriesOf(store)).toHaveLength(4);
    await store.close();
  });

  check("an exhausted iterator stays exhausted", async (store) => {
    await store.batch([put("a", "1")], NOT_DURABLE);
    const iterator = store.iterate({});
    expect((await iterator.next()).done).toBe(false);
    expect((await iterator.next()).done).toBe(true);
    expect((await iterator.next()).done).toBe(true);
  });
}

function concurrentUse(check: DefineTest): void {
  check("concurrent batches take effect in submission order, durable or not", async (store) => {
    const pending: Promise<void>[] = [];
    for (let number = 0; number < 200; number++) {
      const writes = [
        put("last", String(number)),
        put(`own ${number}`, "x"),
        remove(`own ${number - 1}`),
      ];
      pending.push(store.batch(writes, { durable: number % 3 === 0 }));
    }
    await Promise.all(pending);
    expect(await read(store, "last")).toBe("199");
    expect(await entriesOf(store, { gte: utf8("own "), lt: utf8("own!") })).toHaveLength(1);
  });

  check("a read sees all of a batch or none of it, and batches in order", async (store) => {
    const keys = ["a", "m", "z"];
    let isWriting = true;
    const writer = (async () => {
      for (let number = 0; number < 100; number++) {
        const writes = keys.map((key) => put(key, String(number)));
        await store.batch(writes, { durable: number % 10 === 0 });
      }
    })().finally(() => {
      isWriting = false;
    });
    let newestSeen = -1;
    while (isWriting) {
      const many = await store.getMany(keys.map(utf8));
      const scanned = (await collect(store.iterate({}))).map(([, value]) => value);
      for (const values of [many.map(textOrNone), scanned.map(textOrNone)]) {
        expect(new Set(values).size).toBeLessThanOrEqual(1);
        if (values.length > 0) expect(values).toHaveLength(3);
        const number = Number(values[0] ?? -1);
        expect(number).toBeGreaterThanOrEqual(newestSeen);
        newestSeen = number;
      }
    }
    await writer;
  });

  check("a read that begins after a batch settled sees it", async (store) => {
    for (let number = 0; number < 50; number++) {
      const noise = store.batch([put("noise", String(number))], NOT_DURABLE);
      await store.batch([put("a", String(number))], { durable: number % 2 === 0 });
      expect(await read(store, "a")).toBe(String(number));
      expect(await entriesOf(store, { limit: 1 })).toEqual([["61", toHex(utf8(String(number)))]]);
      await noise;
    }
  });
}

function closing(check: DefineTest): void {
  check("close waits for submitted batches", async (store, harness) => {
    const pending = Array.from({ length: 50 }, (_, index) =>
      store.batch([put(`key ${index}`, "x")], { durable: index % 2 === 0 }),
    );
    const closed = store.close();
    await Promise.all(pending);
    await closed;
    if (!harness.persistent) return;
    expect(await entriesOf(await harness.open())).toHaveLength(50);
  });

  check("every call fails as soon as close is called", async (store) => {
    await store.batch([put("a", "1")], NOT_DURABLE);
    const before = store.iterate({});
    const closed = store.close();
    expect(await codeOf(() => collect(before))).toBe("STORE_CLOSED");
    const calls: [string, () => Promise<unknown>][] = [
      ["get", () => store.get(utf8("a"))],
      ["getNow", async () => (store.getNow ?? store.get.bind(store))(utf8("a"))],
      ["getMany", () => store.getMany([utf8("a")])],
      ["iterate", async () => collect(store.iterate({}))],
      ["getRange", () => store.getRange({})],
      ["batch", () => store.batch([put("b", "2")], DURABLE)],
      ["an empty batch", () => store.batch([], NOT_DURABLE)],
    ];
    for (const moment of ["closing", "closed"]) {
      for (const [what, call] of calls) {
        expect(await codeOf(call), `${what}, ${moment}`).toBe("STORE_CLOSED");
      }
      await closed;
    }
  });

  check("close is idempotent, even when called concurrently", async (store) => {
    await Promise.all([store.close(), store.close()]);
    await store.close();
  });

  check("data survives reopening", async (store, harness, context) => {
    if (!harness.persistent) context.skip("this store is volatile");
    await store.batch([put("a", "1"), put("b", "2")], DURABLE);
    await store.batch([put("c", "3"), remove("a")], NOT_DURABLE);
    await store.close();
    const again = await harness.open();
    expect(await entriesOf(again)).toEqual([
      ["62", "32"],
      ["63", "33"],
    ]);
    await again.batch([remove("b")], DURABLE);
    await again.close();
    expect(await entriesOf(await harness.open())).toEqual([["63", "33"]]);
  });
}

function againstModel(check: DefineTest): void {
  check("random scans match a sorted and filtered list", async (store) => {
    const property = fc.property(
      fc.array(fc.tuple(anyKey, anyValue), { maxLength: 30 }),
      fc.array(anyScan, { minLength: 1, maxLength: 8 }),
      async (entries, scanOptions) => {
        await clear(store);
        const writes = entries.map(([key, value]): Write => ({ type: "put", key, value }));
        await store.batch(writes, NOT_DURABLE);
        const model = new Map(entries.map(hexEntry));
        for (const options of scanOptions) {
          expect(await entriesOf(store, options)).toEqual(referenceScan([...model], options));
        }
      },
    );
    await fc.assert(property, { numRuns: 100 });
  });

  check("random operations match a Map", async (store) => {
    const property = fc.property(fc.array(anyOperation, { maxLength: 25 }), async (operations) => {
      await clear(store);
      const model = new Map<string, string>();
      let pending: Promise<void>[] = [];
      for (const operation of operations) {
        if (operation.type === "write") {
          pending.push(store.batch(operation.writes, { durable: operation.durable }));
          for (const write of operation.writes) applyToModel(model, write);
          continue;
        }
        await Promise.all(pending);
        pending = [];
        if (operation.type === "scan") {
          expect(await entriesOf(store, operation.options)).toEqual(
            referenceScan([...model], operation.options),
          );
        } else {
          const expected = operation.keys.map((key) => model.get(toHex(key)));
          expect((await store.getMany(operation.keys)).map(hexOrNone)).toEqual(expected);
          for (const [index, key] of operation.keys.entries()) {
            expect(hexOrNone(await store.get(key))).toBe(expected[index]);
          }
        }
      }
      await Promise.all(pending);
      expect(await entriesOf(store)).toEqual(referenceScan([...model], {}));
    });
    await fc.assert(property, { numRuns: 60 });
  });
}

/** Few different bytes and short keys, so that collisions, prefixes and neighbours are common. */
const anyKey = fc.uint8Array({ maxLength: 3 }).map((bytes) => bytes.map((byte) => byte & 0x83));
const anyValue = fc.uint8Array({ maxLength: 4 });

const anyScan: fc.Arbitrary<ScanOptions> = fc
  .tuple(
    fc.option(fc.tuple(fc.constantFrom("gte", "gt"), anyKey)),
    fc.option(fc.tuple(fc.constantFrom("lte", "lt"), anyKey)),
    fc.record(
      { reverse: fc.boolean(), limit: fc.integer({ min: 0, max: 12 }) },
      { requiredKeys: [] },
    ),
  )
  .map(([lower, upper, rest]) => ({
    ...rest,
    ...(lower && { [lower[0]]: lower[1] }),
    ...(upper && { [upper[0]]: upper[1] }),
  }));

const anyWrite: fc.Arbitrary<Write> = fc.oneof(
  fc.record({ type: fc.constant("put" as const), key: anyKey, value: anyValue }),
  fc.record({ type: fc.constant("delete" as const), key: anyKey }),
);

const writeOperation = fc.record({
  type: fc.constant("write" as const),
  writes: fc.array(anyWrite, { maxLength: 6 }),
  durable: fc.boolean(),
});
const anyOperation = fc.oneof(
  { weight: 3, arbitrary: writeOperation },
  fc.record({ type: fc.constant("get" as const), keys: fc.array(anyKey, { maxLength: 5 }) }),
  fc.record({ type: fc.constant("scan" as const), options: anyScan }),
);

function applyToModel(model: Map<string, string>, write: Write): void {
  if (write.type === "put") model.set(toHex(write.key), toHex(write.value));
  else model.delete(toHex(write.key));
}

/** Reference implementation of a scan. Hex strings sort like the bytes that they encode. */
export function referenceScan<V>(
  entries: readonly [string, V][],
  options: ScanOptions,
): [string, V][] {
  const [gte, gt, lt, lte] = [options.gte, options.gt, options.lt, options.lte].map(hexOrNone);
  const matching = entries
    .filter(([key]) => (gte === undefined || key >= gte) && (gt === undefined || key > gt))
    .filter(([key]) => (lte === undefined || key <= lte) && (lt === undefined || key < lt))
    .sort(([left], [right]) => (left < right ? -1 : 1));
  return (options.reverse ? matching.reverse() : matching).slice(0, options.limit);
}

function* everyScan(bounds: readonly (string | undefined)[]): Iterable<ScanOptions> {
  for (const low of bounds) {
    for (const high of bounds) {
      for (const [lower, upper] of [
        ["gte", "lt"],
        ["gt", "lte"],
      ] as const) {
        const range = {
          ...(low !== undefined && { [lower]: Buffer.from(low, "hex") }),
          ...(high !== undefined && { [upper]: Buffer.from(high, "hex") }),
        };
        for (const reverse of [false, true]) {
          yield { ...range, reverse };
          for (const limit of [0, 1, 3]) yield { ...range, reverse, limit };
        }
      }
    }
  }
}

export function put(key: string, value: string): Write {
  return { type: "put", key: utf8(key), value: utf8(value) };
}

/** A write whose key and value are both these bytes. */
function putHex(hex: string): Write {
  return { type: "put", key: Buffer.from(hex, "hex"), value: Buffer.from(hex, "hex") };
}

function remove(key: string): Write {
  return { type: "delete", key: utf8(key) };
}

async function read(store: KvStore, key: string): Promise<string | undefined> {
  return textOrNone(await store.get(utf8(key)));
}

export async function collect(entries: AsyncIterable<KeyValue>): Promise<KeyValue[]> {
  const list: KeyValue[] = [];
  for await (const entry of entries) list.push(entry);
  return list;
}

/** Scans with both `iterate` and `getRange`, and checks that they agree. */
async function entriesOf(store: KvStore, options: ScanOptions = {}): Promise<[string, string][]> {
  const entries = (await collect(store.iterate(options))).map(hexEntry);
  expect((await store.getRange(options)).map(hexEntry)).toEqual(entries);
  return entries;
}

async function clear(store: KvStore): Promise<void> {
  const entries = await collect(store.iterate({}));
  const deletes = entries.map(([key]): Write => ({ type: "delete", key }));
  await store.batch(deletes, NOT_DURABLE);
}

function hexEntry([key, value]: KeyValue): [string, string] {
  return [toHex(key), toHex(value)];
}

function hexOrNone(bytes: Uint8Array | undefined): string | undefined {
  return bytes && toHex(bytes);
}

function textOrNone(bytes: Uint8Array | undefined): string | undefined {
  return bytes && Buffer.from(bytes).toString();
}

async function codeOf(call: () => Promise<unknown>): Promise<string> {
  try {
    await call();
    return "no error";
  } catch (error) {
    return isClusterError(error) ? error.code : String(error);
  }
}
