/**
 * Parser for crushtool's text format:
 *
 *   map         = { tunable | device | type } { bucket | rule } { choose_args }
 *   tunable     = "tunable" name number
 *   device      = "device" number name [ "class" name ]
 *   type        = "type" number name
 *   bucket      = typename name "{" { "id" negative [ "class" name ] } "alg" name
 *                 { "hash" ( integer | "rjenkins1" ) }
 *                 { "item" name [ "weight" real ] [ "pos" number ] } "}"
 *   rule        = "rule" [ name ] "{" ( "id" | "ruleset" ) number
 *                 "type" ( "replicated" | "erasure" )
 *                 "min_size" number "max_size" number step { step } "}"
 *   step        = "step" ( "take" name [ "class" name ] | "emit" | ( set_... ) number
 *                 | ( "choose" | "chooseleaf" ) ( "firstn" | "indep" ) integer "type" typename )
 *   choose_args = "choose_args" number "{" { "{" "bucket_id" negative
 *                 [ "weight_set" "[" { "[" { real } "]" } "]" ]
 *                 [ "ids" "[" { integer } "]" ] "}" } "}"
 *
 * Keywords are not reserved: a device may be named `item`, and a type `rule`.
 */
import {
  BUCKET_ID_RANGE,
  BYTE_RANGE,
  COUNT_RANGE,
  DEVICE_ID_RANGE,
  INT32_RANGE,
  MAX_BUCKETS,
  MAX_CHOOSE_ARGS,
  MAX_CLASSES,
  MAX_DEVICES,
  MAX_POSITIONS,
  MAX_RULES,
  MAX_STEPS,
  MAX_TUNABLE_LINES,
  MAX_TYPE,
  MAX_U32,
  RULE_ID_RANGE,
} from "../map/limits.ts";
import { MAX_BUCKET_ITEMS } from "../map/make-bucket.ts";
import { OPCODE, RULE_TYPE } from "../map/types.ts";
import { type Integer, TextScanner, type Token } from "./text-scanner.ts";

// Syntax tree of a text map, before names are resolved and weights computed.

export interface NumberedName {
  readonly id: Integer;
  readonly name: Token;
}

export interface TunableLine {
  readonly name: Token;
  readonly value: Integer;
}

export interface DeviceLine extends NumberedName {
  readonly deviceClass: Token | undefined;
}

export interface ItemLine {
  readonly name: Token;
  readonly weight: Token | undefined;
  readonly position: Integer | undefined;
}

/** `id <n>` sets the bucket's ID, and `id <n> class <c>` the ID of its shadow bucket. */
export interface BucketIdLine {
  readonly id: Integer;
  readonly deviceClass: Token | undefined;
}

export interface BucketBlock {
  readonly type: Token;
  readonly name: Token;
  readonly ids: readonly BucketIdLine[];
  readonly alg: Token;
  readonly hash: number;
  readonly items: readonly ItemLine[];
}

export type StepLine =
  | { readonly kind: "take"; readonly item: Token; readonly deviceClass: Token | undefined }
  | {
      readonly kind: "choose";
      readonly at: number;
      readonly op: number;
      readonly count: number;
      readonly type: Token;
    }
  | { readonly kind: "plain"; readonly op: number; readonly argument: number };

export interface RuleBlock {
  readonly at: number;
  readonly name: Token | undefined;
  readonly id: Integer;
  readonly type: number;
  readonly minSize: number;
  readonly maxSize: number;
  readonly steps: readonly StepLine[];
}

export interface BucketArgsBlock {
  readonly bucketId: Integer;
  readonly weightSets: readonly (readonly Token[])[];
  readonly ids: readonly number[] | undefined;
}

export interface ChooseArgsBlock {
  /** Kept as text, because large keys are truncated to 32 bits rather than rejected. */
  readonly key: Token;
  readonly buckets: readonly BucketArgsBlock[];
}

export interface TextTree {
  readonly tunables: readonly TunableLine[];
  readonly devices: readonly DeviceLine[];
  readonly types: readonly NumberedName[];
  readonly buckets: readonly BucketBlock[];
  readonly rules: readonly RuleBlock[];
  readonly chooseArgs: readonly ChooseArgsBlock[];
}

