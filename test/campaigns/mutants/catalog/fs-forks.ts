import type { Mutant } from "../mutant.ts";

const write = (title: string) => ({ test: "test/fs/core/forks.test.ts", title });
const check = (title: string) => ({ test: "test/fs/check/forks.test.ts", title });
const restore = (title: string) => ({ test: "test/fs/snapshots/restore-by-reference.test.ts", title });

export const FS_FORK_MUTANTS: readonly Mutant[] = [
  {
 name: "fs-forks/reservation-without-home", invariant: "F24: a reservation names the home of its fork.", file: "fs/core/object-allocator.ts", find: "RESERVED_TABLE, object, { home }", replace: "RESERVED_TABLE, object, {}", killedBy: write("a late fork") },
  {
 name: "fs-forks/garbage-without-home", invariant: "F24: garbage names the home of its fork.", file: "fs/store/versions.ts", find: "{ home, endedLoan });", replace: "{ endedLoan });", killedBy: write("only the changed blocks") },
  {
 name: "fs-forks/removes-unfound-home", invariant: "F24: a removal names its fork.", file: "fs/core/object-allocator.ts", find: "canFork() ? ORIGINAL_FORK", replace: "!canFork() ? ORIGINAL_FORK", killedBy: write("names the original fork") },
  {
 name: "fs-forks/sibling-settles-creation", invariant: "F24: only fencing the client settles a timed-out fork.", file: "fs/store/write-fence.ts", find: "? formatFork(address)", replace: "? formatFork({ ...address, fork: undefined })", killedBy: write("a late fork") },
  {
 name: "fs-forks/exposes-truncated-bytes", invariant: "F4: a fork starts at the length of its extent.", file: "fs/core/data-objects.ts", find: "{ type: \"truncate\", size: source.length }, ", replace: "", killedBy: write("truncated bytes") },
  {
 name: "fs-forks/forks-before-upgrade", invariant: "A server forks only once the feature is enabled.", file: "fs/core/file-data.ts", find: "&& canFork() &&", replace: "&& canFork !== undefined &&", killedBy: write("until the feature") },
  {
 name: "fs-forks/overwrite-fails-at-limit", invariant: "F24: an overwrite without room moves its extent.", file: "fs/core/file-data.ts", find: "mayOverwrite).catch(ignoreForkLimit)", replace: "mayOverwrite)", killedBy: write("without room") },
  {
 name: "fs-forks/thinning-forgets-changes", invariant: "The usage of snapshots includes the changes of dropped versions.", file: "fs/store/retained-bytes.ts", find: "return laterChanges |", replace: "return (laterChanges & 0n) |", killedBy: write("only the changed blocks") },
  {
 name: "fs-forks/restores-lost-data", invariant: "F25: a restore forks only a complete source.", file: "fs/core/data-objects.ts", find: "\"assertMinSize\", size: source.length", replace: "\"assertMinSize\", size: 0", killedBy: restore("replaces nothing") },
  {
 name: "fs-forks/restores-deleted-snapshot", invariant: "F25: a fork commits only while its snapshot exists.", file: "fs/core/file-data.ts", find: "= requireSnapshot(transaction, source.snapshotId)", replace: "= {} as ReturnType<typeof requireSnapshot>", killedBy: restore("deleted meanwhile") },
  {
 name: "fs-forks/skips-changed-fork", invariant: "F25: forks are equal only if they share every block.", file: "fs/core/data-objects.ts", find: "second).length === 0", replace: "second).length >= 0", killedBy: restore("the undo snapshot") },
  {
 name: "fs-forks/admits-clients-when-full", invariant: "F25: only a restore adds metadata to a full cluster.", file: "fs/core/namespace.ts", find: "!caller.isAllowedWhenFull", replace: "caller.uid !== 0", killedBy: restore("a full cluster") },
  {
 name: "fs-forks/trusts-listed-size", invariant: "F24: a listing does not verify a fork.", file: "fs/check/inspection.ts", find: "!findsAllForks && !isHome", replace: "!findsAllForks", killedBy: check("a missing original") },
  {
 name: "fs-forks/overlooks-unrecorded-fork", invariant: "F24: after damage, a check looks for forks in every object.", file: "fs/check/inspection.ts", find: "!findsAllForks && !isHome", replace: "findsAllForks !== undefined && !isHome", killedBy: check("a lost journal") },
  {
 name: "fs-forks/adopts-unfound-home", invariant: "F24: the home of a fork is not an orphan.", file: "fs/check/inspection.ts", find: "undefined && !isHome", replace: "undefined", killedBy: check("is no orphan") },
  {
 name: "fs-forks/removal-leaves-forks", invariant: "F24: removing a file system deletes all forks.", file: "fs/catalog/file-systems.ts", find: "canFork() ? \"removeForks\"", replace: "!canFork() ? \"removeForks\"", killedBy: check("every fork") },
];
