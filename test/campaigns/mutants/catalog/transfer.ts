import type { Mutant } from "../mutant.ts";

const killer = (file: string, title: string) => ({
  test: `test/block/transfer/${file}.test.ts`,
  title,
});

export const TRANSFER_MUTANTS: readonly Mutant[] = [
  {
    name: "transfer/resume-from-other-input",
    invariant: "B7: Only the same input can continue an import.",
    file: "block/transfer/import-run.ts",
    find: "transfer?.source !== source ||",
    replace: "transfer === undefined ||",
    killedBy: killer("image", "resumes only from the same file"),
  },
  {
    name: "transfer/old-owner-stays-attached",
    invariant: "B7: Taking over an import ends the previous owner's attachment.",
    file: "block/transfer/import-run.ts",
    find: "({ snapshot }) => snapshot !== undefined",
    replace: "() => true",
    killedBy: killer("image", "that was taken over"),
  },
  {
    name: "transfer/any-process-completes",
    invariant: "B7: Only the owner of an import can complete it.",
    file: "block/transfer/import-run.ts",
    find: " && transfer.owner === this.#transfer.owner",
    replace: "",
    killedBy: killer("diff", "an import that was undone"),
  },
  {
    name: "transfer/diff-on-changed-volume",
    invariant: "B7: A diff is applied only to the state of its start snapshot.",
    file: "block/transfer/import-diff.ts",
    find: "objectSize)) return false;",
    replace: "objectSize)) break;",
    killedBy: killer("diff", "not in the start state"),
  },
];
