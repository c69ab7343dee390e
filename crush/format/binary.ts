/**
 * The binary CRUSH map format, as in Ceph's CrushWrapper::encode.
 *
 *   u32 magic   s32 slots   u32 rules   s32 max_devices
 *   per slot    u32 alg (0: empty)
 *               s32 id  u16 type  u8 alg  u8 hash  u32 weight  u32 size  s32 items[size]
 *               uniform: u32 weight
 *               list:    (u32 weight, u32 sum)[size]
 *               tree:    u8 count  u32 nodes[count]
 *               straw:   (u32 weight, u32 straw)[size]
 *               straw2:  u32 weight[size]
 *   per rule    u32 exists (0: nothing follows)
 *               u32 count  u8 ruleset  u8 type  u8 min_size  u8 max_size
 *               (u32 op, s32 arg1, s32 arg2)[count]
 *   names       of types, items and rules: tables of s32 and text
 *   tunables    in groups, as releases added them
 *   classes     item classes: table of s32 · names: table of text · shadows: table of tables
 *   choose_args u32 count, per set
 *               s64 key  u32 count, per bucket
 *               u32 slot  u32 count  (u32 size  u32 weight[size])[count]  u32 size  s32 ids[size]
 *
 * A map from an older release may end after any group of tunables or after the classes; missing
 * fields get their legacy values. Newer releases append two tunables for MSR rules, which this
 * mapper does not support and skips.
 */

import {
  MAX_BUCKETS,
  MAX_CHOOSE_ARGS,
  MAX_POSITIONS,
  MAX_RULES,
  MAX_STEPS,
} from "../map/limits.ts";
import { MAX_BUCKET_ITEMS } from "../map/make-bucket.ts";
import { MapDraft } from "../map/map-draft.ts";
import {
  ALGORITHM,
  type Algorithm,
  type BucketArgs,
  type ChooseArgs,
  type CrushBucket,
  type CrushMap,
  type Rule,
  type RuleStep,
  slotOf,
  type Tunables,
} from "../map/types.ts";
import { findProblem } from "../map/validate.ts";
import {
  type BinaryCodec,
  ByteReader,
  ByteWriter,
  fixedArray,
  list,
  nameAfterKey,
  record,
  s32,
  s64,
  table,
  text,
  u8,
  u16,
  u32,
} from "./binary-codec.ts";

const ALGORITHM_NAMES = new Map<number, Algorithm>(
  Object.entries(ALGORITHM).map(([name, number]) => [number, name as Algorithm]),
);

interface BucketHeader {
  readonly id: number;
  readonly type: number;
  readonly alg: number;
  readonly hash: number;
  readonly weight: number;
  readonly items: readonly number[];
}

const bucketHeader = record<BucketHeader>({
  id: s32,
  type: u16,
  alg: u8,
  hash: u8,
  weight: u32,
  items: list(u32, s32, { minSize: 4, maxCount: MAX_BUCKET_ITEMS }),
});

const nodeWeights = list(u8, u32, { minSize: 4, maxCount: 255 });

/** Codec for the possibly empty slot of bucket `-1 - slot`. Without `slot`, any ID is accepted. */
export function bucketCodec(slot?: number): BinaryCodec<CrushBucket | undefined> {
  const expectedId = slot === undefined ? undefined : -1 - slot;
  return {
    read: (input) => readBucket(input, expectedId),
    write: writeBucket,
  };
}

function readBucket(input: ByteReader, expectedId?: number): CrushBucket | undefined {
  const { offset } = input;
  const algCode = u32.read(input);
  if (algCode === 0) return undefined;
  const alg = ALGORITHM_NAMES.get(algCode);
  if (alg === undefined) {
    throw input.error("MALFORMED", `unknown bucket algorithm ${algCode}`, offset);
  }
  const { id, type, alg: headerAlg, hash, weight, items } = bucketHeader.read(input);
  if (expectedId !== undefined && id !== expectedId) {
    throw input.error("MALFORMED", `the slot of bucket ${expectedId} holds bucket ${id}`, offset);
  }
  if (headerAlg !== algCode) {
    const message = `bucket ${id} has two algorithms, ${algCode} and ${headerAlg}`;
    throw input.error("MALFORMED", message, offset);
  }
  return readWeights(input, { id, type, hash, weight, items }, alg);
}

