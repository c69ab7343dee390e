/** Finds the records, messages and class methods that later builds must decode, and generates samples. */

import { createHash } from "node:crypto";
import { readdirSync, readFileSync } from "node:fs";
import { type Codec, decode, encode } from "../../../cluster/wire/codec.ts";
import { CodecError } from "../../../cluster/wire/codec-error.ts";
import { Reader } from "../../../cluster/wire/reader.ts";
import type { Registry } from "../../../cluster/wire/registry.ts";
import { Writer } from "../../../cluster/wire/writer.ts";

const FOLDERS = "admin agent block client cluster controller crush fs gateway monitor osd".split(
  " ",
);
/** Other systems define these formats, and the interop tests check them. */
const FOREIGN =
  /^(?:cluster\/(?:map\/ceph|zookeeper)|fs\/(?:nfs4?|rpc))\/|:crush(?:Bucket|BucketArgs|Rule)$/;
/** Each seed tries one variant of every union. */
const MAX_VARIANT_ID = 99;
/** Each new variant or version is also tried with these IDs for the unions and enums inside it. */
const MAX_INNER_ID = 15;

interface Format {
  /** Whether the first byte is a version. */
  readonly isVersioned?: boolean;
  decode(bytes: Uint8Array): unknown;
  encode(value: unknown): Uint8Array;
  /** Lists the bytes with which the samples must start. */
  listPrefixes(): Uint8Array[];
}

/** Returns the formats by the names of their constants. Needs the hook of expose-constants.ts. */
export async function findFormats(): Promise<Map<string, Format>> {
  const formats = new Map<string, Format>();
  const add = (name: string, format: Format): void => {
    if (formats.has(name)) throw new Error(`two formats are named ${name}; rename the new one`);
    formats.set(name, format);
  };
  for (const module of FOLDERS.flatMap(listModules)) {
    const exported = await import(`../../../${module}.js`);
    const source = readFileSync(`${module}.ts`, "utf8");
    // Any other codec is only a part of a larger one.
    const standsAlone = (constant: string) =>
      constant in exported ||
      [`code(${constant},`, `${constant}.encode(`].some((call) => source.includes(call));
    for (const [name, value] of Object.entries(exported.listConstants())) {
      if (FOREIGN.test(`${module}:${name}`)) continue;
      if (has<Registry<unknown>>(value, "permits", "decode")) add(name, ofRegistry(value));
      else if (isCodec(value) && ("version" in value || standsAlone(name)))
        add(name, ofCodec(value));
      else if (name.endsWith("Class")) {
        for (const [method, signature] of Object.entries(Object(value)))
          for (const [side, codec] of Object.entries(Object(signature)))
            if (isCodec(codec)) add(`${name}.${method}.${side}`, ofCodec(codec));
      }
    }
  }
  return formats;
}

function listModules(folder: string): string[] {
  const declaresFormat = /wire\/(?:codec|versioned|registry)\.ts|declareClass/;
  return readdirSync(folder, { recursive: true, encoding: "utf8" })
    .map((name) => `${folder}/${name}`)
    .filter((path) => path.endsWith(".ts"))
    .filter(
      (path) =>
        path.startsWith("cluster/wire/handshake") ||
        declaresFormat.test(readFileSync(path, "utf8")),
    )
    .map((path) => path.slice(0, -".ts".length))
    .sort();
}

function has<T>(value: unknown, ...methods: (keyof T)[]): value is T {
  return methods.every((name) => typeof Object(value)[name] === "function");
}

function isCodec(value: unknown): value is Codec<unknown> {
  return has<Codec<unknown>>(value, "encode", "decode");
}

function ofCodec(codec: Codec<unknown>): Format {
  return {
    isVersioned: "version" in codec,
    decode: (bytes) => decode(codec, bytes),
    encode: (value) => encode(codec, value),
    listPrefixes: () => [new Uint8Array()],
  };
}

