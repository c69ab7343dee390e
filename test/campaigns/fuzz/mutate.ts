/** Mutations of strings, name-value lists, XML, JSON, bytes and records. */
import { type Prng, randomChance, randomInt, randomPick } from "../../../cluster/base/prng.ts";
import { type Codec, encode } from "../../../cluster/wire/codec.ts";

export type Pairs = readonly (readonly [name: string, value: string])[];

const VALUES = [
  ...["", "0", "1", "-1", "1.5", "1e9", "NaN", "1001", "10001", "2147483648", "4294967296"],
  ...["999999999999999", "9007199254740993", "001fffffffffffff", "true", "false", "null"],
  ...["__proto__", "constructor", "toString", "*", "..", "1969-12-31", "9999-12-31T23:59:60Z"],
  ...["Mon, 01 Jan 0000 00:00:00 GMT", "utf-16le", "base64"],
];
const TOKENS = [
  ...` \t\r\n\0"'\\/,;:=&?*%+-.<>{}a9\u00e4\u0085\u20ac\uffff\u{10ffff}`,
  ...["\r\n", "--", "%00", "%ff", "${", "$\u007baws:referer}", "$\u007bfilename}", "*a", "&#0;"],
];
/** Lengths at and beyond common limits. */
const LENGTHS = [2, 65, 101, 257, 1_024, 1_025, 3_000, 5_000, 18_000];

/** Runs one of the alternatives. */
export function oneOf<T>(prng: Prng, ...alternatives: (() => T)[]): T {
  return randomPick(prng, alternatives)();
}

function repeated(prng: Prng, unit: string): string {
  return unit.repeat(Math.ceil(randomPick(prng, LENGTHS) / (unit.length || 1)));
}

/** Replaces a random match of a global pattern. */
export function replaceOne(
  prng: Prng,
  text: string,
  pattern: RegExp,
  replace: (match: string) => string,
): string {
  const matches = [...text.matchAll(pattern)];
  if (matches.length === 0) return text;
  const { index, 0: match } = randomPick(prng, matches);
  return text.slice(0, index) + replace(match) + text.slice(index + match.length);
}

export function mutateText(prng: Prng, text: string): string {
  const at = randomInt(prng, text.length + 1);
  const insert = (inserted: string) => text.slice(0, at) + inserted + text.slice(at);
  return oneOf(
    prng,
    () => randomPick(prng, VALUES),
    () => replaceOne(prng, text, /\w+/g, () => randomPick(prng, VALUES)),
    () => text.slice(0, at),
    () => insert(randomPick(prng, TOKENS)),
    () => insert(repeated(prng, randomPick(prng, TOKENS)) + randomPick(prng, TOKENS)),
    () => repeated(prng, "a"),
    () => repeated(prng, text + randomPick(prng, [",", ";", "&", ""])),
  );
}

/** Changes, removes or duplicates a pair, or adds one from the dictionary. */
export function mutatePairs(prng: Prng, pairs: Pairs, dictionary: Pairs): Pairs {
  const isAdding = pairs.length === 0 || randomChance(prng, 0.4);
  const all = isAdding ? [...pairs, randomPick(prng, dictionary)] : pairs;
  if (isAdding && randomChance(prng, 0.4)) return all;
  const index = isAdding ? pairs.length : randomInt(prng, pairs.length);
  const [name, value] = all[index] ?? ["", ""];
  if (randomChance(prng, 0.7)) return all.with(index, [name, mutateText(prng, value)]);
  return oneOf<Pairs>(
    prng,
    () => all.with(index, [mutateText(prng, name), value]),
    () => all.toSpliced(index, 1),
    () => [...all, [name, mutateText(prng, value)]],
  );
}

/** Most results are well-formed, so that they reach the code behind the parser. */
export function mutateXml(prng: Prng, xml: string): string {
  if (randomChance(prng, 0.5)) {
    return replaceOne(prng, xml, /(?<=>)[^<]+/g, (text) =>
      mutateText(prng, text).replaceAll("&", "&amp;").replaceAll("<", "&lt;"),
    );
  }
  const name = randomPick(prng, xml.match(/(?<=<\/)\w+/g) ?? ["a"]);
  const count = randomChance(prng, 0.01) ? 50_000 : randomPick(prng, [2, 2, 11, 101, 1_000]);
  const attributes = () => Array.from({ length: count }, (_, index) => ` a${index}=""`).join("");
  return xml.replace(new RegExp(`<${name}\\b.*?</${name}>`, "s"), (element) =>
    oneOf(
      prng,
      () => "",
      () => `<${name}/>`,
      () => element + randomPick(prng, ["\r\r\r\r", "&#9;", "<a/>"]).repeat(20 * count),
      () => element.repeat(Math.min(count, 4_000_000 / element.length)),
      () => "<a>".repeat(count) + element + "</a>".repeat(count),
      () => element.replace(">", `${attributes()}>`),
      () => `<!DOCTYPE a [<!ENTITY e "e">]><${name}>&e;</${name}>`,
      () => `<${name}><![CDATA[${element}]]></${name}>`,
      () => mutateText(prng, element),
    ),
  );
}

