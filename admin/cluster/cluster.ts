/**
 * Operations that only forward a command: map changes and mutes of health checks go to the
 * controller, which maintains the cluster map, and PG commands go to the PG's primary.
 */
import { AssertionError } from "../../cluster/base/assert.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import { formatDuration } from "../../cluster/base/format.ts";
import { OperationError, usageError } from "../../cluster/base/operation-error.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { formatPgId, type PgId } from "../../cluster/map/pg-id.ts";
import { type Command, commandCodec } from "../../cluster/message/command.ts";
import { PG_COMMANDS, type PgCommand } from "../../cluster/message/osd-op.ts";
import { pgIdCodec } from "../../cluster/message/osd-report.ts";
import { encode } from "../../cluster/wire/codec.ts";
import { openOsds } from "../core/context.ts";
import { defineOperation } from "../core/operation.ts";
import { guardCommand } from "../core/safeguards.ts";
import { json, optionalFlag } from "../view/json-schema.ts";
import { commandBody, healthView } from "../view/schemas.ts";
import { applyMapChange } from "./map-change.ts";

/** Default timeout of a request to an OSD, about twice the time needed to fail over from a dead one. */
export const OSD_TIMEOUT_MS = 30_000;

const code = json.matching(/^[A-Z_]{1,64}$/);

/**
 * Runs any map command. `allow` is wide because two other checks narrow it: `guardCommand` limits
 * API admins, and the controller limits each daemon role to the few commands that it needs.
 */
export const changeMap = defineOperation({
  name: "map.change",
  summary: "Change the cluster map",
  allow: ["apiAdmin", "osd", "gateway", "nbd", "nfs"],
  input: { command: commandBody, force: optionalFlag },
  output: "internal",
  run: (context, { command, force }) => applyMapChange(context, toCommand(command), force),
  async dryRun(context, { command: input, force }) {
    const command = toCommand(input);
    await guardCommand(context, command, force);
    return await context.preview({ commands: [command], force });
  },
  audit: "controller",
});

export const muteHealthCheck = defineOperation({
  name: "health.mute",
  summary: "Mute a health check",
  allow: ["apiAdmin"],
  input: {
    code,
    durationMs: json.optional(json.integer({ minimum: 1, maximum: 2 ** 40 })),
    isSticky: optionalFlag,
  },
  output: healthView,
  run: async (context, { isSticky = false, ...mute }) =>
    (await context.request({ type: "mute", isSticky, ...mute }, "health")).health,
  announce: () => "mute",
  audit: ({ code, durationMs }) =>
    `muted health check ${code}${durationMs ? ` for ${formatDuration(durationMs)}` : ""}`,
});

export const unmuteHealthCheck = defineOperation({
  name: "health.unmute",
  summary: "Unmute a health check",
  allow: ["apiAdmin"],
  input: { code },
  output: healthView,
  run: async (context, { code }) =>
    (await context.request({ type: "unmute", code }, "health")).health,
  audit: ({ code }) => `unmuted health check ${code}`,
});

export const commandPg = defineOperation({
  name: "pg.command",
  summary: "Scrub or repair a PG, or give up its unfound objects",
  allow: [],
  input: { pg: json.fromCodec(pgIdCodec), command: json.enum(PG_COMMANDS) },
  output: "internal",
  async run(context, { pg, command }) {
    const { timeoutMs = OSD_TIMEOUT_MS } = context.session;
    checkPg(await context.map(), pg);
    const osds = await openOsds(context);
    try {
      return { text: await osds.commandPg(pg, command, timeoutMs) };
    } catch (error) {
      // Audit this failure too: a revert of unfound objects that runs out of space may already have
      // discarded the writes to other objects.
      if (isClusterError(error, "STORE_FULL")) await context.audit(describePgCommand(pg, command));
      throw error;
    }
  },
  audit: ({ pg, command }) => describePgCommand(pg, command),
});

function describePgCommand(pg: PgId, command: PgCommand): string {
  return `requested ${command} of PG ${formatPgId(pg)}`;
}

/** Converts a JSON command. Encoding it checks the ID ranges, which the JSON schema omits. */
function toCommand(input: Command): Command {
  const command =
    input.type === "crushSetMap" && typeof input.map === "string"
      ? { ...input, map: Buffer.from(`${input.map}`, "base64") }
      : input;
  try {
    encode(commandCodec, command);
    return command;
  } catch (cause) {
    if (!(cause instanceof AssertionError)) throw cause;
    throw usageError(`invalid ${input.type} command: ${cause.message}`, cause);
  }
}

/** Throws OperationError if the PG does not exist. */
export function checkPg(map: OsdMap, pg: PgId): void {
  if (pg.seed >= (map.pools.get(pg.pool)?.pgNum ?? 0)) throw unknownPgError(map, pg);
}

export function unknownPgError(
  { pools, poolSettings }: OsdMap,
  { pool, seed }: PgId,
): OperationError {
  const pgNum = pools.get(pool)?.pgNum;
  const name = formatPgId({ pool, seed });
  const known = [...poolSettings].map(([id, settings]) => `${id} (${settings.name})`);
  const why =
    pgNum === undefined
      ? `pool ${pool} does not exist; pools: ${known.length === 0 ? "none" : known.join(", ")}`
      : `the pool's last PG is ${formatPgId({ pool, seed: pgNum - 1 })}`;
  return new OperationError("REJECTED", `no such PG ${name}: ${why}`);
}
