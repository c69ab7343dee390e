/**
 * How far the applied plan has come. The active controller writes it, and deletes it when the plan is
 * done. It is only displayed: the plan itself is in the cluster map.
 */
import { equalBytes } from "../base/bytes.ts";
import { bool, encode, f64, optional, record, str, type TypeOf, tryDecode } from "../wire/codec.ts";
import { versioned } from "../wire/versioned.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { readNode, updateNode } from "../zookeeper/recipe/update-node.ts";
import { PLAN_PROGRESS_PATH } from "./paths.ts";

export const planProgress = versioned(
  1,
  record({
    /** "4+2" or "replicas". */
    layout: str,
    isPaused: bool,
    /** An estimate, from 0 to 1. */
    fraction: f64,
    /** The time that is left, or what the plan waits for. */
    note: optional(str),
  }),
);
export type PlanProgress = TypeOf<typeof planProgress>;

export async function readPlanProgress(client: ZooKeeperClient): Promise<PlanProgress | undefined> {
  const node = await readNode(client, PLAN_PROGRESS_PATH);
  return node && tryDecode(planProgress, node.data);
}

/** Writes only if the record differs. */
export function writePlanProgress(client: ZooKeeperClient, progress: PlanProgress | undefined) {
  return updateNode(client, PLAN_PROGRESS_PATH, (stored) => {
    if (progress === undefined) return null;
    const data = encode(planProgress, progress);
    return stored && equalBytes(stored, data) ? undefined : data;
  });
}
