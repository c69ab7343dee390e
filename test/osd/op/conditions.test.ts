import { expect, test } from "vitest";
import { epoch } from "../../../cluster/base/ids.ts";
import { VERSION_ZERO } from "../../../cluster/message/object-version.ts";
import type { ObjectStep } from "../../../cluster/message/osd-op.ts";
import { EMPTY_OBJECT, planToy, VERSION } from "./fake-object.ts";

const [one, two] = [Buffer.from("1"), Buffer.from("2")];
const OBJECT = {
  ...EMPTY_OBJECT,
  attributes: new Map([["a", one]]),
  rows: new Map([[Buffer.from("k").toString("hex"), one]]),
};
const older = { epoch: epoch(3), number: 16 };
const attribute = (name: string, value?: Uint8Array): ObjectStep => ({
  type: "compareAttribute",
  name,
  value,
});
const row = (key: string, value?: Uint8Array): ObjectStep => ({
  type: "compareRow",
  key: Buffer.from(key),
  value,
});

test.each<[ObjectStep, boolean, string | undefined]>([
  [{ type: "assertExists" }, true, undefined],
  [{ type: "assertExists" }, false, "NOT_FOUND: the object does not exist"],
  [{ type: "assertAbsent" }, true, "EXISTS: the object exists already"],
  [{ type: "assertAbsent" }, false, undefined],
  [{ type: "assertVersion", version: VERSION }, true, undefined],
  [
    { type: "assertVersion", version: older },
    true,
    "MISMATCH: the object has version 3'17, not 3'16",
  ],
  [{ type: "assertVersion", version: VERSION_ZERO }, false, undefined],
  [attribute("a", one), true, undefined],
  [attribute("a", two), true, 'MISMATCH: attribute "a" has another value'],
  [attribute("a"), true, 'MISMATCH: attribute "a" is there'],
  [attribute("b", one), true, 'MISMATCH: attribute "b" is not there'],
  [attribute("b"), true, undefined],
  [attribute("b"), false, undefined],
  [row("k", one), true, undefined],
  [row("k", two), true, 'MISMATCH: row "k" has another value'],
  [row("k"), true, 'MISMATCH: row "k" is there'],
  [row("l", one), false, 'MISMATCH: row "l" is not there'],
  [row("l"), false, undefined],
])("%j where there is an object: %s", async (step, exists, expected) => {
  const planned = await planToy(exists ? OBJECT : undefined, [step]);
  const failure = planned.type === "failed" ? planned.failure : undefined;
  expect(failure && `${failure.code}: ${failure.detail}`).toBe(expected);
});
