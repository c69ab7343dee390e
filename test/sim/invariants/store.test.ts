/** The checksummed store must detect lost batches and corrupt values (invariant D4). */
import { describe, expect, test } from "vitest";
import { decodeUtf8, utf8 } from "../../../cluster/base/bytes.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import { createPrng, type Prng, randomChance, randomInt } from "../../../cluster/base/prng.ts";
import {
  type ChecksummedStore,
  openChecksummedStore,
} from "../../../cluster/kv/checksummed-store.ts";
import type { Write } from "../../../cluster/kv/store.ts";
import { type DiskFaults, NO_DISK_FAULTS } from "../engine/disk.ts";
import { DiskFixture } from "../engine/disk-fixture.ts";
import { seedsUpTo } from "../engine/seeds.ts";

const DURABLE = { durable: true };
const EVERY_SEED = seedsUpTo(100);
const OPTIONS = { name: "the store", remedy: "rejoin" };

class Machine extends DiskFixture {
  async open(): Promise<ChecksummedStore> {
    const inner = await this.waitFor(this.disk.open());
    return this.waitFor(openChecksummedStore(inner, OPTIONS));
  }

  /** Crashes and reopens the store. Returns its keys, or the error code if it fails to open. */
  async restart(): Promise<string> {
    this.disk.crash();
    try {
      return (await this.keys(await this.open())).join(" ");
    } catch (error) {
      if (isClusterError(error)) return error.code;
      throw error;
    }
  }

  async keys(store: ChecksummedStore): Promise<string[]> {
    const keys: string[] = [];
    const collect = async (): Promise<void> => {
      for await (const [key] of store.iterate({})) keys.push(decodeUtf8(key));
    };
    await this.waitFor(collect());
    return keys;
  }
}

function put(key: string): Write {
  return { type: "put", key: utf8(key), value: utf8(`value of ${key}`) };
}

/** Writes three batches, then corrupts one durable log record. */
async function afterLostRecord(seed: number): Promise<string> {
  const machine = new Machine(seed);
  const store = await machine.open();
  for (const key of ["1", "2", "3"]) await machine.waitFor(store.batch([put(key)], DURABLE));
  expect(machine.disk.corruptRecord()).toBe(true);
  return machine.restart();
}

test("a lost synced batch is noticed at the next open, unless it is the newest", async () => {
  const outcomes = await Promise.all(EVERY_SEED.map((seed) => afterLostRecord(seed)));
  expect(new Set(outcomes)).toEqual(new Set(["STORE_CORRUPT", "1 2"]));
});

describe("a corrupt value", () => {
  const read = async (faults: Partial<DiskFaults>): Promise<string> => {
    const machine = new Machine(1);
    const store = await machine.open();
    await machine.waitFor(store.batch([put("a")], DURABLE));
    machine.disk.setFaults({ ...NO_DISK_FAULTS, ...faults });
    try {
      const value = await machine.waitFor(store.get(utf8("a")));
      return value === undefined ? "absent" : Buffer.from(value).toString("latin1");
    } catch (error) {
      return isClusterError(error) ? `${error.code}: ${error.message}` : String(error);
    }
  };

  test.each([
    ["from a transient bit flip", { bitFlipChance: 1 }],
    ["from bit rot on disk", { bitRotChance: 1 }],
  ])("%s is rejected", async (_, faults) => {
    expect(await read(faults)).toMatch(/^STORE_CORRUPT: the store: .*"a".*rejoin$/);
    expect(await read({})).toBe("value of a");
  });

  test("in a bookkeeping record prevents the store from opening", async () => {
    const machine = new Machine(1);
    await machine.open();
    // A new store holds only its own bookkeeping records.
    expect(machine.disk.rotValue()).toBe(true);
    expect(await machine.restart()).toBe("STORE_CORRUPT");
  });
});

/**
 * Writes concurrent batches, durable or not, each with its own key, and checks them after crashes.
 */
class History {
  readonly #machine: Machine;
  readonly #prng: Prng;
  #store: ChecksummedStore;
  /** The durable batches in submission order, and whether each was acknowledged. */
  readonly #submitted: { key: string; isAcknowledged: boolean }[] = [];
  #count = 0;

  constructor(machine: Machine, prng: Prng, store: ChecksummedStore) {
    this.#machine = machine;
    this.#prng = prng;
    this.#store = store;
  }

  async write(): Promise<void> {
    const batches = Array.from({ length: 1 + randomInt(this.#prng, 4) }, () => {
      this.#count += 1;
      const key = String(this.#count).padStart(6, "0");
      const durable = randomChance(this.#prng, 0.7);
      const entry = { key, isAcknowledged: false };
      if (durable) this.#submitted.push(entry);
      return this.#store.batch([put(key)], { durable }).then(() => {
        entry.isAcknowledged = true;
      });
    });
    if (randomChance(this.#prng, 0.8)) await this.#machine.waitFor(Promise.all(batches));
  }

  /** Returns whether acknowledged batches were lost, or undefined if the store fails to open. */
  async crash(): Promise<"complete" | "truncated" | undefined> {
    await this.#machine.scheduler.run(
      () => false,
      this.#machine.scheduler.nowMs + randomInt(this.#prng, 3),
    );
    this.#machine.disk.crash();
    try {
      this.#store = await this.#machine.open();
    } catch (error) {
      if (isClusterError(error, "STORE_CORRUPT")) return undefined;
      throw error;
    }
    const found = new Set(await this.#machine.keys(this.#store));
    const firstLost = this.#submitted.findIndex(({ key }) => !found.has(key));
    if (firstLost === -1) return "complete";
    const lost = this.#submitted.splice(firstLost);
    expect(lost.filter(({ key }) => found.has(key))).toEqual([]);
    return lost.some(({ isAcknowledged }) => isAcknowledged) ? "truncated" : "complete";
  }
}

async function run(seed: number, corruptionChance: number): Promise<string[]> {
  const prng = createPrng(seed);
  const machine = new Machine(seed + 1000);
  const history = new History(machine, prng, await machine.open());
  const outcomes: string[] = [];
  for (let restart = 0; restart < 6; restart++) {
    for (let step = randomInt(prng, 120); step > 0; step--) await history.write();
    const isCorrupted = randomChance(prng, corruptionChance) && machine.disk.corruptRecord();
    const outcome = await history.crash();
    outcomes.push(`${isCorrupted ? "corrupt" : "clean"} ${outcome ?? "rejected"}`);
    if (outcome === undefined) break;
  }
  return outcomes;
}

describe("across repeated crashes", () => {
  test("no acknowledged batch is lost and the store always opens", async () => {
    for (const seed of EVERY_SEED.slice(0, 30)) {
      expect(new Set(await run(seed, 0))).toEqual(new Set(["clean complete"]));
    }
  });

  test("even with corruption, a durable batch never survives without its predecessors", async () => {
    const seen = new Set<string>();
    for (const seed of EVERY_SEED.slice(0, 60)) {
      for (const outcome of await run(seed, 0.3)) seen.add(outcome);
    }
    // The corrupted record may belong to a non-durable batch, so other outcomes can occur too.
    expect([...seen].toSorted()).toEqual(
      expect.arrayContaining(["corrupt rejected", "clean complete"]),
    );
    expect(seen).not.toContain("clean rejected");
    expect(seen).not.toContain("clean truncated");
  });
});
