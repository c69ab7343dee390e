/**
 * Finds the hosts and disks that cause health checks. See admin/view/incidents.ts for causes and
 * incidents.
 *
 * A fault is one occurrence of a check. An outage is a host, a disk or an OSD that explains faults,
 * and each outage becomes a cause. When the outage ends, its cause stays as "repaired" while the
 * recovery continues.
 *
 * This is a pure function of the facts and of its previous result, which lets a cause keep its ID
 * until its consequences are over.
 */
import type { OsdId } from "../../cluster/base/ids.ts";
import { DAY_MS } from "../../cluster/base/units.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { PendingMarkOut } from "../../cluster/message/episode.ts";
import { toLogText } from "../../controller/core/log-text.ts";
import { SHELL_SAFE_COMMAND, TOPICS } from "../../controller/health/health-codes.ts";
import { isOsdIn } from "../../controller/stats/osd-stats.ts";
import { advise } from "../view/advice.ts";
import { type Cause, codesOf, NO_ACTION, OUTAGE_CODES, RECOVERY_CODES } from "../view/incidents.ts";
import { formatCountdown } from "../view/recovery.ts";

/** One occurrence of a health check, with its place if that is known. */
export interface Fault {
  readonly code: string;
  readonly host?: string | undefined;
  readonly osd?: OsdId;
  readonly path?: string;
  readonly detail?: string | undefined;
}

export interface Facts {
  readonly map: OsdMap;
  readonly wallMs: number;
  /** The raised checks. */
  readonly codes: readonly string[];
  readonly faults: readonly Fault[];
  /** The down OSDs that are waiting to be marked out. */
  readonly markOuts: readonly PendingMarkOut[];
  /** Whether the agent of each joined host responds. */
  readonly agents: ReadonlyMap<string, boolean>;
  /** Whether `kelp up` runs the cluster, whose hosts are only names. */
  readonly isLocal: boolean;
  /** The daemon that a rolling restart is restarting now. */
  readonly restart?: { readonly daemon: string; readonly host: string | undefined } | undefined;
}

/** Outages beyond this number share one incident. */
export const MAX_OUTAGES = 16;
const MAX_TEXT_LENGTH = 512;
/** The time for all daemons of a host to fail or to start, and for their checks to follow. */
export const SETTLING_MS = 120_000;
/** The time for PGs to report the work that a repair causes. */
const REPORTING_MS = 10_000;
/** A longer maintenance may be forgotten, and it keeps the host's data from being rebuilt. */
export const MAX_MAINTENANCE_MS = DAY_MS;

/** Checks that an outage can cause, but that also have other causes. */
const SIDE_EFFECTS = [
  "PG_NOT_DEEP_SCRUBBED",
  "EPOCH_HISTORY_LONG",
  "POOL_TOO_FEW_HOSTS",
  "COORDINATOR_TROUBLE",
];

/** What each fault says about a disk, most serious first, and its advice. */
const DISK_FAULTS = [
  ["DISK_FAILED", "has failed", "diskFailed"],
  ["DISK_UNMOUNTED", "is not mounted", "diskUnmounted"],
  ["DISK_FAILING", "is about to fail", "diskFailing"],
  ["OSD_TOO_MANY_REPAIRS", "keeps corrupting data", "diskFailing"],
  ["OSD_SLOW_DISK", "is slow", "diskSlow"],
] as const;

type Outage = Pick<Cause, "id" | "headline" | "nextStep"> & Partial<Cause> & { osds: OsdId[] };
type Previous = ReadonlyMap<string, Cause>;

/** Returns the current causes, followed by the repaired ones. `earlier` is the previous result. */
export function findOutages(facts: Facts, earlier: readonly Cause[]): Cause[] {
  const previous = new Map(earlier.map((cause) => [cause.id, cause]));
  const disks = [...findBadDisks(facts)];
  const onBadDisks = new Set(disks.flatMap(({ osds }) => osds));
  const down = [...facts.map.osds.keys()].filter(
    (osd) => !onBadDisks.has(osd) && isInOutage(facts, osd),
  );
  // Only these OSDs can be attributed to an outage of their host. One that failed well before its
  // host keeps a cause of its own, whose `sinceMs` was cleared by `keepOrClearSince`.
  const recentlyDown = down.filter((osd) => {
    const own = previous.get(`osd:${osd}`);
    return !own || own.sinceMs !== undefined;
  });
  const hosts = findHosts(facts, previous, recentlyDown);
  const onHosts = new Set(hosts.flatMap(({ osds }) => osds));
  const osds = down.filter((osd) => !onHosts.has(osd)).map((osd) => describeDownOsd(facts, osd));
  // Known outages come first, so that new ones cannot push them beyond the limit.
  const rank = ({ id }: Outage) => Number(!previous.has(id));
  const outages = [...hosts, ...disks, ...osds].sort((left, right) => rank(left) - rank(right));
  const rest = outages.splice(MAX_OUTAGES).flatMap(({ osds }) => osds);
  const headline = `${rest.length} more OSDs are down or faulty`;
  if (rest.length > 0) outages.push({ id: "more", headline, nextStep: TOPICS.osds, osds: rest });
  const causes = outages.map((outage) => toCause(facts, outage, previous.get(outage.id)));
  return [...causes, ...findRepaired(facts, previous, causes).slice(0, MAX_OUTAGES)];
}

