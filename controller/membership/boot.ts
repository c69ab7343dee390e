/**
 * Allocates OSD IDs and boots OSDs (Ceph's OSDMonitor::prepare_boot).
 *
 * A booting store must be the one that the map records for its ID (invariant O28). If an earlier
 * incarnation is still up, it is marked down in a separate epoch first (invariant C5). A first boot
 * marks the OSD in, as does a boot after an automatic mark-out.
 */

import { assert, assertDefined } from "../../cluster/base/assert.ts";
import { epoch, type OsdId } from "../../cluster/base/ids.ts";
import { nextEpoch } from "../../cluster/map/incremental.ts";
import { DEFAULT_REWEIGHT, NEW_OSD, type OsdInfo } from "../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { BootMessage, OSD_REPORTS } from "../../cluster/message/osd-report.ts";
import type { TypeOf } from "../../cluster/wire/codec.ts";
import type { CrushMap } from "../../crush/map/types.ts";
import { WEIGHT_ONE } from "../../crush/map/weight.ts";
import { hasLocation, isUnderHost, placeOsd } from "../edit/crush-location.ts";
import { type Edit, type EditResult, edit, type Rejection, rejected } from "../edit/edit.ts";
import {
  changesState,
  type Deferral,
  deferred,
  downFields,
  findFreeOsdId,
  type PendingView,
  withOsds,
  withReweights,
} from "../edit/osd-edits.ts";
import { bootDelayEnd, mayBeNeeded } from "./flapping.ts";
import { lengthenGrace } from "./grace.ts";
import {
  type Membership,
  observeMap,
  recordContact,
  stallAdjustedTime,
} from "./membership-state.ts";
import { checkConnectivityAndBackoff } from "./readmission.ts";

/** Handles a boot request. If the result is a deferral, the caller retries it later. */
export function handleBootRequest(
  state: Membership,
  view: PendingView,
  boot: BootMessage,
  nowMs: number,
): EditResult | Deferral {
  const stallAdjustedMs = stallAdjustedTime(state, nowMs);
  observeMap(state, view.base, stallAdjustedMs);
  const { pending } = view;
  const problem = checkMetadata(boot) ?? checkStore(pending, boot) ?? checkHistory(pending, boot);
  if (problem !== undefined) return problem;
  recordContact(state, stallAdjustedMs);
  const info = assertDefined(pending.osds.get(boot.osd), `osd.${boot.osd}`);
  if (info.up && info.nonce === boot.nonce) return edit(pending, `osd.${boot.osd} is already up`);
  const deferral =
    findBootDeferral(state, view, boot, stallAdjustedMs) ??
    checkConnectivityAndBackoff(state, view, boot, stallAdjustedMs);
  if (deferral !== undefined) return deferral;
  const crush = updateLocation(pending, boot, info, state.options.crushUpdateOnStart);
  if ("code" in crush) return crush;
  recordWrongMarkDown(state, boot, info, stallAdjustedMs);
  return buildBootEdit({ ...pending, crush }, boot, info);
}

/** Returns the edit of an OSD's first boot, without the checks that depend on its process. */
export function previewFirstBoot(
  pending: OsdMap,
  boot: BootMessage,
  updateOnStart: boolean,
): EditResult {
  const problem = checkMetadata(boot);
  if (problem !== undefined) return problem;
  const info = assertDefined(pending.osds.get(boot.osd), `osd.${boot.osd}`);
  const crush = updateLocation(pending, boot, info, updateOnStart);
  return "code" in crush ? crush : buildBootEdit({ ...pending, crush }, boot, info);
}

/** Checks that the store belongs to this OSD ID (invariant O28). */
function checkStore(pending: OsdMap, { osd, uuid }: BootMessage): Rejection | undefined {
  const info = pending.osds.get(osd);
  if (info === undefined) {
    const problem = `osd.${osd} does not exist`;
    return rejected("NOT_FOUND", `${problem}; start the OSD on an empty directory to get a new ID`);
  }
  if (info.uuid === uuid) return undefined;
  if (info.uuid !== "" && !info.destroyed) {
    const problem = `osd.${osd} belongs to store ${info.uuid}, not ${uuid}`;
    const hint = `if that store is permanently lost, free the ID with "kelp osd destroy ${osd}"`;
    return rejected("MISMATCH", `${problem}; ${hint}, or use an empty directory to get a new ID`);
  }
  const owner = findOsdByUuid(pending, uuid);
  if (owner === undefined) return undefined;
  return rejected("MISMATCH", `store ${uuid} belongs to osd.${owner}; start it with that ID`);
}

