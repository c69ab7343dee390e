import { expect, test } from "vitest";
import { chooseRefillSources } from "../../../admin/check/refill-sources.ts";

const replica = { name: "vault/copy", hasAllObjects: false };
const BACKUPS = { type: "backups" };
const REPLICA = { type: "replica", ...replica };
const NAMED = { type: "replica", name: "other", hasAllObjects: true };

test.each([
  ["no replica", {}, [BACKUPS]],
  ["a replica", { replica }, [REPLICA, BACKUPS]],
  ["a replica and versioning", { replica, isVersioned: true }, [BACKUPS, REPLICA]],
  ["a named copy", { from: "other" }, [NAMED, BACKUPS]],
  ["a named copy and a replica", { from: "other", replica }, [NAMED, BACKUPS]],
])("orders the sources of a bucket with %s", (_, facts, expected) => {
  const defaults = { isVersioned: false, from: undefined, replica: undefined };
  expect(chooseRefillSources({ ...defaults, ...facts })).toEqual(expected);
});
