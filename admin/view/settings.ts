/** Resolves effective settings from the central configuration and the built-in defaults. */

import { keyToName } from "../../cluster/config/config-reader.ts";
import { type ConfigTable, formatValue, type Setting } from "../../cluster/config/config-value.ts";
import {
  type CentralEntry,
  type ConfigTables,
  GLOBAL,
} from "../../cluster/coordination/central-config.ts";
import { controllerConfig } from "../../monitor/controller/daemon/controller-config.ts";
import { osdConfig } from "../../osd/config/osd-config.ts";

export interface EffectiveSetting {
  readonly name: string;
  /** Formatted value, or "" if the setting is unset. */
  readonly value: string;
  /** "default", or the scope in which the value was set. */
  readonly source: string;
}

export interface SettingHelp {
  readonly kind: string;
  readonly name: string;
  readonly default: string;
  readonly expects: string;
  readonly about: string;
  /** True if a change takes effect without a restart. */
  readonly isRuntime: boolean;
}

/** Returns the scopes that apply to `who`, least specific first: global, daemon type, daemon. */
export function scopesFor(who: string): string[] {
  if (who === GLOBAL) return [GLOBAL];
  const kind = daemonTypeOf(who);
  return kind === who ? [GLOBAL, kind] : [GLOBAL, kind, who];
}

export function daemonTypeOf(who: string): string {
  return who.split(".", 1)[0] ?? "";
}

/** Normalizes downOutInterval and down_out_interval to down-out-interval. */
export function parseSettingName(text: string): string {
  return keyToName(text).replaceAll("_", "-");
}

export function resolveSettings(
  table: ConfigTable,
  entries: readonly CentralEntry[],
  who: string,
): EffectiveSetting[] {
  const scopes = scopesFor(who);
  return Object.entries(table).map(([key, setting]) => {
    const name = keyToName(key);
    const matching = entries.filter((entry) => entry.name === name && scopes.includes(entry.who));
    const bySpecificity = matching.toSorted(
      (left, right) => scopes.indexOf(left.who) - scopes.indexOf(right.who),
    );
    const winner = bySpecificity.at(-1);
    return winner === undefined
      ? { name, value: formatDefault(setting), source: "default" }
      : { name, value: winner.text, source: winner.who };
  });
}

/** Returns the more specific entries that override a value set for `who`. */
export function findOverrides(
  entries: readonly CentralEntry[],
  { who, name }: Pick<CentralEntry, "who" | "name">,
): CentralEntry[] {
  return entries.filter((entry) => {
    const scopes = scopesFor(entry.who);
    return entry.name === name && entry.who !== who && scopes.includes(who);
  });
}

export function describeSettings(tables: ConfigTables): SettingHelp[] {
  return Object.entries(tables).flatMap(([kind, table]) =>
    Object.entries(table).map(([key, setting]) => ({
      kind,
      name: keyToName(key),
      default: formatDefault(setting),
      expects: setting.expects,
      about: setting.about,
      isRuntime: setting.isRuntime,
    })),
  );
}

function formatDefault(setting: Setting<unknown>): string {
  return formatValue(setting, setting.default) ?? "";
}

/** The settings of each daemon type that reads the central configuration. */
export const CONFIG_TABLES = {
  controller: controllerConfig,
  osd: osdConfig,
} satisfies ConfigTables;
