/**
 * Operations on the central configuration, including the storage classes that it defines.
 *
 * A setting is stored for a scope, `who`: "global", a daemon type or one daemon. The most specific
 * scope wins. The storage classes are one gateway setting that maps each class to a pool.
 */
import {
  errorWithHint,
  type OperationError,
  toUsageError,
  usageError,
} from "../../cluster/base/operation-error.ts";
import type { ConfigTable } from "../../cluster/config/config-value.ts";
import {
  hasSetting,
  listCentralConfig,
  removeCentral,
  setCentralConfig,
  updateCentralConfig,
} from "../../cluster/coordination/central-config.ts";
import {
  API_SETTINGS,
  daemonTypeOf,
  findOverrides,
  GLOBAL,
} from "../../cluster/coordination/config-scopes.ts";
import { readLatestMap } from "../../cluster/coordination/map-reader.ts";
import { isPoolClosed } from "../../cluster/map/applied-plan.ts";
import { GATEWAY_APPLICATION } from "../../cluster/map/pool-info.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { gatewayConfig } from "../../gateway/daemon/gateway-config.ts";
import { BUILT_IN_CLASSES } from "../../gateway/service/storage-classes.ts";
import { storedClass } from "../../gateway/store/bucket-class.ts";
import { readSetting } from "../../gateway/store/buckets.ts";
import { readRecordedPools } from "../../gateway/store/pools.ts";
import type { OperationContext } from "../core/context.ts";
import { defineOperation } from "../core/operation.ts";
import { guardSetting } from "../core/safeguards.ts";
import { formatBucketName } from "../view/buckets.ts";
import { formatUnknownName } from "../view/did-you-mean.ts";
import { json, text } from "../view/json-schema.ts";
import { listPools } from "../view/pools.ts";
import { CONFIG_TABLES, describeSettings, resolveSettings } from "../view/settings.ts";

const CLASSES_KEY = { who: "gateway", name: "storage-classes" } as const;
const CLASSES = gatewayConfig.storageClasses;

const who = json.string({
  description:
    "global, a daemon type (controller, osd, gateway, monitor, nfs) or a daemon (osd.3).",
});

export const setSetting = defineOperation({
  name: "config.set",
  summary: "Set a setting",
  allow: ["apiAdmin"],
  input: { who, name: text, text: json.string({ maxLength: 1_024 }) },
  output: "internal",
  async run(context, { who, name, text }) {
    const { client } = context.session;
    if (!hasSetting(requireTable(who), name)) throw unknownSettingError(name);
    guardSetting(context, name);
    if (name === CLASSES_KEY.name) {
      throw usageError(
        `cannot set ${name} directly; use kelp gateway class, which checks the pool`,
      );
    }
    if (name === "snapshot-pool") {
      const pools = listPools(await context.map());
      if (pools.some((pool) => pool.name === text && pool.erasure))
        throw usageError(`pool ${text} is erasure-coded; snapshots need a replicated pool`);
    }
    await setCentralConfig(client, CONFIG_TABLES, { who, name, text }).catch((error: unknown) => {
      throw toUsageError(error);
    });
    // `covered` lists the entries of more specific scopes, which still override the new value.
    const covered = findOverrides(await listCentralConfig(client), { who, name });
    return { who, name, value: text, covered };
  },
  announce: ({ name }) => !API_SETTINGS.includes(name) && "protection",
  audit: ({ who, name, text }) => `set ${name} to ${text} for ${who}`,
});

export const removeSetting = defineOperation({
  name: "config.remove",
  summary: "Remove a setting",
  allow: ["apiAdmin"],
  input: { who, name: text },
  output: "internal",
  async run(context, { who, name }) {
    const { client } = context.session;
    guardSetting(context, name);
    const isRemoved = await removeCentral(client, { who, name });
    const settings = resolveSettings(findTable(who) ?? {}, await listCentralConfig(client), who);
    const { value, source } = settings.find((each) => each.name === name) ?? {};
    return { who, name, isRemoved, value, source };
  },
  announce: ({ name }) => !API_SETTINGS.includes(name) && "protection",
  audit: ({ who, name }, { isRemoved }) =>
    isRemoved ? `removed the setting ${name} for ${who}` : undefined,
});

