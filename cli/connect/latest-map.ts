/**
 * Reads the cluster map directly from the coordinator, for commands that do not need a controller.
 */

import { readLatestMap } from "../../cluster/coordination/map-reader.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { optionGroup } from "../args/subcommand.ts";
import type { OutputFlags } from "../output/output.ts";
import {
  addClusterOptions,
  type ClusterSession,
  type CoordinatorFlags,
  withCluster,
} from "./coordinator.ts";

export interface MapFlags extends CoordinatorFlags, OutputFlags {}

export const addQueryOptions = optionGroup((command) =>
  addClusterOptions(command).option("--json", "print the result as JSON"),
);

export async function withMap<T>(
  flags: MapFlags,
  body: (map: OsdMap, session: ClusterSession) => Promise<T>,
): Promise<T> {
  return await withCluster(
    flags,
    async (session) => await body(await readLatestMap(session.client), session),
  );
}
