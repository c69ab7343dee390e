import type { ConfigTables } from "../../../cluster/coordination/central-config.ts";
import { controllerConfig } from "../../../monitor/controller/daemon/controller-config.ts";
import { osdConfig } from "../../../osd/daemon/osd-config.ts";

/** Every kind of daemon that reads the central configuration. */
export const CONFIG_TABLES = {
  controller: controllerConfig,
  osd: osdConfig,
} satisfies ConfigTables;
