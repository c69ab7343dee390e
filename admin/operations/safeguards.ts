/**
 * The changes that the admin API refuses even to an admin, because they give up the data of pools or
 * remove its protection (invariant A5).
 */
import { errorWithHint, OperationError } from "../../cluster/base/operation-error.ts";
import { DAY_MS } from "../../cluster/base/units.ts";
import { GUARDED_SETTINGS } from "../../cluster/coordination/config-scopes.ts";
import { readUndo } from "../../cluster/coordination/map-reader.ts";
import { withEntries } from "../../cluster/map/incremental.ts";
import type { Command, CommandName, CommandOf } from "../../cluster/message/command.ts";
import type { User } from "../../gateway/users/user.ts";
import type { OperationContext } from "./context.ts";

const DATA_LOSS_COMMANDS: readonly CommandName[] = [
  "osdDestroy",
  "osdPurge",
  "osdLost",
  "osdReplace",
  "pgRecreate",
  "pgDeclareLost",
  "lostPgsClear",
];

const MAX_API_LOCK_DAYS = 90;

type Locks = { isLocked?: boolean | undefined; keepMs: number; target: string };
type Protection = Pick<CommandOf<"poolSet">, "nodelete" | "application">;

/** Also applies to removal, which could uncover the value of a wider scope. */
export function guardSetting({ caller }: OperationContext, name: string): void {
  if (caller.role === "apiAdmin" && GUARDED_SETTINGS.includes(name)) refuse(`change ${name}`);
}

/** A provisioner's key gives access to the data of volumes, which API admins lack (invariant A9). */
export function guardUser({ caller }: OperationContext, before: User, after: User): User {
  const knownKeys = before.role === "provisioner" ? before.apiKeys : [];
  const hasNewKey = after.apiKeys.some((key) => !knownKeys.includes(key));
  if (caller.role === "apiAdmin" && after.role === "provisioner" && hasNewKey)
    refuse("give an API key the role provisioner");
  return after;
}

/** Only the CLI can expire stored backups early, and it asks first (invariant A11). */
export function guardBackupRetention({ caller }: OperationContext): void {
  if (caller.role === "apiAdmin") refuse("shorten the retention of stored backups");
  caller.confirm?.("this shortens the retention of the stored backups, and deletes the older ones");
}

/** A lock cannot be undone, so a very long one is also an attack (invariant B22). */
export function guardBackupLocks(context: OperationContext, old: Locks | undefined, next: Locks) {
  if (context.caller.role !== "apiAdmin") return;
  if (old?.isLocked && (!next.isLocked || next.keepMs < old.keepMs || next.target !== old.target))
    refuse("unlock, shorten or move locked backups");
  const maxMs = Math.max(old?.isLocked ? old.keepMs : 0, MAX_API_LOCK_DAYS * DAY_MS);
  if (next.isLocked && next.keepMs > maxMs)
    refuse(`keep locked backups for more than ${MAX_API_LOCK_DAYS} days`);
}

export async function guardCommand(
  context: OperationContext,
  command: Command,
  force = false,
): Promise<void> {
  if (context.caller.role !== "apiAdmin") return;
  if (DATA_LOSS_COMMANDS.includes(command.type)) refuse(`run ${command.type}`);
  if (command.type === "poolDelete" && force) refuse("force the deletion of a pool");
  // The current settings are not consulted, because a concurrent rename could swap the pool.
  if (command.type === "poolSet") guardProtection({ nodelete: true }, command);
  if (command.type === "undo") await guardUndo(context, command);
}

async function guardUndo(context: OperationContext, { epoch }: CommandOf<"undo">): Promise<void> {
  const map = await context.map();
  const record = await readUndo(context.session.client, epoch);
  if (epoch > map.epoch) throw new OperationError("NOT_FOUND", `epoch ${epoch} does not exist`);
  const poolsOf = (side: "before" | "after") =>
    withEntries(map, record?.undoEntries.map((entry) => ({ ...entry, value: entry[side] })) ?? [])
      .poolSettings;
  const restored = poolsOf("before");
  for (const [pool, settings] of poolsOf("after"))
    guardProtection(settings, restored.get(pool) ?? {});
}

/** A pool with an application can be deleted only by force. */
function guardProtection(current: Protection, { nodelete, application }: Protection): void {
  if (current.nodelete && nodelete === false) refuse("clear a pool's nodelete flag");
  if (application !== undefined && application !== current.application)
    refuse("change a pool's application");
}

function refuse(action: string): never {
  const hint = "Use the kelp command, with the cluster key or an admin credential.";
  throw errorWithHint("DENIED", `the admin API cannot ${action}.`, hint);
}
