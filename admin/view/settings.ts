/** Resolves effective settings from the central configuration and the built-in defaults. */

import { keyToName } from "../../cluster/config/config-reader.ts";
import { type ConfigTable, formatValue, type Setting } from "../../cluster/config/config-value.ts";
import type { ConfigTables } from "../../cluster/coordination/central-config.ts";
import {
  type CentralEntry,
  type EffectiveSetting,
  resolveSetting,
} from "../../cluster/coordination/config-scopes.ts";
import { controllerConfig } from "../../controller/daemon/controller-config.ts";
import { nfsConfig } from "../../fs/daemon/nfs-config.ts";
import { gatewayConfig } from "../../gateway/daemon/gateway-config.ts";
import { monitorConfig } from "../../monitor/config/monitor-config.ts";
import { osdConfig } from "../../osd/config/osd-config.ts";
import type { ConfigView } from "./schemas.ts";

export type SettingHelp = ConfigView["settings"][number];

/** Normalizes downOutInterval and down_out_interval to down-out-interval. */
export function parseSettingName(text: string): string {
  return keyToName(text).replaceAll("_", "-");
}

/** Returns the value that each setting of `table` has for the daemon or daemon type `who`. */
export function resolveSettings(
  table: ConfigTable,
  entries: readonly CentralEntry[],
  who: string,
): EffectiveSetting[] {
  return Object.entries(table).map(([key, setting]) =>
    resolveSetting({ name: keyToName(key), default: formatDefault(setting) }, entries, who),
  );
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
  gateway: gatewayConfig,
  monitor: monitorConfig,
  nfs: nfsConfig,
} satisfies ConfigTables;
