/**
 * The properties that the explorer checks. They compare the disks with what clients and the operator
 * have seen, and use neither the PG's own history nor any function of peering.
 */
import type { OsdId } from "../../../../../cluster/base/ids.ts";
import { type ClientWrite, type Copy, formatOsds, listOsds, type State } from "./state.ts";

/** A missing object counts: a read of it waits for recovery or fails, so no loss is silent. */
function hasObject(copy: Copy | undefined, name: string): boolean {
  if (copy === undefined) return false;
  return copy.objects.includes(name) || copy.missing.some(({ object }) => object === name);
}

function isWhole(copy: Copy | undefined): copy is Copy {
  return copy !== undefined && copy.info.lastBackfill === undefined;
}

function hasUnacceptedLoss(copy: Copy | undefined): boolean {
  return copy?.lostLog?.isAccepted === false;
}

/** After activation, all acting OSDs have whole copies with the same log head and objects. */
export function checkAgreement({ copies, writes }: State, acting: readonly OsdId[]): void {
  const compared = writes.filter(({ status }) => status !== "inconsistent");
  const views = acting.map((osd) => {
    const copy = copies[osd];
    if (!isWhole(copy)) throw new Error(`osd.${osd} is acting without a complete copy`);
    const { epoch, number } = copy.info.lastUpdate;
    return `${epoch}'${number} ${compared.map(({ object }) => hasObject(copy, object))}`;
  });
  if (new Set(views).size > 1) throw new Error(`${formatOsds(acting)} differ after activation`);
}

/**
 * An active PG never contradicts what clients have seen, unless the operator has accepted a loss.
 * Even then, a write survives if one of its holders has a whole copy. Returns the updated writes.
 */
export function checkDurability(state: State, acting: readonly OsdId[]): ClientWrite[] {
  const { copies, writes, isLossAccepted } = state;
  return writes.map(({ object, status, holders }) => {
    if (status === "inconsistent") return { object, status, holders };
    if (acting.every((osd) => hasObject(copies[osd], object))) {
      if (status === "absent" && !isLossAccepted) throw new Error(`${object} has reappeared`);
      return { object, status: "present", holders: [...new Set([...holders, ...acting])] };
    }
    if (status === "present" && !isLossAccepted) throw new Error(`${object} was silently lost`);
    const survivor = holders.find((osd) => isWhole(copies[osd]));
    if (survivor !== undefined)
      throw new Error(`${object} was lost, although osd.${survivor} had it and was not given up`);
    return { object, status: "absent", holders: [] };
  });
}

/**
 * After an accepted loss, the PG may continue with a partial copy. If a lost OSD then returns, the
 * two can differ in objects that the log no longer covers, until they are repaired (invariant O12).
 */
export function excusePartialCopy(state: State, osd: OsdId, saved: Copy): readonly ClientWrite[] {
  const { copies, writes, isLossAccepted } = state;
  if (!isLossAccepted || isWhole(copies[osd]) || !isWhole(saved)) return writes;
  return writes.map((write) => {
    const { object, holders } = write;
    const isExcused =
      !holders.some((holder) => isWhole(copies[holder])) &&
      !saved.entries.some((entry) => entry.object === object) &&
      copies.some((copy) => isWhole(copy) && hasObject(copy, object) !== hasObject(saved, object));
    return isExcused ? { object, status: "inconsistent", holders: [] } : write;
  });
}

/**
 * Peering may wait only if an acting set that could have accepted writes has no running, undamaged
 * member. It must wait for something that can return or be given up.
 */
export function checkBlocked(
  state: State,
  running: ReadonlySet<OsdId>,
  blockedBy: readonly OsdId[],
): void {
  checkUnavailable(state, running);
  if (blockedBy.length === 0) throw new Error("peering is blocked with no OSD left to wait for");
  for (const osd of blockedBy) {
    if (running.has(osd) ? !hasUnacceptedLoss(state.copies[osd]) : state.lost.includes(osd))
      throw new Error(`peering waits for osd.${osd}, which is healthy or already given up`);
  }
}

export function checkUnavailable({ copies, writers }: State, running: ReadonlySet<OsdId>): void {
  const isWitness = (osd: OsdId) => running.has(osd) && isWhole(copies[osd]);
  if (writers.every((acting) => acting.some(isWitness)))
    throw new Error("peering is blocked, although the running OSDs must have every write");
}

/** The OSDs that are down and not marked lost. */
export function listAwaited(state: State, running: ReadonlySet<OsdId>): OsdId[] {
  return listOsds(state).filter((osd) => !running.has(osd) && !state.lost.includes(osd));
}