function readWeights(
  input: ByteReader,
  base: Omit<BucketHeader, "alg">,
  alg: Algorithm,
): CrushBucket {
  const count = base.items.length;
  switch (alg) {
    case "uniform":
      return { ...base, alg, itemWeight: u32.read(input) };
    case "list": {
      const [itemWeights, sumWeights] = readPairs(input, count);
      return { ...base, alg, itemWeights, sumWeights };
    }
    case "tree": {
      const { offset } = input;
      const nodes = nodeWeights.read(input);
      if (isValidTreeSize(count, nodes.length)) return { ...base, alg, nodeWeights: nodes };
      const message = `a tree of ${count} items cannot have ${nodes.length} nodes`;
      throw input.error("MALFORMED", message, offset);
    }
    case "straw": {
      const [itemWeights, straws] = readPairs(input, count);
      return { ...base, alg, itemWeights, straws };
    }
    case "straw2":
      input.checkCount(count, 4, MAX_BUCKET_ITEMS);
      return { ...base, alg, itemWeights: fixedArray(u32, count).read(input) };
  }
}

function writeBucket(output: ByteWriter, bucket: CrushBucket | undefined): void {
  const algCode = bucket === undefined ? 0 : ALGORITHM[bucket.alg];
  u32.write(output, algCode);
  if (bucket === undefined) return;
  bucketHeader.write(output, { ...bucket, alg: algCode });
  switch (bucket.alg) {
    case "uniform":
      u32.write(output, bucket.itemWeight);
      break;
    case "list":
      writePairs(output, bucket.itemWeights, bucket.sumWeights);
      break;
    case "tree":
      nodeWeights.write(output, bucket.nodeWeights);
      break;
    case "straw":
      writePairs(output, bucket.itemWeights, bucket.straws);
      break;
    case "straw2":
      fixedArray(u32, bucket.items.length).write(output, bucket.itemWeights);
      break;
  }
}

/** Items are the leaves, which are the odd-numbered nodes. */
function isValidTreeSize(itemCount: number, nodeCount: number): boolean {
  const isPowerOfTwo = (nodeCount & (nodeCount - 1)) === 0;
  return isPowerOfTwo && (itemCount === 0 || nodeCount >= 2 * itemCount);
}

function readPairs(input: ByteReader, count: number): [left: number[], right: number[]] {
  input.checkCount(count, 8, MAX_BUCKET_ITEMS);
  const left: number[] = [];
  const right: number[] = [];
  for (let index = 0; index < count; index += 1) {
    left.push(u32.read(input));
    right.push(u32.read(input));
  }
  return [left, right];
}

function writePairs(output: ByteWriter, left: readonly number[], right: readonly number[]): void {
  for (const [index, value] of left.entries()) {
    u32.write(output, value);
    u32.write(output, right[index] ?? 0);
  }
}

const MAGIC = 0x00010000;

/** Size of the msr_descents and msr_collision_tries tunables, which the decoder skips. */
const MSR_TUNABLES_SIZE = 8;

const ruleHeader = record<Omit<Rule, "steps">>({ ruleset: u8, type: u8, minSize: u8, maxSize: u8 });
const ruleStep = record<RuleStep>({ op: u32, arg1: s32, arg2: s32 });