const JSON_VALUES = [
  ...["null", "true", "-1", "1.5", "1e999", "9007199254740991", "[]", "{}", "[null]"],
  ...['"\\ud800"', '{"toString":0}', '{"__proto__":null}', "[".repeat(6_000) + "]".repeat(6_000)],
];
const JSON_STRING = /"(?:[^"\\]|\\.)*"/g;
const JSON_VALUE = /(?<=":|[[,])(?:"[^"]*"(?!:)|\w+|\[[^[\]]*\]|\{[^{}]*\})/g;

export function mutateJson(prng: Prng, json: string): string {
  return oneOf(
    prng,
    () =>
      replaceOne(prng, json, JSON_STRING, (text) =>
        JSON.stringify(mutateText(prng, text.slice(1, -1))),
      ),
    () => replaceOne(prng, json, JSON_VALUE, () => randomPick(prng, JSON_VALUES)),
    () => replaceOne(prng, json, JSON_VALUE, (value) => `[${repeated(prng, `${value},`)}${value}]`),
  );
}

/** Corrupts line-based framing: HTTP, chunks or a multipart form. */
export function mutateBytes(prng: Prng, bytes: Buffer): Buffer {
  const at = randomInt(prng, bytes.length + 1);
  const mutateLine = (mutate: (line: string) => string) =>
    Buffer.from(replaceOne(prng, bytes.toString("latin1"), /^.{0,200}\r\n/gm, mutate), "latin1");
  return oneOf<Buffer>(
    prng,
    () => bytes.subarray(0, at),
    // A cut within the closing delimiter or trailer is noticed only after processing has begun.
    () => bytes.subarray(0, -1 - randomInt(prng, 32)),
    () =>
      Buffer.concat([
        bytes.subarray(0, at),
        Buffer.of(randomInt(prng, 256)),
        bytes.subarray(at + 1),
      ]),
    () => Buffer.concat([bytes, bytes.subarray(at)]),
    () => mutateLine((line) => `${mutateText(prng, line.slice(0, -2))}\r\n`),
    () => mutateLine((line) => line.repeat(randomPick(prng, [0, 2, 200]))),
  );
}

const INTEGERS = [0, 1, 0x7f, 0xff, 0x1_0000, 0x1f_ffff, 0x7fff_ffff, 0x8000_0000, 0xffff_ffff];

/** Corrupts a binary record. Most results keep their length, so that later fields still decode. */
export function mutateBinary(prng: Prng, original: Uint8Array): Buffer {
  const bytes = Buffer.from(original);
  const at = randomInt(prng, bytes.length + 1);
  const splice = (removed: number, inserted: Uint8Array) =>
    Buffer.concat([bytes.subarray(0, at), inserted, bytes.subarray(at + removed)]);
  const integer = Buffer.alloc(4);
  integer.writeUInt32BE(randomPick(prng, INTEGERS));
  return oneOf<Buffer>(
    prng,
    () => splice(1, Buffer.of(randomInt(prng, 256))),
    () => splice(1, Buffer.of((bytes[at] ?? 0) ^ (1 << randomInt(prng, 8)))),
    () => splice(1, Buffer.of((bytes[at] ?? 0) + randomPick(prng, [-1, 1]))),
    () => splice(4, integer),
    () => splice(4, integer.reverse()),
    () => splice(randomInt(prng, 9), bytes.subarray(at, at + randomInt(prng, 9))),
    () => bytes.subarray(0, at),
  );
}

const WORDS = [0, 1, 2, 7, 255, 2 ** 18, 2 ** 20 - 1, 2 ** 20, 2 ** 31, 2 ** 32 - 1];

/** Replaces one word of an XDR message. */
export function mutateWord(prng: Prng, original: Uint8Array): Buffer {
  const bytes = Buffer.from(original);
  bytes.writeUInt32BE(randomPick(prng, WORDS), 4 * randomInt(prng, bytes.length / 4));
  return bytes;
}

const NUMBERS = [...INTEGERS, 2 ** 44, 2 ** 52, 2 ** 53 - 1];

/** Encodes a record with one field changed. Most results decode, unlike those of `mutateBinary`. */
export function mutateRecord<T>(prng: Prng, codec: Codec<T>, value: T): Uint8Array {
  try {
    if (randomChance(prng, 0.8)) return encode(codec, mutateField(prng, value) as T);
  } catch {
    // The codec cannot encode the new value.
  }
  return mutateBinary(prng, encode(codec, value));
}

export function mutateField(prng: Prng, value: unknown): unknown {
  if (typeof value === "string") return mutateText(prng, value);
  if (typeof value === "number") return randomPick(prng, [value - 1, value + 1, ...NUMBERS]);
  if (typeof value === "bigint")
    return randomPick(prng, [value - 1n, value + 1n, 0n, 2n ** 53n, 2n ** 63n, 2n ** 64n - 1n]);
  if (typeof value === "boolean") return !value;
  if (value instanceof Uint8Array) return mutateBinary(prng, value);
  if (value instanceof Map) return new Map(mutateField(prng, [...value]) as []);
  const fields = Object.entries(value ?? {}).filter(([, field]) => field !== undefined);
  const [name, field] = randomPick(prng, fields);
  const isResized = randomChance(prng, 0.1);
  if (!Array.isArray(value))
    return { ...(value as object), [name]: isResized ? undefined : mutateField(prng, field) };
  const items = isResized ? randomPick(prng, [[], [field, field]]) : [mutateField(prng, field)];
  return value.toSpliced(Number(name), 1, ...items);
}
