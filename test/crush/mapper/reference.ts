/** Runs a rule directly on the map, as the reference for the compiled and SIMD mappers. */
import {
  bucketOf,
  type ChooseArgs,
  type CrushBucket,
  type CrushMap,
} from "../../../crush/map/types.ts";
import { chooseByPermutation, chooseItem } from "../../../crush/mapper/bucket.ts";
import { type Hierarchy, NO_ITEM } from "../../../crush/mapper/choose.ts";
import { RuleInterpreter } from "../../../crush/mapper/rule.ts";

/**
 * Returns up to `maxResults` IDs for input x, or none if the rule does not exist. `deviceWeights`
 * holds the 16.16 reweight of each device; devices beyond its end are out. The map must be valid.
 */
export function doRule(
  map: CrushMap,
  ruleId: number,
  x: number,
  maxResults: number,
  deviceWeights: ArrayLike<number>,
  chooseArgs?: ChooseArgs,
): number[] {
  const interpreter = new RuleInterpreter(map, referenceHierarchy(map, chooseArgs));
  return interpreter.run(ruleId, x, maxResults, deviceWeights);
}

function referenceHierarchy(map: CrushMap, chooseArgs: ChooseArgs | undefined): Hierarchy {
  const bucket = (id: number) => bucketOf(map, id) as CrushBucket;
  return {
    typeOf(item) {
      if (item >= 0) return item < map.maxDevices ? 0 : NO_ITEM;
      return bucketOf(map, item)?.type ?? NO_ITEM;
    },
    sizeOf: (id) => bucket(id).items.length,
    isUniform: (id) => bucket(id).alg === "uniform",
    choose: (id, x, r, position) => chooseItem(bucket(id), x, r, chooseArgs?.get(id), position),
    permute: (id, x, r) => chooseByPermutation(bucket(id), x, r),
  };
}
