/**
 * The final check of the cluster scenario. After healing, it waits for every PG to become clean,
 * reads and lists all objects, and compares the stores of all replicas. It logs what it is waiting
 * for, so the trace of a liveness failure ends with the cause.
 */

import { utf8 } from "../../../cluster/base/bytes.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import type { OsdId, PoolId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { formatPgId, type PgId } from "../../../cluster/map/pg-id.ts";
import { membersOf, pgMappingOf } from "../../../cluster/map/pg-interval.ts";
import { pgEntry } from "../../../cluster/map/pg-table.ts";
import { formatVersion } from "../../../cluster/message/object-version.ts";
import { isScaling } from "../../../controller/core/pg-scaling.ts";
import { IntervalEnded } from "../../../osd/pg/backend/interval.ts";
import type { Pg } from "../../../osd/pg/pg.ts";
import type { ListedObject, ObjectStore, OpenObject } from "../../../osd/store/object-store.ts";
import { positionsOfPg } from "../../../osd/store/position.ts";
import { pgsOf, withRetry } from "../controller/daemons.ts";
import { type SimEnv, sleep } from "../engine/process.ts";
import { findWrongFragment } from "../erasure/fragments.ts";
import { connect, listNames, type PoolContext, performOperation, waitForPool } from "./client.ts";
import type { OsdNode } from "./daemons.ts";
import type { ObjectHistory } from "./object-history.ts";
import { asciiOf, describeContent, toOmap } from "./object-model.ts";
import { FULL_READ, READ_WITHOUT_OMAP } from "./random-operation.ts";

const MAX_OBJECTS = 1_000;
const MAX_OMAP_ENTRIES = 1_000;
const RETRY_MS = 250;
const PAGE_SIZE = 3;
/** Time for which recovery may look for an unfound object before the audit reverts it. */
const SEARCH_MS = 3_000;

export interface AuditOptions {
  readonly coordinator: string;
  readonly poolName: string;
  readonly isErasureCoded?: boolean;
  readonly objects: readonly string[];
  readonly osdNodes: readonly OsdNode[];
  readonly history: ObjectHistory;
  readonly isOver: () => boolean;
  /** Returns why the workload is still active, or undefined once it has stopped. */
  readonly whyBusy: () => string | undefined;
  /** True if bit rot was injected. Replicas may then differ until a scrub repairs them. */
  readonly hasBitRot: () => boolean;
  readonly reportViolation: (reason: string) => void;
  readonly onDone: () => void;
}

export async function runAudit(env: SimEnv<never>, options: AuditOptions): Promise<void> {
  const { coordinator, osdNodes, whyBusy, reportViolation, onDone } = options;
  const waitWhileBlocked = async (why: () => string | undefined | Promise<string | undefined>) => {
    let lastLoggedReason: string | undefined;
    for (;;) {
      if (options.isOver() && whyNotUp(osdNodes) === undefined) await revertUnfound(env, options);
      const reason = await why();
      if (reason === undefined) return;
      if (reason !== lastLoggedReason) env.log.info(`waiting: ${reason}`);
      lastLoggedReason = reason;
      await sleep(env, RETRY_MS);
    }
  };
  await waitWhileBlocked(() => {
    const busy = whyBusy();
    return busy && `${busy}; ${whyNotClean(osdNodes) ?? "all PGs are clean"}`;
  });
  await waitWhileBlocked(() => whyNotClean(osdNodes));
  const cluster = connect(env, coordinator);
  const pool = await waitForPool(env, cluster, options.poolName);
  const context = { cluster, pool, history: options.history };
  await readAll(env, context, options);
  const difference = async (): Promise<string | undefined> => {
    const map = osdNodes[0]?.running?.osd.map;
    return map === undefined
      ? "the first OSD is not running"
      : await findReplicaDifference(map, osdNodes);
  };
  await waitWhileBlocked(() => whyNotClean(osdNodes));
  if (options.hasBitRot()) await waitWhileBlocked(difference);
  const found = await difference();
  if (found !== undefined) reportViolation(`replicas differ although their PG is clean: ${found}`);
  for (const osdNode of osdNodes) await checkAccounting(osdNode, pool, options);
  onDone();
}

