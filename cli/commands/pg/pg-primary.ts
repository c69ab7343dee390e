/** The `kelp pg` subcommands that are sent to the PG's primary OSD: query, scrub and repair. */
import type { Command } from "@commander-js/extra-typings";
import { changeMap, checkPg, commandPg } from "../../../admin/cluster/cluster.ts";
import { formatPosition } from "../../../admin/view/fragments.ts";
import { formatBytes, formatCount, formatQuantity } from "../../../cluster/base/format.ts";
import { usageError } from "../../../cluster/base/operation-error.ts";
import { type ErasureProfile, formatProfile } from "../../../cluster/erasure/profile.ts";
import type { PgId } from "../../../cluster/map/pg-id.ts";
import { erasureProfileOf } from "../../../cluster/map/pool-info.ts";
import type { PgCommand } from "../../../cluster/message/osd-op.ts";
import { parsePg } from "../../args/parsers.ts";
import { addConfirmOption, requireConfirmation, subcommand } from "../../args/subcommand.ts";
import {
  addOsdOptions,
  type ControllerFlags,
  perform,
  withOsds,
} from "../../connect/controller.ts";
import { print } from "../../output/output.ts";
import { type Cell, formatFields, formatTable, type TableOptions } from "../../output/table.ts";

export interface InconsistentReplica {
  readonly osd: number;
  /** Present, missing or unreadable (Ceph's shard errors `missing` and `read_error`). */
  readonly state: "there" | "absent" | "damaged";
  readonly version?: string;
  readonly size?: number;
  /** Digest of the xattrs and omap entries (like Ceph's omap_digest). */
  readonly digest?: string;
  /** Digest of the data, set by a deep scrub (Ceph's data_digest). */
  readonly data?: string;
}

export interface InconsistentObject {
  readonly object: string;
  readonly copies: readonly InconsistentReplica[];
}

/** The fields of the primary's query response that the text output uses. */
export interface PgDescription {
  readonly pg: string;
  readonly state: string;
  readonly up: readonly number[];
  readonly acting: readonly number[];
  /** Taken from the cluster map. */
  readonly erasure?: ErasureProfile | undefined;
  /** The fragment that each OSD holds or is receiving. Empty until the PG has peered. */
  readonly positions?: readonly { readonly osd: number; readonly position: number }[];
  /** First epoch of the current interval (Ceph's same_interval_since). */
  readonly intervalSince: number;
  /** Ceph's last_epoch_clean; 0 if the PG has never been clean. */
  readonly lastClean: number;
  readonly objects: number;
  readonly bytes: number;
  readonly log: { readonly from: string; readonly to: string };
  /** Down OSDs that block peering (Ceph's blocked_by). */
  readonly waitsFor: readonly string[];
  /** The OSDs in `waitsFor` are running, but their logs of the PG were corrupt. */
  readonly isLogLost?: boolean;
  readonly missing: number;
  /** The primary's peers (Ceph's peer_info). */
  readonly members: readonly {
    readonly osd: number;
    /** False until backfill of this OSD is complete (Ceph's last_backfill is MAX). */
    readonly isFilled: boolean;
    readonly missing: number;
  }[];
  readonly unfound: readonly string[];
  /** Down OSDs that may have the unfound objects. */
  readonly mightHaveUnfound?: readonly string[];
  readonly inconsistent: readonly InconsistentObject[];
  readonly awaitedDisks?: readonly { readonly osd: number; readonly percent: number }[];
}

const UNFOUND_SHOWN = 10;

export function formatPgQuery(pg: PgDescription, options: TableOptions = {}): string[] {
  const isClean = pg.state === "active+clean";
  const [primary, ...replicas] = pg.acting;
  const fields: [string, Cell][] = [
    ["pg", pg.pg],
    ["state", { text: pg.state, style: isClean ? "good" : "warning" }],
    ["primary", primary === undefined ? "none" : `osd.${primary}`],
    pg.erasure ? ["erasure", formatProfile(pg.erasure)] : ["replicas", osdNames(replicas)],
    ...formatPositions(pg),
    ["up set", osdNames(pg.up)],
    ["objects", `${formatCount(pg.objects)}, ${formatBytes(pg.bytes)}`],
    ["log", `${pg.log.from} to ${pg.log.to}`],
    ["interval since", `epoch ${pg.intervalSince}`],
    ["last clean", pg.lastClean === 0 ? "never" : `epoch ${pg.lastClean}`],
  ];
  if (pg.waitsFor.length > 0) fields.push(["blocked by", pg.waitsFor.join(", ")]);
  if (pg.isLogLost) {
    fields.push([
      "",
      `older disk image or corrupt PG log; to accept the loss, run kelp pg give-up-unfound ${pg.pg}`,
    ]);
  }
  if (pg.missing > 0) fields.push([`osd.${primary} missing`, `${pg.missing} objects`]);
  for (const { osd, isFilled, missing } of pg.members) {
    if (!isFilled) fields.push([`osd.${osd}`, "backfilling"]);
    else if (missing > 0) fields.push([`osd.${osd} missing`, `${missing} objects`]);
  }
  for (const { osd, percent } of pg.awaitedDisks ?? [])
    fields.push(["deep scrub", `waiting for osd.${osd} to verify its disk: ${percent}%`]);
  for (const object of pg.unfound.slice(0, UNFOUND_SHOWN)) fields.push(["unfound", object]);
  if (pg.unfound.length > UNFOUND_SHOWN) {
    fields.push(["", `and ${pg.unfound.length - UNFOUND_SHOWN} more; use --json to list all`]);
  }
  if (pg.unfound.length > 0) fields.push(["next step", adviseOnUnfound(pg)]);
  if (pg.inconsistent.length === 0) return formatFields(fields, options);
  fields.push(["inconsistent", formatQuantity(pg.inconsistent.length, "object")]);
  return [
    ...formatFields(fields, options),
    "\n",
    ...formatInconsistencies(pg.inconsistent, options),
  ];
}

