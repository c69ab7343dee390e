/**
 * Generates random text maps that cover the whole syntax: comments, odd whitespace, unusual names,
 * all number formats, optional IDs, classes, choose_args and rules with several takes. Some are
 * invalid, and must be rejected by both Kelp and crushtool.
 *
 * It avoids behaviour that Ceph leaves undefined: tree buckets of weight 0, classes under tree
 * buckets, rules that emit buckets, and negative weights.
 */
import {
  type Prng,
  randomBetween,
  randomChance,
  randomInt,
  randomPick,
  randomShuffle,
} from "../../cluster/base/prng.ts";
import { compileText } from "../../crush/format/text.ts";
import { CrushError } from "../../crush/map/error.ts";
import { ALGORITHM, type Algorithm, type CrushMap } from "../../crush/map/types.ts";

interface Item {
  readonly name: string;
  readonly isDevice: boolean;
}

interface TextBuilder {
  readonly prng: Prng;
  readonly algorithms: readonly Algorithm[];
  readonly classes: readonly string[];
  /** From lowest to highest, starting with the device type. */
  readonly types: readonly string[];
  readonly words: string[];
}

export function randomMapText(prng: Prng): string {
  const hasTrees = randomChance(prng, 0.3);
  const names = Object.keys(ALGORITHM) as Algorithm[];
  const builder: TextBuilder = {
    prng,
    algorithms: randomChance(prng, 0.4)
      ? ["straw2"]
      : names.filter(
          (name) =>
            (name !== "tree" || hasTrees) && (name !== "uniform" || hasTrees || oneIn(prng, 8)),
        ),
    classes: hasTrees || oneIn(prng, 4) ? [] : ["hdd", "ssd", "nv-me.2"].slice(randomInt(prng, 3)),
    types: randomTypes(prng),
    words: [],
  };
  writeTunables(builder);
  const devices = writeDevices(builder);
  writeTypes(builder);
  const buckets = writeBuckets(builder, devices);
  writeRules(builder, devices, buckets);
  const plain = joinWithRandomSpacing(prng, builder.words);
  return randomChance(prng, 0.5) ? plain : withChooseArgs(prng, plain);
}

function oneIn(prng: Prng, count: number): boolean {
  return randomInt(prng, count) === 0;
}

/** Some names are deliberately keywords. */
function randomTypes(prng: Prng): string[] {
  const lowest = randomPick(prng, ["osd", "device", "d.0"]);
  return [lowest, ...["host", "chassis-1", "rack_A", "root"].slice(randomInt(prng, 3))];
}

function writeTunables({ prng, words }: TextBuilder): void {
  const limits = {
    choose_local_tries: 3,
    choose_local_fallback_tries: 6,
    choose_total_tries: 60,
    chooseleaf_descend_once: 1,
    chooseleaf_vary_r: 5,
    chooseleaf_stable: 1,
    straw_calc_version: 1,
    allowed_bucket_algs: 62,
  };
  for (const [name, max] of Object.entries(limits)) {
    if (randomChance(prng, 0.6)) words.push("tunable", name, `${randomInt(prng, max + 1)}`);
  }
}

function writeDevices({ prng, words, classes }: TextBuilder): Item[] {
  const ids = Array.from({ length: randomBetween(prng, 3, 40) }, (_, id) => id);
  const usedIds = ids.filter(() => !oneIn(prng, 8));
  return randomShuffle(prng, usedIds.length === 0 ? [0] : usedIds).map((id) => {
    const name = oneIn(prng, 6)
      ? randomPick(prng, [`${id}`, `x-${id}`, `a.${id}_B-`])
      : `osd.${id}`;
    words.push("device", `${id}`, name);
    if (classes.length > 0 && !oneIn(prng, 5)) words.push("class", randomPick(prng, classes));
    return { name, isDevice: true };
  });
}

function writeTypes({ prng, words, types }: TextBuilder): void {
  let id = 0;
  for (const [index, name] of types.entries()) {
    words.push("type", `${id}`, name);
    id += index === 0 || !oneIn(prng, 4) ? 1 : randomBetween(prng, 2, 9);
  }
}

