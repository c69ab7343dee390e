/** The parts of the cluster map that a client needs to run CRUSH itself. */

import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { placementMapOf, poolRuleIdOf } from "../../cluster/map/osd-map-placement.ts";
import { encodeBinary } from "../../crush/format/binary.ts";
import { listPools } from "./pools.ts";
import type { PlacementView } from "./schemas.ts";

export function describePlacement(map: OsdMap): PlacementView {
  return {
    // The text format rounds weights, which would change the placement.
    crush: Buffer.from(encodeBinary(map.crush)).toString("base64"),
    reweights: placementMapOf(map).osds.map(({ weight }) => weight),
    pools: listPools(map).map(({ pool, name, pgNum, size }) => ({
      pool,
      name,
      pgNum,
      size,
      ruleId: poolRuleIdOf(map, pool),
    })),
  };
}