function checkHistory(pending: OsdMap, boot: BootMessage): Rejection | undefined {
  const { osd, cleanFrom, cleanTo } = boot;
  if (boot.epoch > pending.epoch) {
    const problem = `osd.${osd} has epoch ${boot.epoch}, but the current epoch is ${pending.epoch}`;
    return rejected("MISMATCH", `${problem}; it may belong to another cluster`);
  }
  if (cleanFrom <= cleanTo && cleanTo <= pending.epoch) return undefined;
  const problem = `osd.${osd} reports the clean interval ${cleanFrom} to ${cleanTo}`;
  return rejected("INVALID", `${problem}, which is impossible at epoch ${pending.epoch}`);
}

function findBootDeferral(
  state: Membership,
  view: PendingView,
  { osd, nonce }: BootMessage,
  stallAdjustedMs: number,
): Deferral | undefined {
  const { pending } = view;
  if (changesState(view, osd))
    return deferred(`osd.${osd} already changes state in the pending epoch`);
  if (pending.flags.has("noup")) return deferred(`noup is set, so osd.${osd} stays down`);
  const registered = state.sessions.registered.get(osd);
  if (registered !== undefined && registered !== nonce) {
    // A delayed request from an old process must not displace the current one.
    return deferred(`another process of osd.${osd} holds the session`);
  }
  if (pending.osds.get(osd)?.up === true) {
    const map = withOsds(pending, [[osd, downFields(pending)]]);
    const description = `osd.${osd} marked down: restarted`;
    return deferred(description, { map, description });
  }
  const endMs = bootDelayEnd(state.flaps, osd, stallAdjustedMs);
  if (endMs === undefined || mayBeNeeded(pending, osd)) return undefined;
  const seconds = Math.ceil((endMs - stallAdjustedMs) / 1000);
  return deferred(`osd.${osd} is flapping and must wait ${seconds} s`);
}

/**
 * If the OSD cannot be moved, it keeps its old location. If it has none, the boot fails, because
 * the OSD would silently get no data.
 */
function updateLocation(
  pending: OsdMap,
  boot: BootMessage,
  info: OsdInfo,
  updateOnStart: boolean,
): CrushMap | Rejection {
  if (!updateOnStart) return pending.crush;
  const { osd, host, deviceClass, bytes } = boot;
  const isHostNew = info.host !== "" && info.host !== host;
  const wouldMove =
    isHostNew && hasLocation(pending.crush, osd) && !isUnderHost(pending.crush, osd, host);
  // A replacement store reports a different host. Either the operator forgot --host, or the disk
  // really is in another machine. A wrong guess can put two replicas on one machine.
  if (wouldMove && isFirstBoot(boot, info)) {
    return rejected(
      "MISMATCH",
      `osd.${osd} replaces a disk of host "${info.host}" but was started as host "${host}"; ` +
        `start it with --host ${info.host}, or run "kelp crush add-host ${host}" and "kelp crush move osd.${osd} ${host}" first`,
    );
  }
  const location = placeOsd(pending.crush, { osd, host, deviceClass, bytes, isHostNew });
  if (location.type === "placed") return location.crush;
  if (hasLocation(pending.crush, osd)) return pending.crush;
  return rejected("INVALID", `osd.${osd} cannot be placed in CRUSH: ${location.reason}`);
}

/** Whether this store has never booted under this OSD ID. `born` is its first-boot epoch, or 0. */
function isFirstBoot({ uuid }: BootMessage, info: OsdInfo): boolean {
  return info.uuid !== uuid || info.born === 0;
}

/** Lengthens the grace period of an OSD that was marked down while it was running. */
function recordWrongMarkDown(
  state: Membership,
  { osd, nonce, wasWronglyDown }: BootMessage,
  info: OsdInfo,
  stallAdjustedMs: number,
): void {
  const wasMarkedFailed = state.failedIncarnations.get(osd) === info.upFrom;
  if (!wasWronglyDown || info.nonce !== nonce || !wasMarkedFailed) return;
  // Lengthen the grace period only once, even if the boot request is retried.
  state.failedIncarnations.delete(osd);
  lengthenGrace(state.graces, osd, state.options, stallAdjustedMs);
}

