/** Compiles a text CRUSH map, like `crushtool -c`. */
import { buildShadowTrees, resolveShadowId } from "../map/classes.ts";
import { MapDraft } from "../map/map-draft.ts";
import {
  type BucketArgs,
  bucketOf,
  type CrushMap,
  OPCODE,
  type RuleStep,
  type Tunables,
} from "../map/types.ts";
import { checkRuleCost, largestItemCount } from "../map/validate.ts";
import { parseWeight } from "../map/weight.ts";
import { defineBuckets, type TextNames } from "./text-buckets.ts";
import type {
  BucketArgsBlock,
  ChooseArgsBlock,
  DeviceLine,
  NumberedName,
  RuleBlock,
  StepLine,
  TextTree,
  TunableLine,
} from "./text-parser.ts";
import { parseText } from "./text-parser.ts";
import { TextErrors } from "./text-scanner.ts";

/** Throws CrushError with the line and column of the first error. */
export function compileText(text: string): CrushMap {
  const tree = parseText(text);
  const compiler = new TextCompiler(new TextErrors(text));
  return compiler.compile(tree);
}

/** Tunables by their text name, in printing order. */
export const TUNABLE_NAMES = {
  choose_local_tries: "chooseLocalTries",
  choose_local_fallback_tries: "chooseLocalFallbackTries",
  choose_total_tries: "chooseTotalTries",
  chooseleaf_descend_once: "chooseleafDescendOnce",
  chooseleaf_vary_r: "chooseleafVaryR",
  chooseleaf_stable: "chooseleafStable",
  straw_calc_version: "strawCalcVersion",
  allowed_bucket_algs: "allowedBucketAlgs",
} as const satisfies Record<string, keyof Tunables>;

/** Tunables that Ceph truncates to 8 bits. */
const BYTE_TUNABLES: ReadonlySet<keyof Tunables> = new Set([
  "chooseleafVaryR",
  "chooseleafStable",
  "strawCalcVersion",
]);

class TextCompiler {
  readonly #errors: TextErrors;
  readonly #draft = new MapDraft();
  readonly #items = new Map<string, number>();
  readonly #types = new Map<string, number>();
  readonly #ruleNames = new Set<string>();
  /** Size of the largest bucket, computed at the first rule, after all buckets. */
  #maxBucketSize: number | undefined;

  constructor(errors: TextErrors) {
    this.#errors = errors;
  }

