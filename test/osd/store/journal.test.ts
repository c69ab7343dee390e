import { expect, test } from "vitest";
import { AssertionError } from "../../../cluster/base/assert.ts";
import { createPrng, type Prng, randomBytes, randomInt } from "../../../cluster/base/prng.ts";
import { bytes, decode } from "../../../cluster/wire/codec.ts";
import { findEntries, type Journal, openJournal } from "../../../osd/store/journal.ts";
import { BLOCK_BYTES } from "../../../osd/store/journal-block.ts";
import type { JournalFile } from "../../../osd/store/journal-file.ts";

const ID = 7n;
const BLOCKS = 16;

/** A file that can lose power during a write, which then persists a random subset of its blocks. */
class TornFile implements JournalFile {
  readonly id = ID;
  readonly size = BLOCKS * BLOCK_BYTES;
  readonly contents = new Uint8Array(this.size);
  readonly #prng: Prng;
  losesPower = false;

  constructor(prng: Prng) {
    this.#prng = prng;
  }

  async read(): Promise<Uint8Array> {
    return this.contents.slice();
  }

  async write(at: number, written: Uint8Array): Promise<void> {
    for (let from = 0; from < written.byteLength; from += BLOCK_BYTES) {
      if (this.losesPower && randomInt(this.#prng, 2) === 0) continue;
      this.contents.set(written.subarray(from, from + BLOCK_BYTES), at + from);
    }
    if (this.losesPower) throw new Error("power lost");
  }

  async close(): Promise<void> {}
}

async function reopen(file: JournalFile, released: number) {
  const { journal, entries, problem } = await openJournal(file, released);
  const found = entries.map(({ sequence, body }) => [sequence, decode(bytes, body)] as const);
  return { journal, problem, found };
}

function randomBody(prng: Prng, journal: Journal): Uint8Array {
  return randomBytes(prng, randomInt(prng, journal.maxBodyBytes - 4));
}

/** Appends, releases and loses power at random, and checks the entries found after each restart. */
async function crashRepeatedly(seed: number): Promise<void> {
  const prng = createPrng(seed);
  const file = new TornFile(prng);
  const appended: Uint8Array[] = [];
  let released = 0;
  for (let restart = 0; restart < 20; restart++) {
    const { journal, problem, found } = await reopen(file, released);
    expect(problem).toBeUndefined();
    const missing = appended.length - released;
    // The interrupted append may have been persisted in full.
    expect([missing, missing + 1]).toContain(found.length);
    appended.splice(released, missing, ...found.map(([, body]) => body));
    expect(found.map(([sequence]) => sequence)).toEqual(
      found.map((_, index) => released + index + 1),
    );
    for (let step = randomInt(prng, 20); step > 0; step--) {
      const body = randomBody(prng, journal);
      if (!journal.hasSpace(body.byteLength + 4)) {
        released += 1 + randomInt(prng, appended.length - released);
        journal.release(released);
        continue;
      }
      await journal.append(bytes, body);
      appended.push(body);
    }
    file.losesPower = true;
    const last = randomBody(prng, journal);
    if (journal.hasSpace(last.byteLength + 4)) {
      await expect(journal.append(bytes, last)).rejects.toThrow("power lost");
    }
    file.losesPower = false;
  }
}

test.each([1, 2, 3, 4, 5])("reopening finds all unreleased entries: seed %i", crashRepeatedly);

async function createFilledFile(): Promise<TornFile> {
  const file = new TornFile(createPrng(1));
  const { journal } = await openJournal(file, 0);
  for (const byte of [1, 2, 3, 4]) await journal.append(bytes, Buffer.of(byte));
  return file;
}

test("a bad entry is corruption in the middle and a torn write at the end", async () => {
  const file = await createFilledFile();
  file.contents[2 * BLOCK_BYTES] = 99;
  expect((await reopen(file, 0)).problem).toBe("a journal entry is corrupt");
  expect((await reopen(file, 3)).problem).toBeUndefined();
  const torn = await createFilledFile();
  torn.contents[3 * BLOCK_BYTES] = 99;
  expect(await reopen(torn, 2)).toMatchObject({
    problem: undefined,
    found: [[3, Uint8Array.of(3)]],
  });
});

test("detects a journal that is older than its store or has another ID", async () => {
  const file = await createFilledFile();
  expect((await reopen(file, 4)).problem).toBeUndefined();
  expect((await reopen(file, 5)).problem).toContain("older than the store");
  expect(findEntries(file.contents, 8n)).toEqual([]);
});

test("appending to a full journal is an assertion failure", async () => {
  const { journal } = await openJournal(new TornFile(createPrng(1)), 0);
  const body = new Uint8Array(journal.maxBodyBytes - 4);
  for (let count = 0; count < 4; count++) await journal.append(bytes, body);
  expect(journal.hasSpace(1)).toBe(false);
  await expect(journal.append(bytes, body)).rejects.toThrow(AssertionError);
});
