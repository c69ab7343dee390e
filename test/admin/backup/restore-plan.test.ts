import { expect, test } from "vitest";
import {
  chooseStateId,
  chooseStateMode,
  planSubject,
  type SelectedSubject,
  type SubjectFacts,
  type SubjectPlan,
} from "../../../admin/backup/restore-plan.ts";

test.each([
  [{}, "merge"],
  [{ state: true, name: "disk", as: "copy" }, "merge"],
  [{ name: "disk" }, "mapUsers"],
  [{ name: "disk", as: "copy" }, "ignore"],
])("the state mode for %o is %s", (input, expected) => {
  expect(chooseStateMode(input)).toBe(expected);
});

test("only a state that is not merged may be newer than the selected ID", () => {
  const history = { backups: [{ id: 5, createdMs: 0, size: 0, kind: "complete" } as const] };
  expect(chooseStateId("merge", 3, history)).toBe(3);
  expect(chooseStateId("mapUsers", 3, history)).toBe(5);
  expect(chooseStateId("mapUsers", 7, history)).toBe(7);
  expect(chooseStateId("mapUsers", undefined, history)).toBeUndefined();
});

const select = (name: string, parentName?: string) =>
  ({
    type: "selected",
    history: { name },
    manifest: { name },
    parent: parentName && { manifest: { name: parentName } },
  }) as SelectedSubject;
const [disk, bucket, clone] = [select("disk"), select("s3://photos"), select("clone", "disk")];
const complete = { transfer: undefined };
const unfinished = { transfer: { source: "backup", offset: 0 } };
const failedNames = new Set(["disk"]);

test.each<[string, Partial<SubjectFacts>, SubjectPlan["type"]]>([
  ["a missing volume", {}, "restore"],
  ["a deleted volume", { subject: { ...disk, manifest: undefined } }, "deleted"],
  ["an existing volume", { volume: complete }, "existing"],
  ["an existing volume, by name", { volume: complete, skipsExisting: false }, "restore"],
  ["an unfinished volume", { volume: unfinished }, "restore"],
  ["a clone of a failed volume", { subject: clone, failedNames }, "lacksParent"],
  ["an unfinished clone", { subject: clone, failedNames, volume: unfinished }, "restore"],
  ["a volume without the state", { survivingBuckets: undefined }, "restore"],
  ["a bucket without the state", { subject: bucket, survivingBuckets: undefined }, "lacksState"],
  ["a surviving bucket", { subject: bucket, survivingBuckets: ["photos"] }, "existing"],
  ["a bucket in a dry run", { subject: bucket, isMergePending: true }, "list"],
  ["a volume in a dry run", { isMergePending: true }, "restore"],
])("plans %s", (_, facts, expected) => {
  const plan = planSubject({
    subject: disk,
    volume: undefined,
    skipsExisting: true,
    survivingBuckets: [],
    isMergePending: false,
    failedNames: new Set(),
    ...facts,
  });
  expect(plan.type).toBe(expected);
});
