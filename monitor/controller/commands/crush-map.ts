/** Commands for CRUSH rules, device classes, tunables, and replacing the whole CRUSH map. */

import { decodeUtf8 } from "../../../cluster/base/bytes.ts";
import { type OsdId, poolId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { ruleIdOf } from "../../../cluster/map/pool.ts";
import { placementPool } from "../../../cluster/map/pool-info.ts";
import type { CommandOf } from "../../../cluster/message/command.ts";
import { decodeBinary } from "../../../crush/format/binary.ts";
import { compileText } from "../../../crush/format/text.ts";
import { addRule, type NewRule, removeRule, requireValidName } from "../../../crush/map/builder.ts";
import { editMap } from "../../../crush/map/edit.ts";
import { CrushError } from "../../../crush/map/error.ts";
import { findIdByName } from "../../../crush/map/map-draft.ts";
import { TUNABLES_PROFILES } from "../../../crush/map/tunables.ts";
import {
  type CrushMap,
  DEFAULT_CHOOSE_ARGS,
  RULE_TYPE,
  type Rule,
} from "../../../crush/map/types.ts";
import { edit, type Rejection, rejected } from "../edit/edit.ts";
import type { CommandResult } from "./command-context.ts";
import { editCrush } from "./crush-tree.ts";
import { formatChoices, formatList, isOrAre, isRejection, osdNames } from "./format.ts";
import { findBucket } from "./lookup.ts";
import { MAX_OSD_ID } from "./osd-lifecycle.ts";

export function crushCreateRule(
  pending: OsdMap,
  { name, ruleType, root, failureDomain, deviceClass }: CommandOf<"crushCreateRule">,
): CommandResult {
  const { crush } = pending;
  const bucket = findBucket(crush, root);
  if (isRejection(bucket)) return bucket;
  const types = [...crush.typeNames.values()];
  if (!types.includes(failureDomain)) {
    return rejected(
      "NOT_FOUND",
      `CRUSH type "${failureDomain}" does not exist${formatChoices("types", types)}`,
    );
  }
  const classes = [...crush.classNames.values()];
  if (deviceClass !== undefined && !classes.includes(deviceClass)) {
    const choices = formatChoices("classes", classes);
    return rejected("NOT_FOUND", `device class "${deviceClass}" does not exist${choices}`);
  }
  const rule: NewRule = {
    name,
    type: ruleType,
    root,
    failureDomain,
    ...(deviceClass !== undefined && { deviceClass }),
  };
  const existing = findIdByName(crush.ruleNames, name);
  if (existing !== undefined) {
    return isSameRule(crush, crush.rules[existing], rule)
      ? edit(pending, `rule "${name}" already exists`)
      : rejected(
          "EXISTS",
          `rule "${name}" already exists with different steps; remove it or choose another name`,
        );
  }
  const description = `created rule "${name}"`;
  return editCrush(pending, {
    description,
    unchanged: description,
    change: (map) => addRule(map, rule),
  });
}

export function crushRemoveRule(
  pending: OsdMap,
  { name }: CommandOf<"crushRemoveRule">,
): CommandResult {
  const { crush } = pending;
  const id = findIdByName(crush.ruleNames, name);
  if (id === undefined) {
    const names = [...crush.ruleNames.values()];
    return rejected(
      "NOT_FOUND",
      `CRUSH rule "${name}" does not exist${formatChoices("rules", names)}`,
    );
  }
  const users = poolsUsingRule(pending, id);
  if (users.length > 0) {
    const pools = `${users.length === 1 ? "pool" : "pools"} ${formatList(users)}`;
    return rejected("IN_USE", `rule "${name}" is used by ${pools}; assign another rule first`);
  }
  const description = `removed rule "${name}"`;
  return editCrush(pending, {
    description,
    unchanged: description,
    change: (map) => removeRule(map, name),
  });
}

/** Names of the pools that use this rule. */
function poolsUsingRule({ crush, pools, poolSettings }: OsdMap, ruleId: number): string[] {
  return [...poolSettings].flatMap(([id, settings]) => {
    const info = pools.get(id);
    const usesRule =
      info !== undefined && ruleIdOf(crush, placementPool(id, info, settings)) === ruleId;
    return usesRule ? [settings.name] : [];
  });
}

/** Whether the existing rule equals the one that would be created. */
function isSameRule(crush: CrushMap, existing: Rule | undefined, rule: NewRule): boolean {
  try {
    const rebuilt = addRule(removeRule(crush, rule.name), rule);
    const steps = rebuilt.rules[findIdByName(rebuilt.ruleNames, rule.name) ?? -1]?.steps;
    const isSameType = existing?.type === RULE_TYPE[rule.type];
    return isSameType && JSON.stringify(existing?.steps) === JSON.stringify(steps);
  } catch (error) {
    if (error instanceof CrushError) return false;
    throw error;
  }
}

/** Does not overwrite an existing class, because a rule may depend on it. */
export function crushSetDeviceClass(
  pending: OsdMap,
  { osds, deviceClass }: CommandOf<"crushSetDeviceClass">,
): CommandResult {
  const { crush } = pending;
  const error = checkDevices(pending, osds);
  if (error !== undefined) return error;
  for (const osd of osds) {
    const classId = crush.itemClasses.get(osd);
    const current = classId === undefined ? undefined : crush.classNames.get(classId);
    if (current === undefined || current === deviceClass) continue;
    const hint = `remove it first with "kelp crush rm-device-class"`;
    return rejected("IN_USE", `osd.${osd} already has class "${current}"; ${hint}`);
  }
  return editCrush(pending, {
    description: `set device class of ${osdNames(osds)} to "${deviceClass}"`,
    unchanged: `${osdNames(osds)} ${isOrAre(osds.length)} already in class "${deviceClass}"`,
    // Use a single edit, because each edit rebuilds the shadow trees.
    change: (map) =>
      editMap(map, ({ draft: edited }) => {
        requireValidName(deviceClass);
        for (const osd of osds) edited.itemClasses.set(osd, edited.getOrCreateClassId(deviceClass));
      }),
  });
}

export function crushRemoveDeviceClass(
  pending: OsdMap,
  { osds }: CommandOf<"crushRemoveDeviceClass">,
): CommandResult {
  const error = checkDevices(pending, osds);
  if (error !== undefined) return error;
  return editCrush(pending, {
    description: `removed device class of ${osdNames(osds)}`,
    unchanged: `${osdNames(osds)} ${isOrAre(osds.length)} not in any device class`,
    change: (map) =>
      editMap(map, ({ draft: edited }) => {
        for (const osd of osds) edited.itemClasses.delete(osd);
      }),
  });
}

function checkDevices({ crush }: OsdMap, osds: readonly OsdId[]): Rejection | undefined {
  if (osds.length === 0) return rejected("INVALID", "no OSD specified");
  const missing = osds.filter((osd) => !crush.itemNames.has(osd));
  if (missing.length === 0) return undefined;
  return rejected(
    "NOT_FOUND",
    `${osdNames(missing)} ${isOrAre(missing.length)} not in the CRUSH map`,
  );
}

export function crushTunables(
  pending: OsdMap,
  { profile }: CommandOf<"crushTunables">,
): CommandResult {
  const tunables = TUNABLES_PROFILES.get(profile);
  if (tunables === undefined) {
    const choices = formatChoices("profiles", [...TUNABLES_PROFILES.keys()]);
    return rejected("NOT_FOUND", `unknown tunables profile "${profile}"${choices}`);
  }
  return editCrush(pending, {
    description: `set CRUSH tunables to ${profile}`,
    unchanged: `CRUSH tunables are already ${profile}`,
    change: (map) => ({ ...map, tunables: { ...map.tunables, ...tunables } }),
  });
}

export function crushSetMap(pending: OsdMap, { map }: CommandOf<"crushSetMap">): CommandResult {
  return editCrush(pending, {
    description: "replaced the CRUSH map",
    unchanged: "the CRUSH map is unchanged",
    change: () => {
      const crush = readMap(map);
      requireUsable(pending, crush);
      return crush;
    },
  });
}

function readMap(map: Uint8Array): CrushMap {
  // Empty text would compile to an empty map, but an empty file is almost surely a mistake.
  if (map.byteLength === 0) throw new CrushError("MALFORMED", "the CRUSH map file is empty");
  if (isBinary(map)) return decodeBinary(map);
  const text = decodeText(map);
  if (text !== undefined) return compileText(text);
  throw new CrushError("MALFORMED", "the CRUSH map is neither binary nor UTF-8 text");
}

/** The binary magic number starts with two zero bytes, which text never does. */
function isBinary(map: Uint8Array): boolean {
  return map[0] === 0 && map[1] === 0;
}

/** Returns undefined for invalid UTF-8. */
function decodeText(map: Uint8Array): string | undefined {
  try {
    return decodeUtf8(map);
  } catch (error) {
    if (error instanceof TypeError) return undefined;
    throw error;
  }
}

/** Rejects a valid CRUSH map that does not fit this cluster. */
function requireUsable({ pools }: OsdMap, crush: CrushMap): void {
  if (crush.maxDevices > MAX_OSD_ID + 1) {
    const limit = `the maximum OSD ID is ${MAX_OSD_ID}`;
    throw new CrushError(
      "LIMIT",
      `the CRUSH map contains device ${crush.maxDevices - 1}; ${limit}`,
    );
  }
  for (const key of crush.chooseArgs.keys()) {
    if (key === DEFAULT_CHOOSE_ARGS || (key >= 0 && pools.has(poolId(key)))) continue;
    throw new CrushError("UNKNOWN", `the CRUSH map has choose_args for nonexistent pool ${key}`);
  }
}