/** A cause without `sinceMs` counts as very old. The absolute value tolerates a clock step. */
const ageOf = ({ sinceMs = 0 }: Cause, { wallMs }: Facts) => Math.abs(wallMs - sinceMs);
const isRecovering = ({ codes }: Facts) => codes.some((code) => RECOVERY_CODES.includes(code));

/**
 * Whether the OSD is down and needs a cause. That includes one that the controller has marked out
 * (`weightBeforeOut` is set). One that an operator has marked out counts only until its data is
 * rebuilt.
 */
function isInOutage(facts: Facts, osd: OsdId): boolean {
  const { up, destroyed, isNew, weightBeforeOut } = facts.map.osds.get(osd) ?? {};
  if (up || destroyed) return false;
  if (isOsdIn(facts.map, osd) || weightBeforeOut !== undefined) return true;
  return !isNew && !facts.map.rebuiltOsds.has(osd) && isRecovering(facts);
}

/**
 * Yields one outage for each bad disk, named after its most serious fault. Several OSDs can share a
 * metadata disk, and one OSD can have several faults.
 */
function* findBadDisks({ map, faults }: Facts): Generator<Outage> {
  const seen = new Set<OsdId>();
  for (const [code, state, advice] of DISK_FAULTS) {
    for (const { osd, host, path, detail } of faults.filter((fault) => fault.code === code)) {
      if (osd === undefined || seen.has(osd) || !map.osds.has(osd)) continue;
      const own = faults.filter(
        (each) => each.osd === osd || (path && each.path === path && each.host === host),
      );
      const osds = [...new Set(own.flatMap((each) => each.osd ?? []))];
      for (const each of osds) seen.add(each);
      const disk = path ? `Disk ${path}` : `The disk of osd.${osd}`;
      // The command names the disk by its path only if that is unambiguous and safe in a shell.
      const isNamed = path && osds.length === 1 && /^[\w./-]+$/.test(path);
      yield {
        id: `osd:${osd}`,
        headline: `${disk} in ${map.osds.get(osd)?.host} ${state}`,
        details: detail ? [detail] : [],
        ...advise(advice, isNamed ? `${host}:${path}` : `osd.${osd}`),
        codes: [...new Set(own.map(({ code }) => code))].filter((code) => code !== "OSD_DOWN"),
        osds,
      };
    }
  }
}

/**
 * Returns the outages of whole hosts, and that of a rolling restart. They explain a check of
 * monitors or servers only if all faults of that check are on these hosts.
 */
function findHosts(facts: Facts, previous: Previous, down: readonly OsdId[]): Outage[] {
  const { map, restart } = facts;
  const hostOf = (osd: OsdId) => map.osds.get(osd)?.host ?? "";
  const faults = facts.faults.filter(({ osd }) => osd === undefined);
  const running = new Set([...map.osds.values()].flatMap(({ up, host }) => (up ? host : [])));
  const suspects = [
    ...map.maintenance,
    ...down.map(hostOf),
    ...faults.flatMap(({ host }) => host ?? []),
  ];
  // Keyed by host. The key undefined is for a restart on an unknown host.
  const outages = new Map<string | undefined, Outage>();
  for (const host of new Set(suspects)) {
    const osds = down.filter((osd) => hostOf(osd) === host);
    const codes = faults.filter((fault) => fault.host === host).map(({ code }) => code);
    const outage = assessHost(facts, previous, { host, osds, codes, hasUpOsd: running.has(host) });
    if (outage !== undefined) outages.set(host, outage);
  }
  if (restart && !outages.has(restart.host)) {
    const osds = down.filter((osd) => `osd.${osd}` === restart.daemon);
    const text = { headline: `Restarting ${restart.daemon}`, nextStep: NO_ACTION };
    outages.set(restart.host, { id: "restart", osds, isExpected: true, ...text });
  }
  const elsewhere = faults.filter(({ host }) => !outages.has(host)).map(({ code }) => code);
  return [...outages].map(([host, outage]) => {
    const here = faults.filter((fault) => fault.host === host).map(({ code }) => code);
    const codes = new Set([...(outage.codes ?? []), ...here]);
    return { ...outage, codes: [...codes].filter((code) => !elsewhere.includes(code)) };
  });
}