/** Checks that each stored object belongs to a PG of its OSD, and that primaries count exactly. */
async function checkAccounting(
  { osd, running }: OsdNode,
  pool: PoolId,
  { hasBitRot, reportViolation }: AuditOptions,
): Promise<void> {
  if (running === undefined) return;
  const pgs = [...running.osd.pgs];
  const primaries = pgs.filter(({ primary }) => primary?.isClean === true);
  const stored = await running.store.list({ pool, limit: MAX_OBJECTS });
  const isOwnedBy = ({ local }: Pg, { key }: ListedObject): boolean => local.owns(key);
  for (const object of stored) {
    // A head that resurfaces after the removal of its PG is listed as corrupt, and never used.
    if (hasBitRot() && object.version.number === 0) continue;
    if ([...pgs, ...running.osd.pgs].some((pg) => isOwnedBy(pg, object))) continue;
    reportViolation(`osd.${osd} stores ${object.key.name}, but not its PG`);
  }
  // Reverting an unfound object does not correct the byte count.
  for (const pg of hasBitRot() ? [] : primaries) {
    const owned = stored.filter((object) => isOwnedBy(pg, object));
    const bytes = owned.reduce((sum, { size, omapBytes }) => sum + size + omapBytes, 0);
    const { counts } = pg.local.info;
    if (counts.isEstimate || (counts.objects === owned.length && counts.bytes === bytes)) continue;
    const found = `${owned.length} objects of ${bytes} bytes`;
    reportViolation(`PG ${pg.local.name} counts ${JSON.stringify(counts)}, but has ${found}`);
  }
}

/**
 * Reads every object into the history, and checks that a listing returns exactly those that exist.
 */
async function readAll(
  env: SimEnv<never>,
  context: PoolContext,
  { objects, isErasureCoded, reportViolation }: AuditOptions,
): Promise<void> {
  const found: string[] = [];
  const operation = isErasureCoded ? READ_WITHOUT_OMAP : FULL_READ;
  for (const object of objects) {
    const outcome = await performOperation(env, context, { object, operation });
    if (outcome === undefined) reportViolation(`${object} cannot be read although every OSD is up`);
    if (outcome?.type === "done") found.push(object);
  }
  const listed = await withRetry(env, () => listNames(context.cluster, context.pool, PAGE_SIZE));
  const [expected, names] = [found, listed].map((each) => [...each].sort().join(" "));
  if (names !== expected) reportViolation(`listing returned [${names}], expected [${expected}]`);
}

/**
 * Reverts unfound objects once all OSDs are up, as an operator would with Ceph's
 * `mark_unfound_lost`. Objects may be unfound only after injected corruption. The history check
 * verifies that no acknowledged write was reverted.
 */
async function revertUnfound(env: SimEnv<never>, options: AuditOptions): Promise<void> {
  const { osdNodes, history, hasBitRot, reportViolation } = options;
  for (const { running } of osdNodes) {
    for (const { primary: primaryPg, local } of running?.osd.pgs ?? []) {
      if (primaryPg === undefined || primaryPg.unfoundCount === 0) continue;
      await sleep(env, SEARCH_MS);
      if (running?.osd.pgs.get(local.pg)?.primary !== primaryPg) continue;
      const { unfound } = primaryPg;
      if (unfound.length === 0) continue;
      if (!hasBitRot())
        reportViolation(`${unfound.join(", ")} unfound although no disk was corrupted`);
      for (const object of unfound) history.revert(object);
      try {
        env.log.info(await primaryPg.runCommand("revert-unfound"));
      } catch (error) {
        if (!(error instanceof IntervalEnded)) throw error;
      }
    }
  }
}

function whyNotUp(osdNodes: readonly OsdNode[]): string | undefined {
  const newestEpoch = Math.max(...osdNodes.map(({ running }) => running?.osd.map.epoch ?? 0));
  for (const { osd, running } of osdNodes) {
    if (running?.osd.isUp !== true) return `osd.${osd} is not up`;
    if (running.osd.map.epoch !== newestEpoch) return `osd.${osd} has an old map`;
  }
  return undefined;
}