/** In the encoding, the step count comes before the rule header, and the steps come after it. */
export const ruleCodec: BinaryCodec<Rule | undefined> = {
  read(input) {
    if (u32.read(input) === 0) return undefined;
    const count = u32.read(input);
    const header = ruleHeader.read(input);
    input.checkCount(count, 12, MAX_STEPS);
    return { ...header, steps: fixedArray(ruleStep, count).read(input) };
  },
  write(output, rule) {
    u32.write(output, rule === undefined ? 0 : 1);
    if (rule === undefined) return;
    u32.write(output, rule.steps.length);
    ruleHeader.write(output, rule);
    fixedArray(ruleStep, rule.steps.length).write(output, rule.steps);
  },
};

const names = table(s32, nameAfterKey);
const classNames = table(s32, text);
const itemClasses = table(s32, s32);
const classBuckets = table(s32, table(s32, s32));

interface SlotArgs extends BucketArgs {
  readonly slot: number;
}

interface ChooseArgsSet {
  readonly key: number;
  readonly buckets: readonly SlotArgs[];
}

const weightSet = list(u32, u32, { minSize: 4, maxCount: MAX_BUCKET_ITEMS });
const args = {
  weightSets: list(u32, weightSet, { minSize: 4, maxCount: MAX_POSITIONS }),
  ids: list(u32, s32, { minSize: 4, maxCount: MAX_BUCKET_ITEMS }),
};
export const bucketArgsCodec: BinaryCodec<BucketArgs> = record<BucketArgs>(args);
const slotArgs = record<SlotArgs>({ slot: u32, ...args });
const chooseArgsSets = list<ChooseArgsSet>(
  u32,
  record({
    key: s64,
    buckets: list(u32, slotArgs, { minSize: 12, maxCount: MAX_BUCKETS }),
  }),
  { minSize: 12, maxCount: MAX_CHOOSE_ARGS },
);

/** Each group was added by one Ceph release. A map contains a prefix of this list. */
const TUNABLE_GROUPS: readonly (readonly [BinaryCodec<number>, keyof Tunables])[][] = [
  [
    [u32, "chooseLocalTries"],
    [u32, "chooseLocalFallbackTries"],
    [u32, "chooseTotalTries"],
  ],
  [[u32, "chooseleafDescendOnce"]],
  [[u8, "chooseleafVaryR"]],
  [[u8, "strawCalcVersion"]],
  [[u32, "allowedBucketAlgs"]],
  [[u8, "chooseleafStable"]],
];

/** Produces the same bytes as Ceph 16 (Pacific). */
export function encodeBinary(map: CrushMap): Uint8Array {
  const output = new ByteWriter();
  u32.write(output, MAGIC);
  s32.write(output, map.buckets.length);
  u32.write(output, map.rules.length);
  s32.write(output, map.maxDevices);
  for (const [slot, bucket] of map.buckets.entries()) bucketCodec(slot).write(output, bucket);
  for (const rule of map.rules) ruleCodec.write(output, rule);
  names.write(output, map.typeNames);
  names.write(output, map.itemNames);
  names.write(output, map.ruleNames);
  for (const [codec, tunable] of TUNABLE_GROUPS.flat()) codec.write(output, map.tunables[tunable]);
  itemClasses.write(output, map.itemClasses);
  classNames.write(output, map.classNames);
  classBuckets.write(output, map.classBuckets);
  chooseArgsSets.write(output, toChooseArgsSets(map));
  return output.finish();
}