interface SuspectHost {
  readonly host: string;
  /** The down OSDs that a failure of the host would explain. */
  readonly osds: OsdId[];
  /** The faults of its monitors and servers. */
  readonly codes: readonly string[];
  readonly hasUpOsd: boolean;
}

/** Returns an outage if the host is in maintenance, is down, or has just returned. */
function assessHost(facts: Facts, previous: Previous, suspect: SuspectHost): Outage | undefined {
  const { map, agents, isLocal } = facts;
  const { host, osds, codes, hasUpOsd } = suspect;
  const id = `host:${host}`;
  const before = previous.get(id);
  if (map.maintenance.has(host)) {
    const isOverdue = before?.isRepaired === false && ageOf(before, facts) >= MAX_MAINTENANCE_MS;
    return { id, osds, ...describeMaintenance(host, isOverdue) };
  }
  const isJoined = agents.has(host);
  // A joined host has an agent. Any other host counts as silent only if several of its OSDs are
  // down, because the failure of one OSD may as well be that of its disk.
  const isSilent = isJoined ? !agents.get(host) : !isLocal && osds.length > 1;
  // Count only the faults whose checks are raised. A joining host is silent too, but its servers
  // start within the grace period of those checks. If they are late, its OSDs are still new.
  const hasRaisedCheck =
    codes.some((code) => facts.codes.includes(code)) && !mayBeJoining(map, host);
  const hasFailed = before !== undefined || osds.length > 0 || hasRaisedCheck;
  if (hasFailed && isSilent && !hasUpOsd) return { id, osds, ...describeDownHost(host, isJoined) };
  if (before === undefined) return undefined;
  const hasSettled = before.isRepaired && ageOf(before, facts) >= SETTLING_MS;
  return hasSettled ? undefined : { ...toRepaired(facts, before), osds };
}

/** An OSD names its host only when it first boots, so any new one may belong to a host without OSDs. */
function mayBeJoining({ osds }: OsdMap, host: string): boolean {
  const all = [...osds.values()];
  return all.some(({ isNew }) => isNew) && !all.some((osd) => osd.host === host);
}

const describeMaintenance = (host: string, isOverdue: boolean) => ({
  headline: `Host ${host} is ${isOverdue ? "still " : ""}in maintenance`,
  ...advise("maintenance", host),
  codes: ["HOST_IN_MAINTENANCE"],
  isExpected: !isOverdue,
});

function describeDownHost(host: string, isJoined: boolean) {
  const remedy = isJoined
    ? `or reinstalled, run "kelp host replace ${host}"`
    : `and you have added another host, run "kelp host rm ${host}"`;
  return {
    headline: `Host ${host} is down`,
    nextStep: `Check its power and network, and start it. If it is beyond repair ${remedy}.`,
    codes: ["OSD_HOST_DOWN"],
  };
}

function describeDownOsd({ map, faults, agents, isLocal }: Facts, osd: OsdId): Outage {
  const { host = "" } = map.osds.get(osd) ?? {};
  const { code = "OSD_DOWN", detail } = faults.find((fault) => fault.osd === osd) ?? {};
  const headline = `osd.${osd} on ${host} is down`;
  const details = detail ? [detail] : [];
  if (map.rebuiltOsds.has(osd)) details.push(advise("osdRebuilt", osd).nextStep);
  const outage = { id: `osd:${osd}`, headline, details, codes: [code], osds: [osd] };
  if (code === "OSD_UNREACHABLE") return { ...outage, nextStep: "Check firewalls and routes." };
  if (isLocal || agents.has(host)) return { ...outage, ...advise("osdDown", osd) };
  return { ...outage, ...advise("unmanagedOsdDown", `osd.${osd}`) };
}

/** `before` is the cause with the same ID in the previous result. */
function toCause(facts: Facts, { osds, ...outage }: Outage, before?: Cause): Cause {
  const { map, markOuts } = facts;
  const { details = [], codes = [], isExpected = false, isRepaired = false } = outage;
  const down = osds.filter((osd) => !map.osds.get(osd)?.up);
  // This is also true if none of the OSDs is down, as with a slow disk.
  const isRebuilt = down.every((osd) => map.rebuiltOsds.has(osd));
  const hadConsequences = before !== undefined && before.consequences.length > 0;
  const isStillRecovering = hadConsequences && isRecovering(facts);
  const affectsData = !isRebuilt || isExpected || isRepaired || isStillRecovering;
  const markOut = markOuts.find(({ osd }) => down.includes(osd));
  const activity = describeActivity(markOut, down.length > 0 && isRebuilt);
  const isSamePhase = before !== undefined && before.isRepaired === isRepaired;
  return {
    ...outage,
    headline: toLogText(outage.headline, MAX_TEXT_LENGTH),
    details: details.map((text) => toLogText(text, MAX_TEXT_LENGTH)),
    activity,
    // Drop a command that is unsafe to paste: less trusted daemons choose some of the names in it.
    command: outage.command?.match(SHELL_SAFE_COMMAND)?.[0],
    codes,
    consequences: affectsData ? listConsequences(facts, before) : [],
    isExpected,
    isRepaired,
    sinceMs: isSamePhase ? keepOrClearSince(facts, before, osds) : facts.wallMs,
  };
}