export function whyNotClean(osdNodes: readonly OsdNode[]): string | undefined {
  const notUp = whyNotUp(osdNodes);
  if (notUp !== undefined) return notUp;
  const map = osdNodes[0]?.running?.osd.map;
  if (map === undefined) return "there is no map";
  for (const pg of pgsOf(map)) {
    const mapping = pgMappingOf(map, pg);
    const primary = mapping?.acting.primary;
    const primaryPg = osdNodes
      .find(({ osd }) => osd === primary)
      ?.running?.osd.pgs.get(pg)?.primary;
    if (primaryPg?.phase === "active" && primaryPg.isClean) continue;
    const members = mapping && membersOf(mapping.acting).join(",");
    const { phase, recoveryState, blocker } = primaryPg ?? {};
    const isCreating = pgEntry(map.creating, pg) !== undefined;
    const state = [
      phase ?? "without a primary",
      recoveryState,
      blocker?.type,
      isCreating && "creating",
    ];
    const what = state.filter(Boolean).join(", ");
    const replicas = osdNodes.flatMap((osdNode) => describeReplica(osdNode, pg) ?? []).join("; ");
    return `PG ${formatPgId(pg)} of [${members}] is ${what}; ${replicas}`;
  }
  if (isScaling(map)) return "PGs have yet to split or move";
  const pgs = osdNodes.flatMap(({ running }) => [...(running?.osd.pgs ?? [])]);
  const estimated = pgs.find(({ primary, local }) => primary && local.info.counts.isEstimate);
  return estimated && `PG ${estimated.local.name} has not been recounted`;
}

function describeReplica({ osd, running }: OsdNode, pg: PgId): string | undefined {
  const local = running?.osd.pgs.get(pg)?.local;
  if (local === undefined) return undefined;
  const {
    lastUpdate,
    logTail,
    lastBackfill,
    lastIntervalStarted: started,
    sameIntervalSince: since,
    history,
    pastIntervals,
  } = local.info;
  const past = pastIntervals.map(({ first, last, acting }) => `${first}-${last} [${acting}]`);
  return [
    `osd.${osd} has ${formatVersion(logTail)} to ${formatVersion(lastUpdate)}`,
    ...(lastBackfill === undefined ? [] : ["backfill incomplete"]),
    ...Array.from(local.missing, ({ object, need }) => `missing ${object} ${formatVersion(need)}`),
    `started ${started}, since ${since}, history ${history.lastIntervalStarted} ${history.lastIntervalClean}`,
    `past ${past.join(" ") || "none"}`,
  ].join(", ");
}

/** Describes the first difference between the replicas of any PG, if there is one. */
export async function findReplicaDifference(
  map: OsdMap,
  osdNodes: readonly OsdNode[],
): Promise<string | undefined> {
  const storeOf = (osd: OsdId) => osdNodes.find((each) => each.osd === osd)?.running?.store;
  const wrongFragment = await findWrongFragment(map, storeOf);
  if (wrongFragment !== undefined) return wrongFragment;
  for (const pg of pgsOf(map)) {
    const mapping = pgMappingOf(map, pg);
    if (mapping === undefined || mapping.erasure !== undefined) continue;
    let first: { readonly osd: number; readonly objects: ReadonlyMap<string, string> } | undefined;
    for (const osd of membersOf(mapping.acting)) {
      const store = storeOf(osd);
      if (store === undefined) return `osd.${osd} is not running`;
      const objects = await readPgObjects(store, pg, mapping.pgNum);
      first ??= { osd, objects };
      for (const name of new Set([...first.objects.keys(), ...objects.keys()])) {
        const [left, right] = [first.objects.get(name), objects.get(name)];
        if (left === right) continue;
        return `${name} in PG ${formatPgId(pg)}: osd.${first.osd} has ${left}, osd.${osd} has ${right}`;
      }
    }
  }
  return undefined;
}

async function readPgObjects(
  store: ObjectStore,
  pg: PgId,
  pgNum: number,
): Promise<ReadonlyMap<string, string>> {
  const range = { pool: pg.pool, ...positionsOfPg(pg, pgNum), limit: MAX_OBJECTS };
  const objects = new Map<string, string>();
  for (const listed of await store.list(range)) {
    objects.set(listed.key.name, await readContent(store, listed));
  }
  return objects;
}

async function readContent(store: ObjectStore, { key }: ListedObject): Promise<string> {
  let object: OpenObject | undefined;
  try {
    object = await store.open(key);
    const { head } = object;
    if (head === undefined) return "nothing";
    const data = await store.read(object, 0, head.size);
    if (data === "corrupt") return "corrupt data";
    const entries = await store.getRange(object, { from: utf8(""), limit: MAX_OMAP_ENTRIES });
    const attributes = [...head.attributes].map(([name, value]) => [name, asciiOf(value)] as const);
    const content = {
      data: asciiOf(data),
      attributes: new Map(attributes),
      entries: toOmap(entries),
    };
    return `${formatVersion(head.version)} ${describeContent(content)}`;
  } catch (error) {
    if (!isClusterError(error, "STORE_CORRUPT")) throw error;
    return "corrupt metadata";
  } finally {
    object?.close();
  }
}
