/** Commands for CRUSH rules, device classes, tunables, and replacing the whole CRUSH map. */

import { decodeUtf8 } from "../../cluster/base/bytes.ts";
import { type OsdId, poolId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { poolRuleIdOf } from "../../cluster/map/osd-map-placement.ts";
import type { CommandOf } from "../../cluster/message/command.ts";
import { decodeBinary } from "../../crush/format/binary.ts";
import { compileText } from "../../crush/format/text.ts";
import { addRule, type NewRule, removeRule, requireValidName } from "../../crush/map/builder.ts";
import { editMap } from "../../crush/map/edit.ts";
import { CrushError } from "../../crush/map/error.ts";
import { findIdByName } from "../../crush/map/map-draft.ts";
import { TUNABLES_PROFILES } from "../../crush/map/tunables.ts";
import { type CrushMap, DEFAULT_CHOOSE_ARGS, RULE_TYPE, type Rule } from "../../crush/map/types.ts";
import { edit, type Rejection, rejected } from "../edit/edit.ts";
import type { CommandResult } from "./command-context.ts";
import { editCrush } from "./crush-tree.ts";
import { formatChoices, formatList, isOrAre, isRejection, osdNames } from "./format.ts";
import { findBucket, rejectUnknownRule } from "./lookup.ts";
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
    const choices = formatChoices("types", types);
    return rejected("NOT_FOUND", `CRUSH type "${failureDomain}" does not exist${choices}`);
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
  return editCrush(pending, (map) => addRule(map, rule), description);
}

export function crushRemoveRule(
  pending: OsdMap,
  { name }: CommandOf<"crushRemoveRule">,
): CommandResult {
  const { crush } = pending;
  const id = findIdByName(crush.ruleNames, name);
  if (id === undefined) return rejectUnknownRule(crush, name);
  const users = [...pending.poolSettings]
    .filter(([pool]) => poolRuleIdOf(pending, pool) === id)
    .map(([, settings]) => settings.name);
  if (users.length > 0) {
    const pools = `${users.length === 1 ? "pool" : "pools"} ${formatList(users)}`;
    return rejected("IN_USE", `rule "${name}" is used by ${pools}; assign another rule first`);
  }
  const description = `removed rule "${name}"`;
  return editCrush(pending, (map) => removeRule(map, name), description);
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
    const hint = `change it with "kelp osd set ${osd} --class ${deviceClass}"`;
    return rejected("IN_USE", `osd.${osd} already has class "${current}"; ${hint}`);
  }
  const description = `set device class of ${osdNames(osds)} to "${deviceClass}"`;
  const noOp = `${osdNames(osds)} ${isOrAre(osds.length)} already in class "${deviceClass}"`;
  // Use a single edit, because each edit rebuilds the shadow trees.
  const change = (map: CrushMap): CrushMap =>
    editMap(map, ({ draft }) => {
      requireValidName(deviceClass);
      for (const osd of osds) draft.itemClasses.set(osd, draft.getOrCreateClassId(deviceClass));
    });
  return editCrush(pending, change, description, noOp);
}

export function crushRemoveDeviceClass(
  pending: OsdMap,
  { osds }: CommandOf<"crushRemoveDeviceClass">,
): CommandResult {
  const error = checkDevices(pending, osds);
  if (error !== undefined) return error;
  const description = `removed device class of ${osdNames(osds)}`;
  const noOp = `${osdNames(osds)} ${isOrAre(osds.length)} not in any device class`;
  const change = (map: CrushMap): CrushMap =>
    editMap(map, ({ draft }) => {
      for (const osd of osds) draft.itemClasses.delete(osd);
    });
  return editCrush(pending, change, description, noOp);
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
  const description = `set CRUSH tunables to ${profile}`;
  const noOp = `CRUSH tunables are already ${profile}`;
  const change = (map: CrushMap) => ({ ...map, tunables: { ...map.tunables, ...tunables } });
  return editCrush(pending, change, description, noOp);
}

export function crushSetMap(pending: OsdMap, { map }: CommandOf<"crushSetMap">): CommandResult {
  const change = (): CrushMap => checkCompatible(pending, readMap(map));
  return editCrush(pending, change, "replaced the CRUSH map", "the CRUSH map is unchanged");
}

function readMap(map: Uint8Array): CrushMap {
  // Empty text would compile to an empty map, but an empty file is almost surely a mistake.
  if (map.byteLength === 0) throw new CrushError("MALFORMED", "the CRUSH map file is empty");
  // The binary magic number starts with two zero bytes, which text never does.
  if (map[0] === 0 && map[1] === 0) return decodeBinary(map);
  const text = decodeText(map);
  if (text !== undefined) return compileText(text);
  throw new CrushError("MALFORMED", "the CRUSH map is neither binary nor UTF-8 text");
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
function checkCompatible({ pools }: OsdMap, crush: CrushMap): CrushMap {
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
  return crush;
}
