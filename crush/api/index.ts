/** `kelp-storage/crush`: CRUSH as a library. Its mappings are identical to those of Ceph 16. */
import { decodeBinary } from "../format/binary.ts";
import { compileText } from "../format/text.ts";
import { findIdByName } from "../map/map-draft.ts";
import { chooseArgsFor, DEFAULT_CHOOSE_ARGS, NONE } from "../map/types.ts";
import { WEIGHT_ONE } from "../map/weight.ts";
import { compile } from "../mapper/compiled.ts";

export interface MapperOptions {
  /** The name of a rule in the map. */
  readonly rule: string;
  readonly replicas: number;
  /** The IDs of the OSDs that are marked out. */
  readonly out?: readonly number[];
}

/** Maps an unsigned 32-bit integer to one OSD ID per replica, or null where the rule finds none. */
export type Mapper = (x: number) => (number | null)[];

const MAX_REPLICAS = 256;

/** `crushMap` is in crushtool's text format if it is a string, and otherwise in the binary one. */
export function createMapper(crushMap: string | Uint8Array, options: MapperOptions): Mapper {
  const { rule, replicas, out = [] } = options;
  const map = typeof crushMap === "string" ? compileText(crushMap) : decodeBinary(crushMap);
  const ruleId = findIdByName(map.ruleNames, rule);
  if (ruleId === undefined) throw new RangeError(`the map has no rule "${rule}"`);
  requireInteger("replicas", replicas, 1, MAX_REPLICAS);
  const weights = new Uint32Array(map.maxDevices).fill(WEIGHT_ONE);
  for (const osd of out) weights[requireInteger("OSD ID", osd, 0, map.maxDevices - 1)] = 0;
  const compiled = compile(map, chooseArgsFor(map, DEFAULT_CHOOSE_ARGS));
  return (x) => {
    const osds = compiled.doRule(ruleId, requireInteger("x", x, 0, 2 ** 32 - 1), replicas, weights);
    while (osds.length < replicas) osds.push(NONE);
    return osds.map((osd) => (osd === NONE ? null : osd));
  };
}

function requireInteger(name: string, value: number, min: number, max: number): number {
  if (Number.isInteger(value) && value >= min && value <= max) return value;
  throw new RangeError(`${name} must be an integer from ${min} to ${max}, got ${value}`);
}
