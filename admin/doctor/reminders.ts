/** The setup steps that `kelp bootstrap`, `kelp doctor` and the dashboard ask for. */
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { equalBytes, utf8 } from "../../cluster/base/bytes.ts";
import { usageError } from "../../cluster/base/operation-error.ts";
import { generationIdOf } from "../../cluster/coordination/key-rotation.ts";
import { SAVED_KEY_PATH } from "../../cluster/coordination/paths.ts";
import { readRegistrations } from "../../cluster/coordination/registration.ts";
import { readStartupFile } from "../../cluster/coordination/startup-file.ts";
import { readNode, updateNode } from "../../cluster/zookeeper/recipe/update-node.ts";
import { readDestinations } from "../alerts/destination-store.ts";
import { defineOperation } from "../core/operation.ts";
import { readPlan } from "../repository/plan.ts";
import { readLayoutAdvice } from "../space/layout-check.ts";
import { json, text } from "../view/json-schema.ts";

const REMINDERS = [
  { code: "KEY_UNSAVED", text: "Save the cluster key file", command: "kelp auth check-key COPY" },
  { code: "NO_ALERTS", text: "Get alerts about failures", command: "kelp alert create NAME URL" },
  { code: "NO_BACKUPS", text: "Back up off-site", command: "kelp backup enable REMOTE/BUCKET" },
] as const;

const keyIdOf = (keyring: Keyring) => utf8(generationIdOf(keyring.newest));

export const listReminders = defineOperation({
  name: "reminder.list",
  summary: "List the setup steps that remain",
  allow: ["apiAdmin"],
  input: {},
  output: json.array(json.object({ code: text, text, command: text })),
  async run(context) {
    const { client, keyring } = context.session;
    const problem = (await readStartupFile(client))?.problem;
    const failures = problem
      ? [{ code: "FILE_NOT_APPLIED", text: problem, command: "kelp apply -f FILE" }]
      : [];
    // A cluster that `kelp up` runs gets no other reminders. Only its agent has a UUID other than
    // its host's name.
    const agents = await readRegistrations(client, "agent");
    if ([...agents].some(([name, { uuid }]) => name !== uuid)) return failures;
    const saved = await readNode(client, SAVED_KEY_PATH);
    // With "discard", a damaged list counts as empty. Nothing is deleted.
    const destinations = await readDestinations({ client, keyring }, "discard");
    const isDone = {
      KEY_UNSAVED: saved && equalBytes(saved.data, keyIdOf(keyring)),
      NO_ALERTS: destinations.some(({ kind }) => kind !== "heartbeat"),
      NO_BACKUPS: (await readPlan(client))?.isEnabled,
    };
    const steps = [...failures, ...REMINDERS.filter(({ code }) => !isDone[code])];
    const text = await readLayoutAdvice(context);
    return text ? [...steps, { code: "BETTER_LAYOUT", text, command: "kelp plan" }] : steps;
  },
  audit: "read-only",
});

/**
 * Throws unless `copy` is the current cluster key. Otherwise it records that this key is saved,
 * which ends the reminder KEY_UNSAVED until the key is rotated.
 */
export const checkClusterKey = defineOperation({
  name: "cluster-key.check",
  summary: "Check a saved copy of the cluster key",
  allow: [],
  input: {},
  output: "internal",
  async run({ session: { client, keyring } }, _, copy: Keyring) {
    if (copy.credential !== undefined || !equalBytes(keyIdOf(copy), keyIdOf(keyring)))
      throw usageError("this is not the current cluster key; copy the key file of a monitor");
    await updateNode(client, SAVED_KEY_PATH, () => keyIdOf(copy));
  },
  audit: () => "confirmed that the cluster key is saved",
});