/** Throws CrushError at the first syntax error. */
export function parseText(text: string): TextTree {
  const scanner = new TextScanner(text);
  const tunables = new BoundedList<TunableLine>(MAX_TUNABLE_LINES, "tunable lines");
  const devices = new BoundedList<DeviceLine>(MAX_DEVICES, "devices");
  const types = new BoundedList<NumberedName>(MAX_TYPE + 1, "types");
  for (;;) {
    if (startsBucket(scanner)) break;
    if (scanner.maybeKeyword("tunable")) tunables.add(scanner, parseTunable);
    else if (scanner.maybeKeyword("device")) devices.add(scanner, parseDevice);
    else if (scanner.maybeKeyword("type")) types.add(scanner, parseType);
    else break;
  }
  const buckets = new BoundedList<BucketBlock>(MAX_BUCKETS, "buckets");
  const rules = new BoundedList<RuleBlock>(MAX_RULES, "rules");
  for (;;) {
    const { at } = scanner;
    if (startsBucket(scanner)) {
      if (rules.list.length > 0) throw scanner.errors.at(at, "SYNTAX", BUCKET_AFTER_RULE);
      buckets.add(scanner, parseBucket);
    } else if (scanner.maybeKeyword("rule")) rules.add(scanner, () => parseRule(scanner, at));
    else break;
  }
  const chooseArgs = new BoundedList<ChooseArgsBlock>(MAX_CHOOSE_ARGS, "choose_args sets");
  while (scanner.maybeKeyword("choose_args")) chooseArgs.add(scanner, parseChooseArgs);
  const tree: TextTree = {
    tunables: tunables.list,
    devices: devices.list,
    types: types.list,
    buckets: buckets.list,
    rules: rules.list,
    chooseArgs: chooseArgs.list,
  };
  if (!scanner.isAtEnd) scanner.fail(describeExpected(tree));
  return tree;
}

/** A list that throws as soon as it exceeds its limit, which bounds the parser's memory. */
class BoundedList<T> {
  readonly list: T[] = [];
  readonly #maxCount: number;
  readonly #what: string;

  constructor(maxCount: number, what: string) {
    this.#maxCount = maxCount;
    this.#what = what;
  }

  add(scanner: TextScanner, parse: (scanner: TextScanner) => T): void {
    if (this.list.length === this.#maxCount) {
      const message = `there are more than ${this.#maxCount} ${this.#what}`;
      throw scanner.errors.at(scanner.at, "LIMIT", message);
    }
    this.list.push(parse(scanner));
  }
}

const BUCKET_AFTER_RULE = "a bucket is defined after a rule; move it above the first rule";

function describeExpected({ buckets, rules, chooseArgs }: TextTree): string {
  if (chooseArgs.length > 0) return '"choose_args" or the end';
  if (rules.length > 0) return '"rule", "choose_args" or the end';
  if (buckets.length > 0) return 'a bucket ("<type> <name> {"), "rule", "choose_args" or the end';
  return '"tunable", "device", "type", a bucket ("<type> <name> {") or "rule"';
}