  compile(tree: TextTree): CrushMap {
    for (const line of tree.tunables) this.#tunable(line);
    for (const line of tree.devices) this.#device(line);
    for (const line of tree.types) this.#type(line);
    const names: TextNames = { items: this.#items, types: this.#types };
    const shadowIds = defineBuckets(this.#draft, tree.buckets, names, this.#errors);
    const [firstRule] = tree.rules;
    if (firstRule !== undefined) {
      this.#errors.withLocation(firstRule.at, () => buildShadowTrees(this.#draft, shadowIds));
    }
    for (const block of tree.rules) this.#rule(block);
    for (const block of tree.chooseArgs) this.#chooseArgs(block);
    return this.#draft.finish();
  }

  #tunable({ name, value }: TunableLine): void {
    const known: Readonly<Record<string, keyof Tunables>> = TUNABLE_NAMES;
    const tunable = Object.hasOwn(known, name.text) ? known[name.text] : undefined;
    if (tunable === undefined) {
      const all = Object.keys(TUNABLE_NAMES).join(", ");
      const message = `unknown tunable "${name.text}"; expected one of ${all}`;
      throw this.#errors.at(name.at, "UNKNOWN", message);
    }
    let storedValue = value.value;
    if (BYTE_TUNABLES.has(tunable)) storedValue &= 0xff;
    if (tunable === "chooseleafDescendOnce") storedValue = storedValue === 0 ? 0 : 1;
    this.#draft.tunables = { ...this.#draft.tunables, [tunable]: storedValue };
  }

  #device({ id, name, deviceClass }: DeviceLine): void {
    if (this.#draft.itemNames.has(id.value)) {
      throw this.#errors.at(id.at, "DUPLICATE", `device ${id.value} is already defined`);
    }
    if (this.#items.has(name.text)) {
      throw this.#errors.at(name.at, "DUPLICATE", `a device is already named "${name.text}"`);
    }
    this.#draft.itemNames.set(id.value, name.text);
    this.#items.set(name.text, id.value);
    if (deviceClass === undefined) return;
    const classId = this.#errors.withLocation(deviceClass.at, () =>
      this.#draft.getOrCreateClassId(deviceClass.text),
    );
    this.#draft.itemClasses.set(id.value, classId);
  }

  #type({ id, name }: NumberedName): void {
    if (this.#draft.typeNames.has(id.value)) {
      throw this.#errors.at(id.at, "DUPLICATE", `type ${id.value} is already defined`);
    }
    if (this.#types.has(name.text)) {
      throw this.#errors.at(name.at, "DUPLICATE", `a type is already named "${name.text}"`);
    }
    this.#draft.typeNames.set(id.value, name.text);
    this.#types.set(name.text, id.value);
  }

  #rule({ id, name, type, minSize, maxSize, steps: lines }: RuleBlock): void {
    if (this.#draft.rules[id.value] !== undefined) {
      throw this.#errors.at(id.at, "DUPLICATE", `rule ${id.value} is already defined`);
    }
    if (name !== undefined) {
      if (this.#ruleNames.has(name.text)) {
        throw this.#errors.at(name.at, "DUPLICATE", `a rule is already named "${name.text}"`);
      }
      this.#ruleNames.add(name.text);
      this.#draft.ruleNames.set(id.value, name.text);
    }
    const steps = lines.map((line) => this.#step(line));
    this.#checkRuleCost(lines, steps);
    this.#draft.addRule(id.value, { ruleset: id.value, type, minSize, maxSize, steps });
  }

  #checkRuleCost(lines: readonly StepLine[], steps: readonly RuleStep[]): void {
    const { tunables } = this.#draft;
    this.#maxBucketSize ??= largestItemCount(this.#draft);
    const problem = checkRuleCost({ steps, tunables, itemCount: this.#maxBucketSize });
    if (problem === undefined) return;
    const line = lines[problem.step];
    // Only choose steps can exceed the limit.
    const at = line?.kind === "choose" ? line.at : 0;
    throw this.#errors.at(at, "LIMIT", problem.message);
  }

  #step(line: StepLine): RuleStep {
    switch (line.kind) {
      case "take":
        return { op: OPCODE.take, arg1: this.#resolveTakeTarget(line), arg2: 0 };
      case "choose": {
        const type = this.#types.get(line.type.text);
        if (type === undefined) {
          throw this.#errors.at(line.type.at, "UNKNOWN", `unknown type "${line.type.text}"`);
        }
        return { op: line.op, arg1: line.count, arg2: type };
      }
      case "plain":
        return { op: line.op, arg1: line.argument, arg2: 0 };
    }
  }

  #resolveTakeTarget({ item, deviceClass }: StepLine & { kind: "take" }): number {
    const id = this.#items.get(item.text);
    if (id === undefined) {
      throw this.#errors.at(item.at, "UNKNOWN", `unknown device or bucket "${item.text}"`);
    }
    if (deviceClass === undefined) return id;
    const { at, text: className } = deviceClass;
    return this.#errors.withLocation(at, () =>
      resolveShadowId(this.#draft, { item: id, className }),
    );
  }

  #chooseArgs({ key, buckets }: ChooseArgsBlock): void {
    const id = chooseArgsKey(key.text);
    if (this.#draft.chooseArgs.has(id)) {
      throw this.#errors.at(key.at, "DUPLICATE", `choose_args ${key.text} is already defined`);
    }
    const args = new Map<number, BucketArgs>();
    for (const block of buckets) {
      const previous = args.get(block.bucketId.value) ?? NO_ARGS;
      args.set(block.bucketId.value, { ...previous, ...this.#bucketArgs(block) });
    }
    this.#draft.chooseArgs.set(id, args);
  }

  /** Returns only the fields in this block. Weights and IDs may come from separate blocks. */
  #bucketArgs({ bucketId, weightSets, ids }: BucketArgsBlock): Partial<BucketArgs> {
    const bucket = bucketOf(this.#draft, bucketId.value);
    if (bucket === undefined) {
      throw this.#errors.at(bucketId.at, "UNKNOWN", `unknown bucket ${bucketId.value}`);
    }
    const size = bucket.items.length;
    const lists = ids === undefined ? weightSets : [...weightSets, ids];
    if (lists.some(({ length }) => length !== size)) {
      const message = `bucket ${bucketId.value} has ${size} items; give a weight or id for each`;
      throw this.#errors.at(bucketId.at, "LIMIT", message);
    }
    const weights = weightSets.map((words) =>
      words.map(({ at, text }) => this.#errors.withLocation(at, () => parseWeight(text, "bucket"))),
    );
    return { ...(weights.length > 0 && { weightSets: weights }), ...(ids && { ids }) };
  }
}

const NO_ARGS: BucketArgs = { weightSets: [], ids: [] };

/**
 * Like Ceph, parses a key as a saturating 64-bit integer and truncates it to 32 bits. The default
 * set (-1) is written as 2^64 - 1.
 */
function chooseArgsKey(digits: string): number {
  const key = BigInt(digits);
  const max = 2n ** 63n - 1n;
  return Number(BigInt.asIntN(32, key > max ? max : key));
}
