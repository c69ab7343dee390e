/** Lists and cancels the restores of the admin API. `kelp restore` runs in the CLI, and is not listed. */
import { errorWithHint, OperationError } from "../../cluster/base/operation-error.ts";
import type { OperationContext } from "../core/context.ts";
import { defineOperation } from "../core/operation.ts";
import { readRunningRestores, stopRestore } from "../core/running-restores.ts";
import { runningRestoreView } from "../view/history.ts";
import { json } from "../view/json-schema.ts";

const allow = ["apiAdmin", "apiUser"] as const;

export const listRestores = defineOperation({
  name: "history.restore.list",
  summary: "List your running restores, or as an admin those of all users",
  allow,
  input: {},
  output: json.array(runningRestoreView),
  async run(context) {
    const restores = await readVisibleRestores(context);
    return restores.map(({ method, source, isPrivileged: _, ...restore }) => ({
      ...restore,
      accessKey: method.endsWith("Key") ? source : undefined,
    }));
  },
  audit: "read-only",
});

export const cancelRestore = defineOperation({
  name: "history.restore.cancel",
  summary: "Stop a running restore, without undoing its changes",
  allow,
  input: { id: json.string({ maxLength: 64 }) },
  output: "internal",
  async run(context, { id }) {
    if (!(await context.map()).features.has("release-0-4")) {
      const hint = "To stop it now, suspend its user.";
      throw errorWithHint("REJECTED", "cancelling a restore needs a finished upgrade", hint);
    }
    const restore = (await readVisibleRestores(context)).find((each) => each.id === id);
    if (restore === undefined)
      throw new OperationError("NOT_FOUND", `restore ${id} is not running`);
    await stopRestore(context.session.client, id);
    return restore;
  },
  audit: (_, { destination, userId, isDryRun }) =>
    isDryRun ? undefined : `cancelled a restore to ${destination} of user ${userId}`,
});

async function readVisibleRestores({ session, caller }: OperationContext) {
  const all = await readRunningRestores(session.client);
  if (caller.role !== "apiUser") return all;
  return all.filter(({ userId, isPrivileged }) => userId === caller.userId && !isPrivileged);
}
