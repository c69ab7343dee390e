/** Decompiles a map to text, byte for byte like `crushtool -d` of Ceph 16. */

import { itemWeightsOf } from "../map/make-bucket.ts";
import { LEGACY_TUNABLES } from "../map/tunables.ts";
import {
  bucketOf,
  type ChooseArgs,
  type CrushBucket,
  type CrushMap,
  OPCODE,
  RULE_TYPE,
  type Rule,
  type RuleStep,
} from "../map/types.ts";
import { formatWeight } from "../map/weight.ts";
import { TUNABLE_NAMES } from "./text.ts";
import { CHOOSE_OPCODES, SETTING_OPCODES } from "./text-parser.ts";

/** The map must be valid, in particular free of bucket cycles. */
export function printText(map: CrushMap): string {
  const printer = new TextPrinter(map);
  return printer.print();
}

/** Returns the text of one rule, or no lines if it does not exist. */
export function ruleLines(map: CrushMap, id: number): string[] {
  const printer = new TextPrinter(map);
  const rule = map.rules[id];
  return rule === undefined ? [] : printer.rule(id, rule);
}

const ALGORITHM_REMARKS = {
  uniform: (size: number) => `\t# do not change bucket size (${size}) unnecessarily`,
  list: () => "\t# add new items at the end; do not change order unnecessarily",
  tree: () => "\t# do not change pos for existing items unnecessarily",
  straw: () => "",
  straw2: () => "",
} as const;

const RULE_TYPE_NAMES = invert(RULE_TYPE);
const CHOOSE_NAMES = invert(CHOOSE_OPCODES);
const SETTING_NAMES = invert(SETTING_OPCODES);

function invert(codes: Readonly<Record<string, number>>): Map<number, string> {
  return new Map(Object.entries(codes).map(([name, code]) => [code, name]));
}

/** Names that the parser accepts. Shadow bucket names deliberately do not match. */
const VALID_NAME = /^[A-Za-z0-9_.-]+$/;

class TextPrinter {
  readonly #map: CrushMap;
  readonly #lines: string[] = [];
  readonly #printed = new Set<number>();
  /** The `take` argument for each shadow bucket ("default class ssd"), built lazily. */
  #shadowTakes: ReadonlyMap<number, string> | undefined;

  constructor(map: CrushMap) {
    this.#map = map;
  }

