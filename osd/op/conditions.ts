/** Steps that only ask whether the others may happen. What is not there has no attributes and no rows. */
import { equalBytes, lossyTextOf } from "../../cluster/base/bytes.ts";
import { formatVersion, isSameVersion } from "../../cluster/message/object-version.ts";
import type { ObjectDraft } from "./object-draft.ts";
import { fail } from "./step-failure.ts";
import type { StepHandlers } from "./step-handlers.ts";

/** Of a name in a message for people. */
const SHOWN_BYTES = 100;

export const CONDITIONS: StepHandlers<
  "assertExists" | "assertAbsent" | "assertVersion" | "compareAttribute" | "compareRow",
  void | Promise<void>
> = {
  assertExists: needObject,
  assertAbsent: needNoObject,
  assertVersion(draft, { version }) {
    if (isSameVersion(draft.version, version)) return;
    const [found, expected] = [draft.version, version].map(formatVersion);
    fail("MISMATCH", `the object has version ${found}, not ${expected}`);
  },
  compareAttribute({ attributes }, { name, value }) {
    compare(`attribute ${JSON.stringify(name)}`, attributes.get(name), value);
  },
  async compareRow({ rows }, { key, value }) {
    const [found] = await rows.getRows([key]);
    const shown = lossyTextOf(key.subarray(0, SHOWN_BYTES));
    compare(`row ${JSON.stringify(shown)}`, found, value);
  },
};

export function needObject({ exists }: ObjectDraft): void {
  if (!exists) fail("NOT_FOUND", "the object does not exist");
}

export function needNoObject({ exists }: ObjectDraft): void {
  if (exists) fail("EXISTS", "the object exists already");
}

function compare(
  what: string,
  found: Uint8Array | undefined,
  expected: Uint8Array | undefined,
): void {
  if (found === undefined && expected === undefined) return;
  if (found === undefined) fail("MISMATCH", `${what} is not there`);
  if (expected === undefined) fail("MISMATCH", `${what} is there`);
  if (!equalBytes(found, expected)) fail("MISMATCH", `${what} has another value`);
}