const NAME = /^[A-Za-z0-9_.-]+/;
const BLOCK_START = [NAME, NAME, /^\{/];
const KEYWORD = /^(?:tunable|device|type|rule|choose_args)(?![A-Za-z0-9_.-])/;

/** A type may be named like a keyword, so look ahead to recognize a bucket. */
function startsBucket(scanner: TextScanner): boolean {
  if (!scanner.looksLike(...BLOCK_START)) return false;
  return (
    !scanner.looksLike(KEYWORD) ||
    scanner.looksLike(...BLOCK_START, /^alg/) ||
    scanner.looksLike(...BLOCK_START, /^id/, /^-/)
  );
}

function parseTunable(scanner: TextScanner): TunableLine {
  const name = scanner.name("the name of a tunable");
  return { name, value: scanner.integer(`tunable ${name.text}`, { min: 0, max: MAX_U32 }) };
}

function parseDevice(scanner: TextScanner): DeviceLine {
  const id = scanner.integer("the id of a device", DEVICE_ID_RANGE);
  const name = scanner.name("the name of a device");
  return { id, name, deviceClass: parseClass(scanner) };
}

function parseClass(scanner: TextScanner): Token | undefined {
  return scanner.maybeKeyword("class") ? scanner.name("the name of a device class") : undefined;
}

function parseType(scanner: TextScanner): NumberedName {
  const id = scanner.integer("the number of a type", { min: 0, max: MAX_TYPE });
  return { id, name: scanner.name("the name of a type") };
}

function parseBucket(scanner: TextScanner): BucketBlock {
  const type = scanner.name("a bucket's type");
  const name = scanner.name("a bucket's name");
  scanner.symbol("{");
  const ids = new BoundedList<BucketIdLine>(1 + MAX_CLASSES, "ids of a bucket");
  while (scanner.maybeKeyword("id")) ids.add(scanner, parseBucketId);
  if (!scanner.maybeKeyword("alg")) scanner.fail('"id" or "alg"');
  const alg = scanner.name("an algorithm");
  let hash = 0;
  while (scanner.maybeKeyword("hash")) hash = parseHash(scanner);
  const items = new BoundedList<ItemLine>(MAX_BUCKET_ITEMS, "items in a bucket");
  while (scanner.maybeKeyword("item")) items.add(scanner, parseItem);
  if (!scanner.maybeSymbol("}"))
    scanner.fail(items.list.length > 0 ? '"item" or "}"' : '"hash", "item" or "}"');
  return { type, name, ids: ids.list, alg, hash, items: items.list };
}

function parseBucketId(scanner: TextScanner): BucketIdLine {
  const id = scanner.integer("a bucket's id", BUCKET_ID_RANGE);
  return { id, deviceClass: parseClass(scanner) };
}

function parseHash(scanner: TextScanner): number {
  if (scanner.maybeKeyword("rjenkins1")) return 0;
  return scanner.integer('the number of a hash (0, or "rjenkins1")', BYTE_RANGE).value;
}

function parseItem(scanner: TextScanner): ItemLine {
  const name = scanner.name("the name of an item");
  const weight = scanner.maybeKeyword("weight") ? scanner.real("a weight") : undefined;
  const position = scanner.maybeKeyword("pos")
    ? scanner.integer("the position of an item", COUNT_RANGE)
    : undefined;
  return { name, weight, position };
}

function parseRule(scanner: TextScanner, at: number): RuleBlock {
  const name = scanner.maybeName();
  scanner.symbol("{");
  scanner.keyword("id", "ruleset");
  const id = scanner.integer("the id of a rule", RULE_ID_RANGE);
  scanner.keyword("type");
  const type = scanner.keyword("replicated", "erasure") as keyof typeof RULE_TYPE;
  scanner.keyword("min_size");
  const minSize = scanner.integer("min_size", BYTE_RANGE).value;
  scanner.keyword("max_size");
  const maxSize = scanner.integer("max_size", BYTE_RANGE).value;
  const steps = new BoundedList<StepLine>(MAX_STEPS, "steps in a rule");
  do {
    scanner.keyword("step");
    steps.add(scanner, parseStep);
  } while (!scanner.maybeSymbol("}"));
  return { at, name, id, type: RULE_TYPE[type], minSize, maxSize, steps: steps.list };
}

export const SETTING_OPCODES: Readonly<Record<string, number>> = {
  set_choose_tries: OPCODE.setChooseTries,
  set_choose_local_tries: OPCODE.setChooseLocalTries,
  set_choose_local_fallback_tries: OPCODE.setChooseLocalFallbackTries,
  set_chooseleaf_tries: OPCODE.setChooseleafTries,
  set_chooseleaf_vary_r: OPCODE.setChooseleafVaryR,
  set_chooseleaf_stable: OPCODE.setChooseleafStable,
};

export const CHOOSE_OPCODES: Readonly<Record<string, number>> = {
  "choose firstn": OPCODE.chooseFirstn,
  "choose indep": OPCODE.chooseIndep,
  "chooseleaf firstn": OPCODE.chooseleafFirstn,
  "chooseleaf indep": OPCODE.chooseleafIndep,
};

function parseStep(scanner: TextScanner): StepLine {
  const { at } = scanner;
  const word = scanner.keyword(
    "take",
    "choose",
    "chooseleaf",
    "emit",
    ...Object.keys(SETTING_OPCODES),
  );
  switch (word) {
    case "take": {
      const item = scanner.name("the name of a device or bucket");
      return { kind: "take", item, deviceClass: parseClass(scanner) };
    }
    case "emit":
      return { kind: "plain", op: OPCODE.emit, argument: 0 };
    case "choose":
    case "chooseleaf": {
      const op = CHOOSE_OPCODES[`${word} ${scanner.keyword("firstn", "indep")}`] ?? OPCODE.noop;
      const count = scanner.integer("the number of items", INT32_RANGE).value;
      scanner.keyword("type");
      return { kind: "choose", at, op, count, type: scanner.name("the name of a type") };
    }
    default: {
      const argument = scanner.integer(word, COUNT_RANGE).value;
      return { kind: "plain", op: SETTING_OPCODES[word] ?? OPCODE.noop, argument };
    }
  }
}

function parseChooseArgs(scanner: TextScanner): ChooseArgsBlock {
  const key = scanner.digits("the id of a pool");
  scanner.symbol("{");
  const buckets = new BoundedList<BucketArgsBlock>(2 * MAX_BUCKETS, "blocks in a set");
  while (scanner.maybeSymbol("{")) buckets.add(scanner, parseBucketArgs);
  if (!scanner.maybeSymbol("}")) scanner.fail('"{" or "}"');
  return { key, buckets: buckets.list };
}

function parseBucketArgs(scanner: TextScanner): BucketArgsBlock {
  scanner.keyword("bucket_id");
  const bucketId = scanner.integer("a bucket's id", BUCKET_ID_RANGE);
  const weightSets = scanner.maybeKeyword("weight_set")
    ? parseList(scanner, MAX_POSITIONS, '"["', maybeWeights)
    : [];
  const maybeId = () => scanner.maybeInteger("an id", INT32_RANGE)?.value;
  const ids = scanner.maybeKeyword("ids")
    ? parseList(scanner, MAX_BUCKET_ITEMS, "an id", maybeId)
    : undefined;
  scanner.symbol("}");
  return { bucketId, weightSets, ids };
}

function maybeWeights(scanner: TextScanner): readonly Token[] | undefined {
  if (!scanner.looksLike(/^\[/)) return undefined;
  return parseList(scanner, MAX_BUCKET_ITEMS, "a weight", () => scanner.maybeReal());
}

function parseList<T>(
  scanner: TextScanner,
  maxCount: number,
  what: string,
  maybeItem: (scanner: TextScanner) => T | undefined,
): readonly T[] {
  scanner.symbol("[");
  const content = new BoundedList<T>(maxCount, "entries in a list");
  while (!scanner.maybeSymbol("]")) {
    content.add(scanner, () => maybeItem(scanner) ?? scanner.fail(`${what} or "]"`));
  }
  return content.list;
}
