/** Enables a cluster feature once every daemon supports it (invariant C12). */
import { type DaemonBuild, findBlockers, listOsdBuilds } from "../../cluster/map/build.ts";
import { FEATURES, isFeature } from "../../cluster/map/features.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { CommandOf } from "../../cluster/message/command.ts";
import { type EditResult, edit, rejected } from "../edit/edit.ts";
import { formatChoices, formatList } from "./format.ts";

export function featureEnable(
  pending: OsdMap,
  { feature }: Pick<CommandOf<"featureEnable">, "feature">,
  { daemons }: { readonly daemons?: readonly DaemonBuild[] | undefined },
): EditResult {
  if (!isFeature(feature)) {
    const problem = `the active controller does not support the feature "${feature}"`;
    return rejected("NOT_FOUND", `${problem}${formatChoices("features", FEATURES)}`);
  }
  if (pending.features.has(feature)) return edit(pending, `feature ${feature} is already enabled`);
  if (daemons === undefined)
    return rejected("LATER", "the controller does not know the daemons' builds yet; try again");
  const blockers = findBlockers([...daemons, ...listOsdBuilds(pending)], feature);
  if (blockers.length > 0) {
    const hint = `upgrade, start or remove ${formatList(blockers)}`;
    return rejected("UNSAFE", `not every daemon is known to support ${feature}; ${hint}`);
  }
  const features = new Set([...pending.features, feature]);
  return edit({ ...pending, features }, `enabled feature ${feature}`);
}
