/** The explorer's immutable state: one PG's durable data, and the facts that the properties need. */
import { type Epoch, epoch, type OsdId, osdId } from "../../../../../cluster/base/ids.ts";
import type { ObjectVersion } from "../../../../../cluster/message/object-version.ts";
import type { MissingObject } from "../../../../../osd/pg/state/missing-set.ts";
import type { LostLog } from "../../../../../osd/pg/state/pg-damage.ts";
import { EMPTY_PG_INFO, type PgInfo } from "../../../../../osd/pg/state/pg-info.ts";
import type { LogEntry } from "../../../../../osd/types/log-entry.ts";
import { entry } from "../../entries.ts";

export interface Bounds {
  readonly osds: number;
  readonly size: number;
  readonly minSize: number;
  /** Excludes the initial clean interval, and those that peering starts by requesting a pg_temp. */
  readonly intervals: number;
  /** Excludes the write of the initial interval. */
  readonly writes: number;
  /** Intervals in which the operator gives up the OSDs and logs that block peering. */
  readonly losses: number;
  /** One OSD may find its PG log or PG info corrupt, at the start of an interval up to this one. */
  readonly corruptionUntil: number;
}

/** The PG on one OSD's disk. */
export interface Copy {
  readonly info: PgInfo;
  readonly entries: readonly LogEntry[];
  readonly missing: readonly MissingObject[];
  readonly lostLog: LostLog | undefined;
  readonly objects: readonly string[];
}

/**
 * What clients may have seen, through an acknowledgement or by reading from an active PG. For
 * "inconsistent", see `excusePartialCopy`.
 */
export type WriteStatus = "in flight" | "present" | "absent" | "inconsistent";

/** Each write creates its own object. */
export interface ClientWrite {
  readonly object: string;
  readonly status: WriteStatus;
  /** The OSDs that have served the write since the PG was last clean, unless given up since. */
  readonly holders: readonly OsdId[];
}

export interface State {
  /** Each interval has one epoch. */
  readonly epoch: Epoch;
  /** Indexed by OSD, like `lostAt`. */
  readonly copies: readonly (Copy | undefined)[];
  readonly lostAt: readonly Epoch[];
  /** The OSDs that are marked lost and have not returned. */
  readonly lost: readonly OsdId[];
  readonly pgTemp: readonly OsdId[];
  readonly lossCount: number;
  readonly hasHadCorruption: boolean;
  readonly writes: readonly ClientWrite[];
  /** The last acting set known by all its members to be active, and later ones that got up_thru. */
  readonly writers: readonly (readonly OsdId[])[];
  /** Whether the operator has given up an OSD or a log since the PG was last active. */
  readonly isLossAccepted: boolean;
}

/** A clean PG with one acknowledged write, at the end of its first interval. */
export function createInitialState({ osds, size }: Bounds): State {
  const first = epoch(1);
  const acting = Array.from({ length: size }, (_, id) => osdId(id));
  const write = entry("1'1", { object: "w0" });
  const info = {
    ...EMPTY_PG_INFO,
    lastUpdate: write.version,
    lastIntervalStarted: first,
    history: { lastIntervalStarted: first, lastIntervalClean: first },
    pastIntervals: [{ first, last: first, acting, primary: osdId(0) }],
  };
  const copy = { info, entries: [write], missing: [], lostLog: undefined, objects: [write.object] };
  return {
    epoch: first,
    copies: Array.from({ length: osds }, (_, id) => (id < size ? copy : undefined)),
    lostAt: Array(osds).fill(epoch(0)),
    lost: [],
    pgTemp: [],
    lossCount: 0,
    hasHadCorruption: false,
    writes: [{ object: write.object, status: "present", holders: acting }],
    writers: [acting],
    isLossAccepted: false,
  };
}

export function listOsds({ copies }: State): OsdId[] {
  return copies.map((_, id) => osdId(id));
}

/** Epochs are written as `e3` and OSDs as `osd.3`, which `fingerprint` relies on. */
export function formatCopy(copy: Copy | undefined): string {
  if (copy === undefined) return "no copy";
  const { info, entries, missing, lostLog, objects } = copy;
  const format = ({ epoch, number }: ObjectVersion) => `e${epoch}'${number}`;
  const past = info.pastIntervals.map(
    ({ first, last, acting }) => `e${first}-e${last} ${formatOsds(acting)}`,
  );
  const parts = [
    `log ${format(info.logTail)} [${entries.map((each) => `${format(each.version)} ${each.object}`)}]`,
    `stores [${objects}]`,
    missing.length > 0 && `missing [${missing.map(({ object }) => object).sort()}]`,
    info.lastBackfill && "incomplete",
    lostLog && `lost its log in e${lostLog.epoch}${lostLog.isAccepted ? " (accepted)" : ""}`,
    `activated e${info.lastIntervalStarted}`,
    `PG started e${info.history.lastIntervalStarted}`,
    `clean e${info.history.lastIntervalClean}`,
    ...past,
  ];
  return parts.filter(Boolean).join(", ");
}

export function formatOsds(osds: readonly OsdId[]): string {
  return `[${osds.map((osd) => `osd.${osd}`)}]`;
}

/**
 * Identifies a state up to a renaming of OSDs and an order-preserving renumbering of epochs. OSDs
 * are sorted by their contents. A tie can only cause a state to be explored twice.
 */
export function fingerprint(state: State): string {
  const { copies, lostAt, lost, pgTemp, writes, writers } = state;
  const sets = [lost, ...writers, ...writes.map(({ holders }) => holders)];
  const rows = listOsds(state).map((osd) => {
    const roles = sets.map((set) => Number(set.includes(osd))).join("");
    const text = `${roles} ${pgTemp.indexOf(osd)} e${lostAt[osd]} ${formatCopy(copies[osd])}`;
    const name = `osd.${osd}`;
    return { name, text, order: text.replaceAll(name, "self").replace(/osd\.\d/g, "") };
  });
  rows.sort((left, right) => (left.order < right.order ? -1 : 1));
  const text = [
    `e0 ${state.lossCount} ${state.hasHadCorruption} ${state.isLossAccepted}`,
    ...writes.map(({ status }) => status),
    ...rows.map((row) => row.text),
  ].join("\n");
  const epochs = [...new Set(text.match(/e\d+/g))];
  epochs.sort((left, right) => Number(left.slice(1)) - Number(right.slice(1)));
  const names = [...rows.map(({ name }) => name), ...epochs];
  return text.replace(/e\d+|osd\.\d/g, (name) => `${names.indexOf(name)}`);
}