/** A sample starts with the two bytes of its message ID. */
function ofRegistry(registry: Registry<unknown>): Format {
  const toPrefix = (id: number) => Uint8Array.of(id >> 8, id);
  const isDeclared = (id: number): boolean => {
    try {
      return registry.decode(id, new Uint8Array()) !== undefined;
    } catch (error) {
      return Object(error).code !== "UNKNOWN_TYPE";
    }
  };
  return {
    decode: (bytes) => registry.decode(Buffer.from(bytes).readUInt16BE(), bytes.subarray(2)),
    encode(message) {
      const out = new Writer();
      return Buffer.concat([toPrefix(registry.encode(out, message)), out.finish()]);
    },
    listPrefixes: () => [...Array(1 << 16).keys()].filter(isDeclared).map(toPrefix),
  };
}

function toJson(value: unknown): string {
  return JSON.stringify(value, (_, field: unknown) => {
    if (typeof field === "bigint") return `${field}`;
    return field instanceof Map || field instanceof Uint8Array ? [...field] : field;
  });
}

/** Covers the names of the fields, so that swapping two of the same type is detected. */
export function digestValue(value: unknown): string {
  return createHash("sha256").update(toJson(value)).digest("hex").slice(0, 8);
}

export function generateSamples(name: string, format: Format): Uint8Array[] {
  return format.listPrefixes().flatMap((prefix) => {
    const values = generateValues(() => format.decode(prefix));
    if (values.length === 0) throw new Error(`cannot generate a sample of ${name} ${prefix}`);
    return values.map(format.encode);
  });
}

/** Returns values that together contain the union variants and enum literals that were reached. */
function generateValues(decodeValue: () => unknown): unknown[] {
  const samples: unknown[] = [];
  const seen = new Set<string>();
  const add = (seed: number, innerSeed: number): boolean => {
    const value = generateValue(decodeValue, seed, innerSeed);
    const words = [...(toJson(value ?? null).match(/"\w+":"[\w-]*"|"[\w-]+":?/g) ?? []), "{}"];
    if (value === undefined || words.every((word) => seen.has(word))) return false;
    for (const word of words) seen.add(word);
    samples.push(value);
    return true;
  };
  for (let seed = 0; seed <= MAX_VARIANT_ID; seed++) {
    if (!add(seed, seed)) continue;
    for (let innerSeed = 0; innerSeed <= MAX_INNER_ID; innerSeed++) add(seed, innerSeed);
  }
  return samples;
}

/**
 * Runs the decoder on a Reader that invents its input. When the decoder rejects a value, the run is
 * repeated with the next candidate for that value.
 */
function generateValue(decodeValue: () => unknown, seed: number, innerSeed: number): unknown {
  const attempts: number[] = [];
  let position = 0;
  let isExhausted = false;
  const draw = (candidates: readonly unknown[]) => () => {
    const attempt = attempts[position++] ?? 0;
    isExhausted = attempt + 1 >= candidates.length;
    return candidates[attempt];
  };
  const drawId = (first: number) => draw([first, 1, 0, ...Array(MAX_VARIANT_ID).keys()]);
  const [drawOuterId, drawInnerId] = [drawId(seed), drawId(innerSeed)];
  const original = Object.getOwnPropertyDescriptors(Reader.prototype);
  const methods = {
    u8: () => (position === 0 ? drawOuterId() : drawInnerId()),
    bool: () => draw([seed % 4 !== 3 || position % 2 === 0])(),
    bytes: draw([3, 16, 32].map((size) => new Uint8Array(size).fill(size))),
    raw: (size: number) => new Uint8Array(size).fill(size),
    lossyText: () => "a",
    skip: () => {},
    str: draw(["osd.1", "a", "/a", "10.0.0.1", "10.0.0.1:1", "pg-split"]),
    ...Object.fromEntries(
      ["u16", "u32", "i32", "i32be", "u53", "f64"].map((name) => [name, draw([1, 2, 0])]),
    ),
    ...Object.fromEntries(["u64", "i64", "i64be"].map((name) => [name, draw([1n])])),
  };
  Object.assign(Reader.prototype, methods);
  // NaN is neither too short for a list nor a trailing byte.
  Object.defineProperty(Reader.prototype, "remaining", { get: () => Number.NaN });
  try {
    for (; ; position = 0) {
      try {
        return decodeValue();
      } catch (error) {
        if (!(error instanceof CodecError)) throw error;
        if (position === 0 || isExhausted) return undefined;
        attempts[position - 1] = (attempts[position - 1] ?? 0) + 1;
      }
    }
  } finally {
    Object.defineProperties(Reader.prototype, original);
  }
}
