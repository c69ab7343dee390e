/** Checks at startup that the monitor's store belongs to the configured ensemble. */
import { configError } from "../../cluster/base/error.ts";
import type { KvStore } from "../../cluster/kv/store.ts";
import { identityWrite, membershipWrite } from "../paxos/keys.ts";
import type { NodeId, RecoveredConsensus } from "../paxos/state.ts";

export interface MembersOptions {
  readonly store: KvStore;
  /** The participants in zoo.cfg. */
  readonly members: readonly NodeId[];
  /** Disaster recovery: make this monitor the only member of its ensemble. */
  readonly forceStandalone?: boolean | undefined;
  /** Returns a random integer in [1, 2^53), for unique ids and seeds. */
  readonly randomNumber: () => number;
}

/**
 * Checks the configured members against the store, and throws CONFIG_INVALID without changing it if
 * they differ. A monitor that counted quorums of another member set could commit writes that the
 * rest of its ensemble never sees. Only ids are compared, so addresses may change. After the first
 * membership change, the store alone defines the members. Returns the state to start from.
 */
export async function verifyMembers(
  recovered: RecoveredConsensus,
  options: MembersOptions,
): Promise<RecoveredConsensus> {
  if (options.forceStandalone === true) return await makeStandalone(recovered, options);
  const { identity, membership } = recovered;
  if (identity === undefined) return recovered;
  // The zoo.cfg of a monitor that is waiting to be added lists one more member: itself.
  if (membership && (membership.version > 0 || !membership.voters.includes(identity.node)))
    return recovered;
  const members = options.members.toSorted((left, right) => left - right);
  const storedMembers = membership?.voters ?? identity.members ?? members;
  if (storedMembers.join() !== members.join()) {
    throw configError(
      `the store belongs to an ensemble with members ${storedMembers.join(", ")}, but zoo.cfg lists ` +
        `${members.join(", ")}; correct the server lines or dataDir. To change the members, use ` +
        '"kelp monitor add" or "kelp monitor rm". If they were changed while this monitor was ' +
        "down, start it once with the old server lines",
    );
  }
  return recovered;
}

/**
 * The new ensemble id fences the former members, whose logs may diverge. The membership takes the
 * log's last slot, so that the changes in the log no longer take effect.
 */
async function makeStandalone(
  recovered: RecoveredConsensus,
  { store, members, randomNumber }: MembersOptions,
): Promise<RecoveredConsensus> {
  const { identity: old, entries, applied } = recovered;
  if (old?.memberState !== "acceptor" || members.join() !== `${old.node}`) {
    throw configError(
      "--force-standalone needs the store of a voting member and a zoo.cfg without other servers",
    );
  }
  const identity = { ...old, ensembleId: randomNumber(), members };
  const slot = Math.max(applied, entries.at(-1)?.slot ?? 0);
  const membership = { slot, version: 0, voters: members, observers: [], config: "" };
  await store.batch([identityWrite(identity), membershipWrite(membership)], { durable: true });
  return { ...recovered, identity, membership };
}