  print(): string {
    this.#tunables();
    this.#devices();
    this.#types();
    this.#line("", "# buckets");
    for (const bucket of this.#map.buckets) if (bucket !== undefined) this.#bucket(bucket);
    this.#line("", "# rules");
    for (const [id, rule] of this.#map.rules.entries())
      if (rule !== undefined) this.#line(...this.rule(id, rule));
    if (this.#map.chooseArgs.size > 0) this.#line("", "# choose_args");
    for (const [key, args] of sortByKey(this.#map.chooseArgs)) this.#chooseArgs(key, args);
    this.#line("", "# end crush map", "");
    return this.#lines.join("\n");
  }

  #line(...lines: readonly string[]): void {
    this.#lines.push(...lines);
  }

  #tunables(): void {
    this.#line("# begin crush map");
    for (const [name, tunable] of Object.entries(TUNABLE_NAMES)) {
      const value = this.#map.tunables[tunable];
      if (value !== LEGACY_TUNABLES[tunable]) this.#line(`tunable ${name} ${value}`);
    }
  }

  #devices(): void {
    this.#line("", "# devices");
    for (const [id, name] of sortByKey(this.#map.itemNames)) {
      if (id < 0) continue;
      const className = this.#map.classNames.get(this.#map.itemClasses.get(id) ?? -1);
      this.#line(`device ${id} ${name}${className === undefined ? "" : ` class ${className}`}`);
    }
  }

  #types(): void {
    this.#line("", "# types");
    const names = sortByKey(this.#map.typeNames);
    if (!this.#map.typeNames.has(0)) this.#line("type 0 osd");
    for (const [id, name] of names) this.#line(`type ${id} ${name}`);
  }

  /** Prints a bucket after its children, as the compiler requires. */
  #bucket(bucket: CrushBucket): void {
    const { id, type, alg, hash, weight, items } = bucket;
    const name = this.#itemName(id);
    if (this.#printed.has(id) || !VALID_NAME.test(name)) return;
    this.#printed.add(id);
    for (const item of items) {
      const child = bucketOf(this.#map, item);
      if (child !== undefined) this.#bucket(child);
    }
    this.#line(`${this.#typeName(type)} ${name} {`, `\tid ${id}${DO_NOT_CHANGE}`);
    for (const [classId, shadowId] of sortByKey(this.#map.classBuckets.get(id) ?? [])) {
      this.#line(`\tid ${shadowId} class ${this.#className(classId)}${DO_NOT_CHANGE}`);
    }
    this.#line(
      `\t# weight ${formatWeight(weight)}`,
      `\talg ${alg}${ALGORITHM_REMARKS[alg](items.length)}`,
      `\thash ${hash}\t# ${hash === 0 ? "rjenkins1" : "unknown"}`,
    );
    const weights = itemWeightsOf(bucket);
    for (const [index, item] of items.entries()) {
      const position = alg === "uniform" || alg === "tree" ? ` pos ${index}` : "";
      const itemWeight = formatWeight(weights[index] ?? 0);
      this.#line(`\titem ${this.#itemName(item)} weight ${itemWeight}${position}`);
    }
    this.#line("}");
  }

  rule(id: number, { ruleset, type, minSize, maxSize, steps }: Rule): string[] {
    const mismatch = `ruleset ${ruleset} != id ${id}; this will not recompile to the same map`;
    return [
      `rule ${this.#map.ruleNames.get(id) ?? ""} {`,
      `\tid ${id}`,
      ...(ruleset === id ? [] : [`\t# WARNING: ${mismatch}`]),
      `\ttype ${RULE_TYPE_NAMES.get(type) ?? type}`,
      `\tmin_size ${minSize}`,
      `\tmax_size ${maxSize}`,
      ...steps.flatMap((step) => this.#step(step)).map((step) => `\tstep ${step}`),
      "}",
    ];
  }

  /** Omits steps with unknown opcodes. */
  #step({ op, arg1, arg2 }: RuleStep): string[] {
    const choice = CHOOSE_NAMES.get(op);
    if (choice !== undefined) return [`${choice} ${arg1} type ${this.#typeName(arg2)}`];
    const setting = SETTING_NAMES.get(op);
    if (setting !== undefined) return [`${setting} ${arg1}`];
    if (op === OPCODE.take) return [`take ${this.#formatTakeTarget(arg1)}`];
    if (op === OPCODE.emit) return ["emit"];
    return op === OPCODE.noop ? ["noop"] : [];
  }

  #formatTakeTarget(id: number): string {
    this.#shadowTakes ??= this.#buildShadowNames();
    return this.#shadowTakes.get(id) ?? this.#itemName(id);
  }

  #buildShadowNames(): Map<number, string> {
    const names = new Map<number, string>();
    for (const [bucketId, shadows] of this.#map.classBuckets) {
      for (const [classId, shadowId] of shadows) {
        names.set(shadowId, `${this.#itemName(bucketId)} class ${this.#className(classId)}`);
      }
    }
    return names;
  }

  #chooseArgs(key: number, args: ChooseArgs): void {
    this.#line(`choose_args ${BigInt.asUintN(64, BigInt(key))} {`);
    for (const [bucketId, { weightSets, ids }] of sortBySlot(args)) {
      if (weightSets.length === 0 && ids.length === 0) continue;
      this.#line("  {", `    bucket_id ${bucketId}`);
      if (weightSets.length > 0) {
        const rows = weightSets.map((row) => `      ${formatList(row.map(formatWeight))}`);
        this.#line("    weight_set [", ...rows, "    ]");
      }
      if (ids.length > 0) this.#line(`    ids ${formatList(ids)}`);
      this.#line("  }");
    }
    this.#line("}");
  }

  #itemName(id: number): string {
    return this.#map.itemNames.get(id) ?? (id >= 0 ? `device${id}` : `bucket${-1 - id}`);
  }

  #typeName(type: number): string {
    return this.#map.typeNames.get(type) ?? (type === 0 ? "device" : `type${type}`);
  }

  #className(classId: number): string {
    return this.#map.classNames.get(classId) ?? String(classId);
  }
}

const DO_NOT_CHANGE = "\t\t# do not change unnecessarily";

function formatList(values: readonly (string | number)[]): string {
  return ["[", ...values, "]"].join(" ");
}

/** Sorts by ascending key, the order of both the binary and the text format. */
function sortByKey<T>(table: Iterable<readonly [number, T]>): (readonly [number, T])[] {
  return [...table].sort(([left], [right]) => left - right);
}

/** Sorts bucket IDs in slot order: -1, -2, ... */
function sortBySlot<T>(table: Iterable<readonly [number, T]>): (readonly [number, T])[] {
  return [...table].sort(([left], [right]) => right - left);
}