function describeActivity(markOut: PendingMarkOut | undefined, isRebuilt: boolean) {
  if (markOut?.obstacle) return `Kelp is not rebuilding its data, because ${markOut.obstacle}.`;
  if (markOut?.dueInMs !== undefined)
    return `Unless it returns, rebuilding starts within ${formatCountdown(markOut.dueInMs, 60_000)}.`;
  return isRebuilt ? "Its data is rebuilt on other disks." : undefined;
}

/**
 * Returns the `sinceMs` of a cause that continues. Returns undefined for an OSD whose host has
 * outlasted it by SETTLING_MS, which records that the OSD failed alone. The host must not be silent
 * now: age alone proves nothing, because the whole cluster may have stopped along with the host.
 */
function keepOrClearSince(facts: Facts, cause: Cause, osds: readonly OsdId[]): number | undefined {
  const isSilent = (osd: OsdId) => facts.agents.get(facts.map.osds.get(osd)?.host ?? "") === false;
  const isOld = cause.id.startsWith("osd:") && ageOf(cause, facts) >= SETTLING_MS;
  return isOld && !osds.some(isSilent) ? undefined : cause.sinceMs;
}

/**
 * Returns the codes that an outage explains. A check that can have other causes counts only if it
 * begins during the outage. Its code is therefore listed before the check is raised, and stays
 * listed afterwards. Failed jobs, FS_FAILED and SLOW_OPS are listed in advance only while I/O is
 * blocked.
 */
function listConsequences({ codes }: Facts, before: Cause | undefined): string[] {
  const isBlocked = codes.includes("PG_AVAILABILITY") || codes.includes("PG_READ_ONLY");
  const isConsequence = (code: string): boolean => {
    // A check that is already raised counts only if the previous result listed it.
    if (codes.includes(code)) return before?.consequences.includes(code) ?? false;
    return isBlocked || SIDE_EFFECTS.includes(code);
  };
  const candidates = [...SIDE_EFFECTS, ...codesOf("jobs"), "FS_FAILED", "SLOW_OPS"];
  return [...OUTAGE_CODES, ...candidates.filter(isConsequence)];
}

/**
 * Returns the previous causes that have ended but still explain the remaining recovery. Returns
 * none if a current cause explains it instead.
 */
function findRepaired(facts: Facts, previous: Previous, current: readonly Cause[]): Cause[] {
  if (current.some((cause) => cause.consequences.length > 0 && !cause.isRepaired)) return [];
  const taken = current.flatMap(({ codes }) => codes);
  return [...previous.values()].flatMap((before) => {
    if (current.some(({ id }) => id === before.id)) return [];
    const cause = toRepaired(facts, before);
    const ageMs = ageOf(cause, facts);
    const hasChecks = before.consequences.some((code) => facts.codes.includes(code));
    const isHealing = isRecovering(facts) && !facts.codes.includes("RECOVERY_BLOCKED");
    const lifetimeMs = hasChecks ? SETTLING_MS : REPORTING_MS;
    if (ageMs >= lifetimeMs && !isHealing) return [];
    // Keep the cause's own codes only briefly, and leave out those that a current cause has.
    const codes = cause.codes.filter((code) => ageMs < REPORTING_MS && !taken.includes(code));
    return { ...cause, codes };
  });
}

/** The ID of a cause is "osd:ID", "host:NAME", or a single word if it covers several daemons. */
function describeSubject({ id }: Cause): string {
  const [kind, name] = id.split(":");
  if (name === undefined) return "some daemons";
  return kind === "osd" ? `osd.${name}` : name;
}

function toRepaired(facts: Facts, before: Cause): Cause {
  return {
    ...before,
    headline: `Recovering from the outage of ${describeSubject(before)}`,
    details: [],
    activity: undefined,
    nextStep: NO_ACTION,
    command: undefined,
    consequences: listConsequences(facts, before),
    isRepaired: true,
    sinceMs: before.isRepaired ? before.sinceMs : facts.wallMs,
  };
}
