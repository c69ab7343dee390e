/** Changes the data and omaps of a set of objects, and compares every read with a model. */

import type { ClusterClient } from "../../../client/cluster-client.ts";
import type { ListCursor } from "../../../client/list-page.ts";
import { decodeUtf8Lossy, EMPTY_BYTES, equalBytes, utf8 } from "../../../cluster/base/bytes.ts";
import { messageOf } from "../../../cluster/base/error.ts";
import type { PoolId } from "../../../cluster/base/ids.ts";
import {
  type Prng,
  randomBytes,
  randomChance,
  randomInt,
  randomPick,
} from "../../../cluster/base/prng.ts";
import type { ObjectStep, StepResult } from "../../../cluster/message/osd-op.ts";

export const PG_COUNT = 4;
const PAGE_SIZES = [3, 1_000];
const NAMES = Array.from({ length: 32 }, (_, index) => `object-${index}`);
const OMAP_KEYS = Array.from({ length: 16 }, (_, index) => `key-${index}`);
/** Inline, journaled, and written directly to the blob store. */
const DATA_SIZES = [100, 100, 100, 6_000, 6_000, 40_000, 140_000];
/** Inline, and in an extent. */
const VALUE_SIZES = [40, 40, 200, 1_500];
const READ_ALL: readonly ObjectStep[] = [
  { type: "read", offset: 0, length: 1 << 20 },
  { type: "getOmapValues", keys: OMAP_KEYS.map(utf8) },
  { type: "getRange", from: EMPTY_BYTES, until: undefined, limit: 1_000 },
];

interface Change {
  readonly steps: readonly ObjectStep[];
  readonly data: Uint8Array;
}

const REMOVAL: Change = { steps: [{ type: "remove" }], data: EMPTY_BYTES };

interface Content {
  data: Uint8Array;
  readonly omap: Map<string, Uint8Array>;
}

export class Workload {
  readCount = 0;
  /** Describes each read that failed or differed from the model. */
  readonly wrongReads: string[] = [];
  readonly #client: ClusterClient;
  readonly #pool: PoolId;
  readonly #prng: Prng;
  readonly #isErasureCoded: boolean;
  readonly #model = new Map<string, Content>();

  constructor(client: ClusterClient, pool: PoolId, prng: Prng) {
    this.#client = client;
    this.#pool = pool;
    this.#prng = prng;
    this.#isErasureCoded = client.isErasureCoded(pool);
  }

