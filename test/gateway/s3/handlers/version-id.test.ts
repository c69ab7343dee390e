import { expect, test } from "vitest";
import { versionIdOf, whichVersion } from "../../../../gateway/s3/handlers/version-id.ts";

test("a version is found by the id that it was given", () => {
  for (const sequence of [1, 255, Number.MAX_SAFE_INTEGER]) {
    const versionId = versionIdOf({ sequence, isNull: false });
    expect(whichVersion(versionId)).toEqual({ type: "sequence", sequence });
  }
  expect(whichVersion(versionIdOf({ sequence: 7, isNull: true }))).toEqual({ type: "null" });
  expect(whichVersion(undefined)).toEqual({ type: "current" });
});

test("what is no id is refused", () => {
  const id = versionIdOf({ sequence: 10, isNull: false });
  for (const versionId of ["", "a", "0".repeat(16), "f".repeat(16), id.toUpperCase(), ` ${id}`]) {
    expect(() => whichVersion(versionId)).toThrow("Invalid version id specified");
  }
});
