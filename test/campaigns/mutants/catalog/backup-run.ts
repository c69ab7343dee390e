import type { Mutant } from "../mutant.ts";

const test = "test/admin/backup/backups.slow.test.ts";
const RUN = "test/admin/backup/run.cluster.test.ts";

export const BACKUP_RUN_MUTANTS: readonly Mutant[] = [
  {
    name: "backup/omitted-chunk-passes",
    invariant: "B21: The restore test compares the sample with the source.",
    file: "admin/backup/subjects/proof.ts",
    find: "?? new Uint8Array(data.byteLength)",
    replace: "?? data",
    killedBy: { test, title: "fails its restore test" },
  },
  {
    name: "backup/protected-without-proof",
    invariant: "B21: A subject is protected only after a restore test.",
    file: "admin/backup/status.ts",
    find: "proofAgeMs === undefined",
    replace: "proofAgeMs === -1",
    killedBy: { test: "test/admin/backup/protection.test.ts", title: "a backup is" },
  },
  {
    name: "backup/partial-hides-complete",
    invariant: "B11: A partial backup hides no complete one.",
    file: "admin/repository/listing.ts",
    find: "findFinished(candidates)",
    replace: "candidates.at(-1)",
    killedBy: { test, title: "trailing partial backup" },
  },
  {
    name: "backup/emptied-bucket-excluded",
    invariant: "B24: A bucket that has a backup stays covered.",
    file: "admin/backup/subjects.ts",
    find: " || scope?.results?.get(id)?.newestMs",
    replace: "",
    killedBy: { test: RUN, title: "but not one that has a backup" },
  },
  {
    name: "backup/protected-without-remote",
    invariant: "B21: Nothing is protected while the remote is unusable.",
    file: "admin/backup/status.ts",
    find: 'state: "behind", detail: failure',
    replace: "detail: failure",
    killedBy: { test: RUN, title: "could not use the remote" },
  },
];