  /** Changes about this share of the objects. Rejects unless every write is acknowledged. */
  async write(share: number): Promise<void> {
    const names = NAMES.filter(() => randomChance(this.#prng, share));
    await Promise.all(
      names.map(async (object) => {
        const changes = this.#isErasureCoded ? this.#replace(object) : [this.#change(object)];
        for (const { steps, data } of changes) {
          const result = await this.#client.operate({ pool: this.#pool, object }, steps, { data });
          if (result.type === "failed")
            throw new Error(`cannot write ${object}: ${JSON.stringify(result.failure)}`);
        }
      }),
    );
  }

  /** Lists the pool and reads every name, including deleted ones. Rejects if a result is wrong. */
  async verify(): Promise<void> {
    await this.#verifyListing();
    await Promise.all(
      NAMES.map(async (object) => {
        const expected = this.#model.get(object);
        const steps = this.#isErasureCoded ? READ_ALL.slice(0, 1) : READ_ALL;
        if (this.#isErasureCoded && expected) await this.#readDirectly(object, expected);
        else if (expected) await this.#readBlock(object, expected);
        const result = await this.#client.operate({ pool: this.#pool, object }, steps);
        if (result.type === "failed") {
          const { code } = result.failure;
          return this.#record(code === "NOT_FOUND" && !expected, `${object}: ${code}`);
        }
        const isSame =
          expected !== undefined &&
          equalBytes(result.data, expected.data) &&
          result.results.slice(1).every((each) => hasOmap(each, expected));
        this.#record(isSame, `${object}: wrong content`);
      }),
    );
    if (this.wrongReads.length > 0) throw new Error(this.wrongReads.join("\n"));
  }

  async #verifyListing(): Promise<void> {
    const limit = randomPick(this.#prng, PAGE_SIZES);
    const report = [`${new Date().toISOString()} listing in pages of ${limit}`];
    const listed: string[] = [];
    let cursor: ListCursor | undefined;
    do {
      const page = await this.#client.list(this.#pool, { limit, ...(cursor && { cursor }) });
      const entries = page.objects.map(({ name, size }) => `${name} (${size} bytes)`);
      report.push(`${new Date().toISOString()} page: ${entries.join(", ")}`);
      listed.push(...page.objects.map(({ name }) => name));
      cursor = page.cursor;
    } while (cursor !== undefined);
    const omitted = [...this.#model.keys()].filter((name) => !listed.includes(name));
    const deleted = listed.filter((name) => !this.#model.has(name));
    const repeated = listed.filter((name, index) => listed.indexOf(name) < index);
    const isCorrect = omitted.length + deleted.length + repeated.length === 0;
    report.push(`omitted [${omitted}], deleted [${deleted}], repeated [${repeated}]`);
    for (let seed = 0; !isCorrect && seed < PG_COUNT; seed++)
      report.push(await this.#client.describePg({ pool: this.#pool, seed }).catch(messageOf));
    this.#record(isCorrect, report.join("\n"));
  }

  /** A small read is verified by part checksums. It must come before a full read repairs the object. */
  async #readBlock(object: string, { data }: Content): Promise<void> {
    const [offset, length] = [randomInt(this.#prng, data.length + 1), 4096];
    const steps = [{ type: "read", offset, length }] as const;
    const result = await this.#client.operate({ pool: this.#pool, object }, steps);
    const block = data.subarray(offset, offset + length);
    this.#record(
      result.type === "done" && equalBytes(result.data, block),
      `${object}: wrong block`,
    );
  }

  /** Names are reused here, but one damaged OSD cannot supply all fragments of an old version. */
  async #readDirectly(object: string, { data }: Content): Promise<void> {
    const range = { size: data.length, offset: 0, length: data.length };
    const result = await this.#client.readImmutable({ pool: this.#pool, object }, range);
    const isSame = result.type !== "failed" && Buffer.concat(result.chunks).equals(data);
    this.#record(isSame, `${object}: wrong direct read`);
  }

  /** Deletes an erasure-coded object, and usually creates it again. Updates the model. */
  #replace(object: string): Change[] {
    const removal = this.#model.delete(object) ? [REMOVAL] : [];
    if (randomChance(this.#prng, 0.15)) return removal;
    const data = randomBytes(this.#prng, 2 * randomPick(this.#prng, DATA_SIZES));
    this.#model.set(object, { data, omap: new Map() });
    return [...removal, { steps: [{ type: "writeFull", length: data.length }], data }];
  }

  #record(isCorrect: boolean, problem: string): void {
    this.readCount += 1;
    if (!isCorrect) this.wrongReads.push(problem);
  }

  /** Updates the model. The changes are partial, so a write on top of a wrong state shows. */
  #change(object: string): Change {
    const prng = this.#prng;
    if (randomChance(prng, 0.15) && this.#model.delete(object)) return REMOVAL;
    const content = this.#model.get(object) ?? { data: EMPTY_BYTES, omap: new Map() };
    this.#model.set(object, content);
    const removed = randomPick(prng, OMAP_KEYS);
    content.omap.delete(removed);
    const entries = OMAP_KEYS.filter(() => randomChance(prng, 0.2)).map((key) => {
      const value = randomBytes(prng, randomPick(prng, VALUE_SIZES));
      content.omap.set(key, value);
      return { key: utf8(key), value };
    });
    const steps: ObjectStep[] = [
      { type: "create", isExclusive: false },
      { type: "removeOmapKeys", keys: [utf8(removed)] },
      { type: "setOmapValues", entries },
    ];
    if (randomChance(prng, 0.4)) return { steps, data: EMPTY_BYTES };
    const old = content.data;
    const data = randomBytes(prng, randomPick(prng, DATA_SIZES));
    const offset = randomInt(prng, old.length + 1);
    content.data = Buffer.concat([
      old.subarray(0, offset),
      data,
      old.subarray(offset + data.length),
    ]);
    return { steps: [...steps, { type: "write", offset, length: data.length }], data };
  }
}

function hasOmap(result: StepResult, { omap }: Content): boolean {
  return (
    result.type === "entries" &&
    result.entries.length === omap.size &&
    result.entries.every(({ key, value }) =>
      equalBytes(value, omap.get(decodeUtf8Lossy(key)) ?? EMPTY_BYTES),
    )
  );
}