/** Each level contains the items of the level below. An item occasionally has two parents. */
function writeBuckets(builder: TextBuilder, devices: readonly Item[]): string[] {
  const { prng, types } = builder;
  const blocks: string[][] = [];
  const names: string[] = [];
  let below = devices;
  for (let level = 1; level < types.length; level += 1) {
    const rest = [...below];
    const levelBuckets: Item[] = [];
    const isTop = level === types.length - 1;
    while (rest.length > 0) {
      const items = rest.splice(0, isTop ? rest.length : randomBetween(prng, 1, 8));
      const sharedItem = randomPick(prng, below);
      if (oneIn(prng, 10) && !items.includes(sharedItem)) items.push(sharedItem);
      const name = `${randomPick(prng, ["b", "n-", "x.y."])}${level}${"_".repeat(randomInt(prng, 2))}${levelBuckets.length}`;
      blocks.push(bucketWords(builder, { type: types[level] ?? "", name, items }, blocks.length));
      levelBuckets.push({ name, isDevice: false });
    }
    names.push(...levelBuckets.map(({ name }) => name));
    below = levelBuckets;
  }
  if (oneIn(prng, 6) && blocks.length > 1) {
    const [left, right] = [randomInt(prng, blocks.length), randomInt(prng, blocks.length)];
    [blocks[left], blocks[right]] = [blocks[right] ?? [], blocks[left] ?? []];
  }
  builder.words.push(...blocks.flat());
  return names;
}

interface Block {
  readonly type: string;
  readonly name: string;
  readonly items: readonly Item[];
}

function bucketWords(builder: TextBuilder, { type, name, items }: Block, index: number): string[] {
  const { prng, algorithms, classes } = builder;
  const alg = randomPick(prng, algorithms);
  const words = [type, name, "{"];
  if (!oneIn(prng, 4)) words.push("id", `${-1 - index - (oneIn(prng, 9) ? 20 : 0)}`);
  for (const [at, className] of classes.entries()) {
    if (oneIn(prng, 5)) words.push("id", `${-50 - index * 3 - at}`, "class", className);
  }
  words.push("alg", alg);
  if (!oneIn(prng, 4)) words.push("hash", randomPick(prng, ["0", "rjenkins1", "0", "0", "2"]));
  const shared = weightText(prng, true);
  const style = randomInt(prng, 3);
  const positions = randomShuffle(prng, [...items.keys()]);
  for (const [at, item] of items.entries()) {
    words.push("item", item.name);
    const needsWeight = alg === "uniform" || alg === "tree";
    const ownWeight = style === 0 || alg === "uniform" ? shared : weightText(prng, alg === "tree");
    if (needsWeight || !oneIn(prng, 3)) words.push("weight", ownWeight);
    if (style === 1 && oneIn(prng, 2)) words.push("pos", `${positions[at]}`);
  }
  return [...words, "}"];
}

function weightText(prng: Prng, mustBePositive: boolean): string {
  const forms = ["1", "1.000", ".5", "2.", "1e-1", "0.99999", "2.3", "7.27699", "+3.25", "99.9"];
  if (oneIn(prng, 8) && !mustBePositive) return randomPick(prng, ["0", "0.000", ".0"]);
  if (oneIn(prng, 2)) return randomPick(prng, forms);
  return (randomBetween(prng, 50, 9999) / 1000).toFixed(randomBetween(prng, 1, 5));
}

function writeRules(
  builder: TextBuilder,
  devices: readonly Item[],
  buckets: readonly string[],
): void {
  const { prng, words } = builder;
  const ids = randomShuffle(
    prng,
    Array.from({ length: 12 }, (_, id) => id),
  );
  for (const id of ids.slice(0, randomBetween(prng, 0, 4))) {
    const min = randomBetween(prng, 1, 3);
    words.push("rule", `r-${id}.x`, "{", randomPick(prng, ["id", "ruleset"]), `${id}`);
    words.push("type", randomPick(prng, ["replicated", "erasure"]));
    words.push("min_size", `${min}`, "max_size", `${min + randomInt(prng, 6)}`);
    const takes = randomBetween(prng, 1, 3);
    for (let take = 0; take < takes; take += 1) writeTake(builder, devices, buckets);
    words.push("}");
  }
}

