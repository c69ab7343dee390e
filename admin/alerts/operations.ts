/** Operations on the destinations of alerts. None returns or logs a secret (invariant A13). */
import { messageOf } from "../../cluster/base/error.ts";
import { errorWithHint } from "../../cluster/base/operation-error.ts";
import { markAnnounced, readAnnouncements } from "../../cluster/coordination/announcements.ts";
import { ALERT_DELIVERY_PATH } from "../../cluster/coordination/paths.ts";
import { readChildNodes } from "../../cluster/coordination/read-many.ts";
import { randomUuid } from "../../cluster/runtime/machine.ts";
import type { OperationContext } from "../core/context.ts";
import { defineOperation } from "../core/operation.ts";
import { requireCli } from "../core/safeguards.ts";
import { unknownNameError } from "../view/did-you-mean.ts";
import { json, optionalFlag, optionalText, text, type View } from "../view/json-schema.ts";
import { ALERT_KINDS, type Destination, describeTarget, parseDestination } from "./destination.ts";
import { readDestinations, updateDestinations, withDestination } from "./destination-store.ts";
import { decodeDeliveryRecord } from "./dispatcher.ts";
import { composeNote, sendMessage } from "./send.ts";

const allow = ["apiAdmin"] as const;
const fields = { name: text, kind: json.enum(ALERT_KINDS), target: text };
const alertView = json.object({ ...fields, lastError: optionalText });
const changeView = json.object({ ...fields, warning: optionalText });
export type AlertView = View<typeof alertView>;

export const listAlerts = defineOperation({
  name: "alert.list",
  summary: "List the destinations of alerts",
  allow,
  input: {},
  output: json.array(alertView),
  async run({ session }) {
    const records = await readChildNodes(session.client, ALERT_DELIVERY_PATH);
    return (await readDestinations(session)).map((destination) => ({
      ...toView(destination),
      lastError: decodeDeliveryRecord(records.get(destination.id)).lastError,
    }));
  },
  audit: "read-only",
});

export const createAlert = defineOperation({
  name: "alert.create",
  summary: "Send a test message to a destination, and add it",
  allow,
  input: { name: text, url: text, password: optionalText, ca: optionalText, replace: optionalFlag },
  output: changeView,
  async run(context, { replace, ...input }) {
    if (replace) requireCli(context, "replace an alert destination");
    const added = parseDestination({ ...input, id: randomUuid(context.session.machine) });
    const ifDamaged = replace ? "discard" : "throw";
    const before = await readDestinations(context.session, ifDamaged);
    const old = replace ? before.find(({ name }) => name === added.name) : undefined;
    const add = (all: readonly Destination[]) => withDestination(all, added, old?.id);
    // A name conflict or a full list must throw before the test message is sent.
    add(before);
    await sendTest(added, "Nothing was changed.");
    // A cursor is the number of the last announcement that a destination has received. A
    // replacement inherits its predecessor's, and a new destination skips all earlier
    // announcements. Store it before the destination, whose job starts as soon as that is listed.
    const { entries, cursors } = await readAnnouncements(context.session.client);
    const cursor = old ? cursors.get(old.id) : entries.at(-1)?.number;
    if (cursor) await markAnnounced(context.session.client, added.id, cursor);
    await updateDestinations(context.session, add, ifDamaged);
    if (old === undefined) return { ...toView(added), warning: undefined };
    const warning = await sendLastNote(context, old, "replaced");
    return { ...toView(added), warning };
  },
  audit: (_, { name, kind, target }) => `set alert destination ${name} to ${kind} ${target}`,
});

/** Closed to the admin API, where an intruder could use it to hide changes (invariant A15). */
export const removeAlert = defineOperation({
  name: "alert.remove",
  summary: "Remove a destination of alerts, and tell it so",
  allow: [],
  input: { name: text },
  output: changeView,
  async run(context, { name }) {
    const old = await requireDestination(context, name);
    await updateDestinations(context.session, (all) => all.filter(({ id }) => id !== old.id));
    return { ...toView(old), warning: await sendLastNote(context, old, "removed") };
  },
  audit: ({ name }) => `removed alert destination ${name}`,
});

export const testAlert = defineOperation({
  name: "alert.test",
  summary: "Send a test message to a destination",
  allow,
  input: { name: text },
  output: json.object(fields),
  async run(context, { name }) {
    const destination = await requireDestination(context, name);
    await sendTest(destination, "Repair the receiver, or replace the destination.");
    return toView(destination);
  },
  audit: ({ name }) => `tested alert destination ${name}`,
});

async function requireDestination({ session }: OperationContext, name: string) {
  const all = new Map((await readDestinations(session)).map((each) => [each.name, each]));
  const found = all.get(name);
  if (found === undefined) throw unknownNameError("alert destination", name, [...all.keys()]);
  return found;
}

function sendTest(destination: Destination, hint: string): Promise<void> {
  const note = composeNote(`This is a test of the alert destination ${destination.name}.`);
  return sendMessage(destination, note).catch((error: unknown) => {
    throw errorWithHint("REJECTED", messageOf(error), hint);
  });
}

/**
 * Tells a destination that it was removed or replaced. Resolves with a warning if that fails, so
 * that a dead destination can be removed, and with undefined otherwise.
 */
function sendLastNote({ caller }: OperationContext, old: Destination, verb: string) {
  const note = composeNote(`The alert destination ${old.name} was ${verb} by ${caller.author}.`);
  return sendMessage(old, note).then(
    () => undefined,
    (error: unknown) => `the old destination was not told: ${messageOf(error)}`,
  );
}

function toView(destination: Destination) {
  return { name: destination.name, kind: destination.kind, target: describeTarget(destination) };
}
