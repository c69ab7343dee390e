/**
 * Codecs for storing a CRUSH map as key-value entries (see section.ts). The CRUSH map of 10,000
 * OSDs takes a megabyte, while an edit changes only a few buckets. Buckets, rules and choose_args
 * reuse Ceph's binary encoding.
 */

import { bucketArgsCodec, bucketCodec, ruleCodec } from "../../crush/format/binary.ts";
import { type BinaryCodec, ByteReader, ByteWriter } from "../../crush/format/binary-codec.ts";
import { CrushError } from "../../crush/map/error.ts";
import { MAX_BUCKETS, MAX_CHOOSE_ARGS, MAX_DEVICES, MAX_RULES } from "../../crush/map/limits.ts";
import type { BucketArgs, ChooseArgs, CrushBucket, CrushMap, Rule } from "../../crush/map/types.ts";
import { type Codec, checked, i64, list, map, record, type TypeOf, u32 } from "../wire/codec.ts";

const NO_ARGS: ChooseArgs = new Map();

function fromBinaryCodec<T>(binaryCodec: BinaryCodec<T | undefined>): Codec<T> {
  return {
    encode(out, value) {
      const output = new ByteWriter();
      binaryCodec.write(output, value);
      out.bytes(output.finish());
    },
    decode(input) {
      const bytes = input.bytes();
      try {
        const reader = new ByteReader(bytes);
        const value = binaryCodec.read(reader);
        if (value !== undefined && reader.isAtEnd) return value;
      } catch (error) {
        if (!(error instanceof CrushError)) throw error;
        throw input.fail("OUT_OF_RANGE", error.message, bytes.byteLength);
      }
      throw input.fail("OUT_OF_RANGE", "empty value or trailing bytes", bytes.byteLength);
    },
    minSize: 4,
  };
}

export const crushBucket: Codec<CrushBucket> = fromBinaryCodec(bucketCodec());
export const crushRule: Codec<Rule> = fromBinaryCodec(ruleCodec);
export const crushBucketArgs: Codec<BucketArgs> = fromBinaryCodec(bucketArgsCodec);

function boundedU32(max: number): Codec<number> {
  return checked(u32, (value) => (value <= max ? value : undefined));
}

/** An index into the bucket array. Bounded because decoding grows the array to this index. */
export const crushSlot = boundedU32(MAX_BUCKETS - 1);
export const crushRuleId = boundedU32(MAX_RULES - 1);

/** A pool ID, or a negative number for choose_args that belong to no pool. */
export const chooseArgsKey: Codec<number> = {
  encode: (out, key) => i64.encode(out, BigInt(key)),
  decode(input) {
    const key = Number(i64.decode(input));
    if (Number.isSafeInteger(key)) return key;
    throw input.fail("OUT_OF_RANGE", "choose_args key does not fit in 53 bits", 8);
  },
  minSize: 8,
};

/** Encodes entries in key order, so that equal maps have equal bytes. */
export function sortedMap<K extends number, V>(
  key: Codec<K>,
  value: Codec<V>,
  limit: { readonly max: number },
): Codec<ReadonlyMap<K, V>> {
  const plain = map(key, value, limit);
  return {
    ...plain,
    encode: (out, values) =>
      plain.encode(out, new Map([...values].sort(([left], [right]) => left - right))),
  };
}

/** The parts of a CRUSH map that have no entries of their own: tunables and array lengths. */
export const crushHeader = record({
  slotCount: boundedU32(MAX_BUCKETS),
  ruleCount: boundedU32(MAX_RULES),
  maxDevices: boundedU32(MAX_DEVICES),
  /** Empty choose_args matter: they override the default choose_args for their pool. */
  emptyChooseArgs: list(chooseArgsKey, { max: MAX_CHOOSE_ARGS }),
  chooseLocalTries: u32,
  chooseLocalFallbackTries: u32,
  chooseTotalTries: u32,
  chooseleafDescendOnce: u32,
  chooseleafVaryR: u32,
  chooseleafStable: u32,
  strawCalcVersion: u32,
  allowedBucketAlgs: u32,
});
export type CrushHeader = TypeOf<typeof crushHeader>;

export function crushHeaderOf(map: CrushMap): CrushHeader {
  const { buckets, rules, maxDevices, tunables, chooseArgs } = map;
  const empty = [...chooseArgs].flatMap(([key, args]) => (args.size === 0 ? [key] : []));
  return {
    slotCount: buckets.length,
    ruleCount: rules.length,
    maxDevices,
    emptyChooseArgs: empty.sort((left, right) => left - right),
    ...tunables,
  };
}

/** Applies the header. Call this after applying the other entries. */
export function withCrushHeader(map: CrushMap, header: CrushHeader): CrushMap {
  const { slotCount, ruleCount, maxDevices, emptyChooseArgs, ...tunables } = header;
  const { buckets, rules } = map;
  const used = [...map.chooseArgs].filter(([, args]) => args.size > 0);
  return {
    ...map,
    buckets: resize(buckets, slotCount),
    rules: resize(rules, ruleCount),
    maxDevices,
    tunables,
    chooseArgs: new Map([...emptyChooseArgs.map((key) => [key, NO_ARGS] as const), ...used]),
  };
}

function resize<T>(slots: readonly (T | undefined)[], length: number): readonly (T | undefined)[] {
  if (slots.length === length) return slots;
  return Array.from({ length }, (_, slot) => slots[slot]);
}