function adviseOnUnfound({ pg, state, mightHaveUnfound = [] }: PgDescription): string {
  if (mightHaveUnfound.length > 0)
    return `start ${mightHaveUnfound.join(", ")}; if that is impossible, see kelp osd lost`;
  if (!state.split("+").includes("active"))
    return "wait until the PG is active; if backfill has paused, raise the setting unfound-max";
  return `if no old disk can return, see kelp pg give-up-unfound ${pg}`;
}

function formatPositions({ erasure, positions = [], up, acting }: PgDescription): [string, Cell][] {
  if (erasure === undefined || positions.length === 0) return [];
  return Array.from({ length: erasure.k + erasure.m }, (_, index) => {
    const osds = positions.filter(({ position }) => position === index).map(({ osd }) => osd);
    const holder = osds.find((osd) => acting.includes(osd));
    const target = osds.find((osd) => osd !== holder && up.includes(osd));
    const backfill = target === undefined ? "" : ` -> osd.${target}`;
    return [
      `  ${formatPosition(erasure, index)}`,
      holder === undefined
        ? { text: `missing${backfill}`, style: "warning" }
        : `osd.${holder}${backfill}`,
    ];
  });
}

const COLUMNS = [
  { title: "OBJECT" },
  { title: "OSD" },
  { title: "VERSION" },
  { title: "SIZE", align: "right" },
  { title: "OMAP" },
  { title: "DATA" },
] as const;
const DIGEST_SHOWN = 8;

export function formatInconsistencies(
  objects: readonly InconsistentObject[],
  options: TableOptions = {},
): string[] {
  const rows = objects.flatMap(({ object, copies }) =>
    copies.map(({ osd, state, version = "", size, digest = "", data = "" }, index): Cell[] => [
      index === 0 ? object : "",
      `osd.${osd}`,
      state === "there" ? version : { text: state, style: "bad" },
      size === undefined ? "" : formatBytes(size),
      digest.slice(0, DIGEST_SHOWN),
      data.slice(0, DIGEST_SHOWN),
    ]),
  );
  return formatTable(COLUMNS, rows, options);
}

function osdNames(osds: readonly number[]): string {
  return osds.length === 0 ? "none" : osds.map((osd) => `osd.${osd}`).join(", ");
}

const PG = "PG ID, e.g. 1.2f";

export function registerPgPrimaryCommands(pg: Command): void {
  addPgCommand(pg, "info", "show a PG's state, and its unfound and inconsistent objects")
    .alias("query")
    .action(async (id, flags) => {
      await print(flags, await queryPg(id, flags), formatPgQuery);
    });
  addPgCommand(pg, "scrub", "compare the objects of a PG across its OSDs")
    .option("--deep", "also compare the data, not only the metadata")
    .option("--no-repair", "with --deep, mark the PG inconsistent instead of repairing it")
    .action((id, { deep, repair, ...flags }) => {
      if (deep) return sendToPrimary(id, repair ? "deep-scrub" : "deep-scrub-no-repair", flags);
      if (!repair) throw usageError("--no-repair requires --deep");
      return sendToPrimary(id, "scrub", flags);
    });
  addPgCommand(pg, "repair", "deep-scrub and repair; the newest copy wins if replicas tie").action(
    (id, flags) => sendToPrimary(id, "repair", flags),
  );
  // The equivalent of `ceph pg <pgid> mark_unfound_lost revert|delete`.
  addConfirmOption(addPgCommand(pg, "give-up-unfound", "revert or delete a PG's unfound objects"))
    .option("--delete", "delete the objects even if an older version exists")
    .addHelpText("after", "\nA down OSD may still hold the objects; check kelp pg info first.")
    .action(async (id, flags) => {
      const { pg: name, unfound, inconsistent, isLogLost } = await queryPg(id, flags);
      const corrupt = inconsistent.filter(({ copies }) =>
        copies.every(({ state }) => state !== "there"),
      );
      const count = new Set([...unfound, ...corrupt.map(({ object }) => object)]).size;
      const objects = isLogLost ? "any object" : formatQuantity(count, "unfound or corrupt object");
      requireConfirmation(
        flags,
        `this permanently discards the latest writes to ${objects} ` +
          `of PG ${name}; run "kelp check --pg ${name}" to list the affected data. ` +
          "If the pool has one replica, first stop its OSD and run kelp osd fsck, which may save them",
      );
      if (isLogLost || count > 0) {
        await perform(flags, changeMap, { command: { type: "pgDeclareLost", pg: id } });
      }
      await sendToPrimary(id, flags.delete === true ? "delete-unfound" : "revert-unfound", flags);
    });
}

function addPgCommand(pg: Command, name: string, summary: string) {
  return addOsdOptions(subcommand(pg, name, summary)).argument("<pg>", PG, parsePg);
}

async function sendToPrimary(pg: PgId, command: PgCommand, flags: ControllerFlags): Promise<void> {
  await print(flags, await perform(flags, commandPg, { pg, command }), ({ text }) => [`${text}\n`]);
}

function queryPg(id: PgId, flags: ControllerFlags): Promise<PgDescription> {
  return withOsds(flags, async ({ client, map, timeoutMs }) => {
    checkPg(map, id);
    const description = JSON.parse(await client.describePg(id, timeoutMs)) as PgDescription;
    return { ...description, erasure: erasureProfileOf(map, id.pool) };
  });
}