function buildBootEdit(pending: OsdMap, boot: BootMessage, info: OsdInfo): EditResult {
  const { osd, uuid, nonce, address, heartbeatAddress, host, version } = boot;
  const next = nextEpoch(pending);
  const isNewStore = isFirstBoot(boot, info);
  const weight = assertDefined(pending.reweights.get(osd), `reweight of osd.${osd}`).weight;
  const isIn = weight > 0;
  const wantsIn = !isIn && (isNewStore || info.isNew || info.weightBeforeOut !== undefined);
  const marksIn = wantsIn && !pending.flags.has("noin");
  const fields: Partial<OsdInfo> = {
    ...(isNewStore ? { uuid, born: next, upThru: epoch(0) } : {}),
    ...cleanIntervalOf(boot, info, isNewStore),
    nonce,
    up: true,
    address,
    heartbeatAddress,
    host,
    version,
    upFrom: next,
    destroyed: false,
    isNew: false,
    weightBeforeOut: isIn || marksIn ? undefined : info.weightBeforeOut,
  };
  const booted = withOsds(pending, [[osd, fields]]);
  const map = marksIn ? withReweights(booted, [[osd, info.weightBeforeOut ?? WEIGHT_ONE]]) : booted;
  assert(
    map.osds.get(osd)?.uuid === uuid,
    "the booted OSD must have the store UUID of its request",
  );
  return edit(map, `osd.${osd} booted on ${host}${marksIn ? " and marked in" : ""}`);
}

/** Keeps the newer clean interval. A new store always replaces it. */
function cleanIntervalOf(
  { cleanFrom, cleanTo }: BootMessage,
  info: OsdInfo,
  isNewStore: boolean,
): Partial<OsdInfo> {
  const isNewer =
    cleanFrom > info.cleanFrom || (cleanFrom === info.cleanFrom && cleanTo > info.cleanTo);
  return isNewer || isNewStore ? { cleanFrom, cleanTo } : {};
}

/** Maximum number of OSDs. Every daemon holds the entire map in memory. */
export const MAX_OSDS_IN_MAP = 16_384;

export type OsdCreateMessage = TypeOf<typeof OSD_REPORTS.osdCreate.body>;

export interface CreateOsdEdit extends Edit {
  readonly osd: OsdId;
}

/**
 * Allocates the lowest free ID; a retry with the same UUID gets the same one. Destroyed IDs are
 * skipped, because they are reserved for a replacement disk that asks for them explicitly.
 */
export function handleOsdCreate(
  pending: OsdMap,
  message: OsdCreateMessage,
): CreateOsdEdit | Rejection {
  const { uuid, host } = message;
  const problem = checkMetadata(message);
  if (problem !== undefined) return problem;
  const existing = findOsdByUuid(pending, uuid);
  if (existing !== undefined)
    return { ...edit(pending, `osd.${existing} already exists`), osd: existing };
  if (pending.osds.size >= MAX_OSDS_IN_MAP) {
    const limit = `the cluster has reached the maximum of ${MAX_OSDS_IN_MAP} OSDs`;
    return rejected("IN_USE", `${limit}; purge unused OSDs first`);
  }
  const osd = findFreeOsdId(pending);
  const map: OsdMap = {
    ...pending,
    osds: new Map(pending.osds).set(osd, { ...NEW_OSD, uuid, host }),
    // Out until its first boot.
    reweights: new Map(pending.reweights).set(osd, { ...DEFAULT_REWEIGHT, weight: 0 }),
  };
  return { ...edit(map, `created osd.${osd} on ${host}`), osd };
}

/** Maximum length of a string that an OSD can put into the map. */
export const MAX_FIELD_LENGTH = 255;

const UUID = /^[0-9A-Za-z-]{1,64}$/;
const CRUSH_NAME = /^[A-Za-z0-9_.-]+$/;
const PRINTABLE = /^[\x20-\x7e]*$/;

export interface OsdMetadata {
  readonly uuid: string;
  readonly host: string;
  readonly deviceClass: string;
  readonly address?: string;
  readonly heartbeatAddress?: string;
  readonly version?: string;
}

export function checkMetadata(metadata: OsdMetadata): Rejection | undefined {
  const { uuid, host, deviceClass, address, heartbeatAddress, version = "" } = metadata;
  if (!UUID.test(uuid)) return invalid("store UUID", uuid);
  if (!isName(host)) return invalid("host name", host);
  if (deviceClass !== "" && !isName(deviceClass)) return invalid("device class", deviceClass);
  if (!isPrintable(version)) return invalid("version", version);
  for (const candidate of [address, heartbeatAddress]) {
    if (candidate !== undefined && (candidate === "" || !isPrintable(candidate)))
      return invalid("address", candidate);
  }
  return undefined;
}

/** The OSD that has this store UUID. */
export function findOsdByUuid({ osds }: OsdMap, uuid: string): OsdId | undefined {
  for (const [id, info] of osds) if (info.uuid === uuid) return id;
  return undefined;
}

function isName(text: string): boolean {
  return text.length <= MAX_FIELD_LENGTH && CRUSH_NAME.test(text);
}

function isPrintable(text: string): boolean {
  return text.length <= MAX_FIELD_LENGTH && PRINTABLE.test(text);
}

function invalid(field: string, text: string): Rejection {
  return rejected("INVALID", `invalid ${field} ${JSON.stringify(text.slice(0, MAX_FIELD_LENGTH))}`);
}