const SETTINGS = {
  set_choose_tries: 60,
  set_chooseleaf_tries: 6,
  set_choose_local_tries: 3,
  set_choose_local_fallback_tries: 5,
  set_chooseleaf_vary_r: 4,
  set_chooseleaf_stable: 1,
};

function writeTake(
  builder: TextBuilder,
  devices: readonly Item[],
  buckets: readonly string[],
): void {
  const { prng, words, classes, types } = builder;
  for (const [name, max] of Object.entries(SETTINGS)) {
    if (oneIn(prng, 5)) words.push("step", name, `${randomInt(prng, max + 1)}`);
  }
  if (oneIn(prng, 12)) {
    words.push("step", "take", randomPick(prng, devices).name, "step", "emit");
    return;
  }
  const root = oneIn(prng, 4) ? randomPick(prng, buckets) : (buckets.at(-1) ?? "");
  words.push("step", "take", root);
  if (classes.length > 0 && oneIn(prng, 2)) words.push("class", randomPick(prng, classes));
  const mode = randomPick(prng, ["firstn", "indep"]);
  const count = (): string => `${randomBetween(prng, -1, 4)}`;
  const bucketTypes = types.slice(1);
  if (oneIn(prng, 3)) {
    words.push("step", "choose", mode, count(), "type", randomPick(prng, bucketTypes));
  }
  if (oneIn(prng, 2)) words.push("step", "choose", mode, count(), "type", types[0] ?? "");
  else words.push("step", "chooseleaf", mode, count(), "type", randomPick(prng, types));
  words.push("step", "emit");
}

/** Compiles the text first to learn the bucket IDs. */
function withChooseArgs(prng: Prng, text: string): string {
  const map = tryCompile(text);
  if (map === undefined) return text;
  const words: string[] = [];
  for (const key of ["0", "3", "18446744073709551615"]) {
    if (!oneIn(prng, 3)) words.push("choose_args", key, "{", ...argsWords(prng, map), "}");
  }
  return `${text}${joinWithRandomSpacing(prng, words)}`;
}

function argsWords(prng: Prng, map: CrushMap): string[] {
  return map.buckets.flatMap((bucket) => {
    if (bucket === undefined || bucket.alg !== "straw2" || oneIn(prng, 3)) return [];
    const words = ["{", "bucket_id", `${bucket.id}`];
    if (!oneIn(prng, 3)) {
      const sets = Array.from({ length: randomBetween(prng, 1, 4) }, () => [
        "[",
        ...bucket.items.map(() => weightText(prng, false)),
        "]",
      ]);
      words.push("weight_set", "[", ...sets.flat(), "]");
    }
    if (oneIn(prng, 2)) {
      words.push("ids", "[", ...bucket.items.map(() => `${randomBetween(prng, -99, 99)}`), "]");
    }
    return [...words, "}"];
  });
}

export function tryCompile(text: string): CrushMap | undefined {
  try {
    return compileText(text);
  } catch (error) {
    if (error instanceof CrushError) return undefined;
    throw error;
  }
}

function joinWithRandomSpacing(prng: Prng, words: readonly string[]): string {
  const isPlain = oneIn(prng, 2);
  const parts = words.map((word, index) => {
    const next = words[index + 1] ?? "";
    if (!isPlain && /^[{}[\]]$/.test(next) && oneIn(prng, 2)) return word;
    if (isPlain || !oneIn(prng, 4)) return `${word}${oneIn(prng, 3) ? "\n" : " "}`;
    return `${word}${randomPick(prng, ["\t", "  \n\n", "\n# a } comment\n", " #\n", " \t "])}`;
  });
  return `${isPlain ? "" : "# begin\n\n"}${parts.join("")}\n`;
}
