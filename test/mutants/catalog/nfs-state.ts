import type { Mutant } from "../mutant.ts";

const TEST = "test/fs/state/clients.test.ts";

export const NFS_STATE_MUTANTS: readonly Mutant[] = [
{
name: "nfs-state/read-locks-ignored", invariant: "F10: a write lock conflicts with a read lock.", file: "fs/state/open-files.ts", find: "wanted.isWrite ? state.read.findOverlap(wanted.range) : undefined", replace: "undefined", killedBy: { scenario: "fs-locks", seed: 1 } },
{
name: "nfs-state/share-access-ignored", invariant: "F10: an open cannot deny access that another open has.", file: "fs/state/open-files.ts", find: "open.deny & access || open.access & deny", replace: "open.deny & access", killedBy: { scenario: "fs-locks", seed: 1 } },
{
name: "nfs-state/live-client-expired", invariant: "F10: a client with a valid lease keeps its locks.", file: "fs/state/state-table.ts", find: "if (!conflict.client.hasLapsed) return conflict;", replace: "", killedBy: { scenario: "fs-locks", seed: 1 } },
{
name: "nfs-state/expiry-without-drain", invariant: "F10: a lock is released only after its holder's running writes.", file: "fs/state/client-table.ts", find: "await client.drain();", replace: "", killedBy: { scenario: "fs-locks", seed: 1 } },
{
name: "nfs-state/client-id-of-another-host", invariant: "F10: a host cannot use another host's client ID.", file: "fs/state/client-table.ts", find: "host !== origin.host || ", replace: "", killedBy: { test: TEST, title: "neither replace nor name" } },
{
name: "nfs-state/pause-counts-against-lease", invariant: "F10: a lease does not run while the server is paused.", file: "fs/state/service-clock.ts", find: "Math.min(elapsedMs, TICK_MS)", replace: "elapsedMs", killedBy: { test: TEST, title: "a lease does not run" } },
{
name: "nfs-state/grant-before-expiry", invariant: "F11: an expiry is durable before a conflicting grant.", file: "fs/state/state-table.ts", find: "if (lapsed.length > 0) throw new StateError(\"DELAY\");", replace: "", killedBy: { scenario: "fs-locks", seed: 1 } },
{
name: "nfs-state/expired-record-kept", invariant: "F11: an expired client cannot reclaim (first edge condition).", file: "fs/state/client-table.ts", find: "await this.#retryDeletion(client.syncRecord);", replace: "", killedBy: { scenario: "fs-locks", seed: 1 } },
{
name: "nfs-state/late-client-keeps-record", invariant: "F11: a client that missed a grace period cannot reclaim (second edge condition).", file: "fs/state/client-table.ts", find: "this.expire(client, \"it has not reclaimed them in time\");", replace: "this.grace.remove(client, fileSystem);", killedBy: { scenario: "fs-locks", seed: 1 } },
{
name: "nfs-state/lock-during-grace", invariant: "F11: no lock is granted while a conflicting one can be reclaimed.", file: "fs/state/state-table.ts", find: "if (!isReclaim) this.clients.checkGrace(file.fileSystem, LEVEL.lock);", replace: "", killedBy: { scenario: "fs-locks", seed: 1 } },
{
name: "nfs-state/open-during-grace", invariant: "F11: no open is granted while a conflicting one can be reclaimed.", file: "fs/state/state-table.ts", find: "if (!isReclaim) this.clients.checkGrace(fileSystem, conflictingLevel);", replace: "", killedBy: { scenario: "fs-locks", seed: 1 } },
{
name: "nfs-state/reclaim-without-record", invariant: "F11: a client reclaims only what its record covers.", file: "fs/state/state-table.ts", find: "isReclaim && (usage?.reclaimLevel ?? LEVEL.none) < level", replace: "false", killedBy: { scenario: "fs-locks", seed: 1 } },
{
name: "nfs-state/grant-before-record", invariant: "F11: the record is durable before the grant.", file: "fs/state/client.ts", find: "await store.save(this.key, value);", replace: "store.save(this.key, value).catch(() => {});", killedBy: { scenario: "fs-locks", seed: 1 } },
{
name: "nfs-state/record-before-reclaim-complete", invariant: "F11: an expired client gets no record while it may still try to reclaim.", file: "fs/state/state-table.ts", find: "!isReclaim && !client.hasCompletedReclaim", replace: "false", killedBy: { test: TEST, title: "no new state before RECLAIM_COMPLETE" } },
{
name: "nfs-state/orphans-freed-in-grace", invariant: "F12: a removed file survives until its open can be reclaimed.", file: "fs/state/state-table.ts", find: " || grace.retains(fileSystem)", replace: "", killedBy: { scenario: "fs-locks", seed: 1 } },
];