export const setStorageClass = defineOperation({
  name: "storage-class.set",
  summary: "Store new objects of a class in a pool",
  allow: [],
  input: { name: text, pool: text },
  output: "internal",
  async run(context, { name, pool }) {
    const { client } = context.session;
    const map = await readLatestMap(client);
    const [id, settings] = [...map.poolSettings].find(([, each]) => each.name === pool) ?? [];
    if (settings === undefined) {
      const hint = "Create it first with kelp pool create.";
      throw errorWithHint("REJECTED", `pool "${pool}" does not exist`, hint);
    }
    const refuse = (content: string) =>
      errorWithHint("REJECTED", `pool "${pool}" holds ${content}`, "Use another pool.");
    const isFree = settings.application === "" || settings.application === GATEWAY_APPLICATION;
    if (!isFree) throw refuse(`${settings.application} data`);
    if (id !== undefined && isPoolClosed(map, id))
      throw errorWithHint("REJECTED", `pool "${pool}" is being removed`, "Use another pool.");
    const recorded = await readRecordedPools(client);
    if (id === recorded?.index) throw refuse("the bucket index");
    const classes = await readClasses(client);
    classes.set(name, pool);
    // A class is valid if the setting can be parsed back.
    if (CLASSES.parse(CLASSES.format(classes))?.get(name) !== pool) {
      throw usageError(`cannot define storage class "${name}": expected ${CLASSES.expects}`);
    }
    // Tag the pool, so that gateways can use it. Renaming or deleting it then needs --force.
    await context.execute({
      type: "poolSet",
      name: pool,
      application: GATEWAY_APPLICATION,
      confirm: false,
    });
    await updateClasses(client, (current) => current.set(name, pool));
    return { name, pool };
  },
  // Announce this, because every bucket owner can now move data to a pool that may be less
  // redundant.
  announce: () => "protection",
  audit: ({ name, pool }) => `set storage class ${name} to pool ${pool}`,
});

export const removeStorageClass = defineOperation({
  name: "storage-class.remove",
  summary: "Remove a storage class",
  allow: [],
  input: { name: text },
  output: "internal",
  async run(context, { name }) {
    const { client } = context.session;
    const classes = await readClasses(client);
    const noun = { kind: "class", plural: "classes" };
    if (!classes.has(name)) throw usageError(formatUnknownName(noun, name, [...classes.keys()]));
    await checkNotDefault(context, name);
    await updateClasses(client, (current) => current.delete(name));
    return { name };
  },
  audit: ({ name }) => `removed storage class ${name}`,
});

/**
 * Throws if the class is the default of any bucket, because uploads to that bucket would fail once
 * the class is removed. A built-in class passes, because it exists without a definition.
 */
async function checkNotDefault(context: OperationContext, name: string): Promise<void> {
  if (BUILT_IN_CLASSES.includes(name)) return;
  const gatewayPools = await readRecordedPools(context.session.client);
  if (gatewayPools === undefined) return;
  const { openIndex } = await import("./gateway.ts");
  for await (const bucket of (await openIndex(context)).buckets.listAll()) {
    if (readSetting(bucket, "storageClass", storedClass)?.name !== name) continue;
    const problem = `${name} is the default class of bucket ${formatBucketName(bucket)}`;
    throw errorWithHint("REJECTED", problem, "Change that first with kelp bucket set --class.");
  }
}

export async function readClasses(client: ZooKeeperClient): Promise<Map<string, string>> {
  const entries = await listCentralConfig(client);
  const entry = entries.find(
    ({ who, name }) => who === CLASSES_KEY.who && name === CLASSES_KEY.name,
  );
  return new Map(entry && CLASSES.parse(entry.text));
}

/** `edit` changes the table in place. It runs again after a concurrent change. */
function updateClasses(client: ZooKeeperClient, edit: (classes: Map<string, string>) => void) {
  return updateCentralConfig(client, CONFIG_TABLES, CLASSES_KEY, (stored) => {
    const classes = new Map<string, string>(stored === undefined ? [] : CLASSES.parse(stored));
    edit(classes);
    return classes.size === 0 ? undefined : CLASSES.format(classes);
  });
}

function findTable(who: string): ConfigTable | undefined {
  const tables: Readonly<Record<string, ConfigTable>> = CONFIG_TABLES;
  const kind = daemonTypeOf(who);
  return Object.hasOwn(tables, kind) ? tables[kind] : undefined;
}

/**
 * Returns the definitions of the settings that apply to `who`. Throws for an unknown daemon type.
 */
export function requireTable(who: string): ConfigTable {
  // A global setting applies to every daemon type that defines it.
  if (who === GLOBAL) return Object.assign({}, ...Object.values(CONFIG_TABLES));
  const table = findTable(who);
  if (table !== undefined) return table;
  const known = [GLOBAL, ...Object.keys(CONFIG_TABLES)];
  throw usageError(formatUnknownName({ kind: "daemon type", plural: "types" }, who, known));
}

export function unknownSettingError(name: string): OperationError {
  const known = describeSettings(CONFIG_TABLES).map((help) => help.name);
  return usageError(formatUnknownName({ kind: "setting" }, name, known));
}
