/** A mutable CRUSH map under construction. `finish` returns the immutable map. */
import { CrushError } from "./error.ts";
import { MAX_BUCKETS, MAX_CLASSES } from "./limits.ts";
import { LEGACY_TUNABLES } from "./tunables.ts";
import {
  bucketOf,
  type ChooseArgs,
  type CrushBucket,
  type CrushMap,
  type Rule,
  slotOf,
  type Tunables,
} from "./types.ts";

export class MapDraft implements CrushMap {
  readonly buckets: (CrushBucket | undefined)[];
  readonly rules: (Rule | undefined)[];
  tunables: Tunables;
  readonly typeNames: Map<number, string>;
  readonly itemNames: Map<number, string>;
  readonly ruleNames: Map<number, string>;
  readonly classNames: Map<number, string>;
  readonly itemClasses: Map<number, number>;
  readonly classBuckets: Map<number, Map<number, number>>;
  readonly chooseArgs: Map<number, ChooseArgs>;

  /** Starts empty, or as a shallow copy of `map`. */
  constructor(map?: CrushMap) {
    this.buckets = [...(map?.buckets ?? [])];
    this.rules = [...(map?.rules ?? [])];
    this.tunables = map?.tunables ?? LEGACY_TUNABLES;
    this.typeNames = new Map(map?.typeNames);
    this.itemNames = new Map(map?.itemNames);
    this.ruleNames = new Map(map?.ruleNames);
    this.classNames = new Map(map?.classNames);
    this.itemClasses = new Map(map?.itemClasses);
    this.classBuckets = new Map();
    for (const [id, shadows] of map?.classBuckets ?? []) {
      this.classBuckets.set(id, new Map(shadows));
    }
    this.chooseArgs = new Map(map?.chooseArgs);
  }

  /** Includes named devices that are not in any bucket. */
  get maxDevices(): number {
    let largest = -1;
    for (const bucket of this.buckets) {
      for (const item of bucket?.items ?? []) largest = Math.max(largest, item);
    }
    for (const id of this.itemNames.keys()) largest = Math.max(largest, id);
    return largest + 1;
  }

  /** The slot array doubles as in Ceph, so that the binary encoding is identical. */
  addBucket(bucket: CrushBucket): void {
    const slot = slotOf(bucket.id);
    if (bucketOf(this, bucket.id) !== undefined) {
      throw new CrushError("DUPLICATE", `bucket id ${bucket.id} is already used`);
    }
    let size = this.buckets.length;
    while (slot >= size) size = size === 0 ? 8 : size * 2;
    for (let index = this.buckets.length; index < size; index += 1) this.buckets.push(undefined);
    this.buckets[slot] = bucket;
  }

  /** Returns the first unused, unreserved bucket ID, counting down from `start`. */
  findFreeBucketId(isReserved: (id: number) => boolean = () => false, start = -1): number {
    let id = start;
    while (bucketOf(this, id) !== undefined || isReserved(id)) id -= 1;
    if (-id > MAX_BUCKETS)
      throw new CrushError("LIMIT", `a map can have at most ${MAX_BUCKETS} buckets`);
    return id;
  }

  addRule(id: number, rule: Rule): void {
    while (id >= this.rules.length) this.rules.push(undefined);
    this.rules[id] = rule;
  }

  /** Returns the ID of a class, creating the class if it is new. */
  getOrCreateClassId(name: string): number {
    const existingId = findIdByName(this.classNames, name);
    if (existingId !== undefined) return existingId;
    if (this.classNames.size >= MAX_CLASSES) {
      throw new CrushError("LIMIT", `there are more than ${MAX_CLASSES} device classes`);
    }
    const id = Math.max(-1, ...this.classNames.keys()) + 1;
    this.classNames.set(id, name);
    return id;
  }

  setClassBucket(originalId: number, classId: number, shadowId: number): void {
    const shadows = this.classBuckets.get(originalId) ?? new Map<number, number>();
    this.classBuckets.set(originalId, shadows.set(classId, shadowId));
  }

  /** The draft must not be modified afterwards. */
  finish(): CrushMap {
    const { maxDevices } = this;
    return { ...this, maxDevices };
  }
}

/** Reverse lookup in one of a map's name tables. */
export function findIdByName(names: ReadonlyMap<number, string>, name: string): number | undefined {
  for (const [id, other] of names) if (other === name) return id;
  return undefined;
}