/** Decodes and validates a map. Throws CrushError with the offset of the problem. */
export function decodeBinary(bytes: Uint8Array): CrushMap {
  const input = new ByteReader(bytes);
  const draft = new MapDraft();
  if (u32.read(input) !== MAGIC) {
    throw input.error("MALFORMED", "bad magic: a binary map must start with 00 00 01 00", 0);
  }
  const slotCount = u32.read(input);
  const ruleCount = u32.read(input);
  // Skip max_devices, which is recomputed from the map's contents.
  s32.read(input);
  input.checkCount(slotCount, 4, MAX_BUCKETS);
  const readSlot = (slot: number) => bucketCodec(slot).read(input);
  const bucketOffsets = readSlots(input, draft.buckets, slotCount, readSlot);
  input.checkCount(ruleCount, 4, MAX_RULES);
  const ruleOffsets = readSlots(input, draft.rules, ruleCount, () => ruleCodec.read(input));
  copyEntries(draft.typeNames, names.read(input));
  copyEntries(draft.itemNames, names.read(input));
  copyEntries(draft.ruleNames, names.read(input));
  readOptionalSections(input, draft);
  const map = draft.finish();
  const problem = findProblem(map);
  if (problem === undefined) return map;
  const { code, message, location } = problem;
  const offset =
    "ruleId" in location ? ruleOffsets[location.ruleId] : bucketOffsets[slotOf(location.bucketId)];
  throw input.error(code, message, offset);
}

/** Appends `count` entries to `target`. Returns their offsets, for errors that validation finds. */
function readSlots<T>(input: ByteReader, target: T[], count: number, read: (slot: number) => T) {
  return Array.from({ length: count }, (_, slot) => {
    const { offset } = input;
    target.push(read(slot));
    return offset;
  });
}

function readOptionalSections(input: ByteReader, draft: MapDraft): void {
  const tunables: { -readonly [K in keyof Tunables]?: number } = {};
  for (const group of TUNABLE_GROUPS) {
    if (input.isAtEnd) break;
    for (const [codec, tunable] of group) tunables[tunable] = codec.read(input);
  }
  draft.tunables = { ...draft.tunables, ...tunables };
  if (input.isAtEnd) return;
  copyEntries(draft.itemClasses, itemClasses.read(input));
  copyEntries(draft.classNames, classNames.read(input));
  for (const [id, shadows] of classBuckets.read(input))
    draft.classBuckets.set(id, new Map(shadows));
  if (input.isAtEnd) return;
  const { offset } = input;
  for (const { key, buckets } of chooseArgsSets.read(input)) {
    draft.chooseArgs.set(key, toChooseArgs(input, draft, buckets, offset));
  }
  if (input.isAtEnd) return;
  input.skip(MSR_TUNABLES_SIZE, "the last group of tunables");
  if (!input.isAtEnd) throw input.error("MALFORMED", "trailing bytes after the end of the map");
}

/** As in Ceph, choose_args are dropped for buckets other than straw2. */
function toChooseArgs(
  input: ByteReader,
  draft: MapDraft,
  slots: readonly SlotArgs[],
  offset: number,
): ChooseArgs {
  const args = new Map<number, BucketArgs>();
  for (const { slot, weightSets, ids } of slots) {
    const bucket = draft.buckets[slot];
    if (bucket?.alg !== "straw2") continue;
    const lists = ids.length > 0 ? [...weightSets, ids] : weightSets;
    if (lists.some(({ length }) => length !== bucket.items.length)) {
      const message = `the choose_args of bucket ${bucket.id} do not match its size`;
      throw input.error("MALFORMED", message, offset);
    }
    args.set(bucket.id, { weightSets, ids });
  }
  return args;
}

/** Returns the sets by ascending key, each with its non-empty buckets in slot order. */
function toChooseArgsSets(map: CrushMap): ChooseArgsSet[] {
  const sets = [...map.chooseArgs].sort(([left], [right]) => left - right);
  return sets.map(([key, args]) => {
    const buckets = [...args]
      .map(([id, { weightSets, ids }]) => ({ slot: slotOf(id), weightSets, ids }))
      .filter(({ weightSets, ids }) => weightSets.length > 0 || ids.length > 0)
      .sort((left, right) => left.slot - right.slot);
    return { key, buckets };
  });
}

function copyEntries<T>(target: Map<number, T>, source: ReadonlyMap<number, T>): void {
  for (const [key, value] of source) target.set(key, value);
}
