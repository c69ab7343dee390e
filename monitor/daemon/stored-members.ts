/**
 * Checks the configured members against the store at startup. A monitor that counted majorities of
 * another member set could commit writes that the rest of its ensemble never sees. Only ids are
 * compared, so addresses may change.
 */
import { lossyTextOf } from "../../cluster/base/bytes.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import type { KvStore } from "../../cluster/kv/store.ts";
import { type Identity, identityWrite } from "../paxos/keys.ts";
import type { NodeId } from "../paxos/state.ts";
import type { TreeSettings } from "../tree/settings.ts";

export interface MembersOptions {
  readonly store: KvStore;
  readonly members: readonly NodeId[];
  /** Disaster recovery: make this monitor the only member of its ensemble. */
  readonly forceStandalone?: boolean | undefined;
}

/** Throws CONFIG_INVALID without changing the store if the members contradict it. */
export async function verifyMembers(
  identity: Identity | undefined,
  storedSettings: TreeSettings,
  { store, members: configured, forceStandalone = false }: MembersOptions,
): Promise<void> {
  const members = configured.toSorted((left, right) => left - right);
  if (forceStandalone && (members.length > 1 || identity?.standing !== "acceptor")) {
    throw new ClusterError(
      "CONFIG_INVALID",
      "--force-standalone needs the store of a voting member and a zoo.cfg without other servers",
    );
  }
  if (identity === undefined) return;
  const stored = identity.members ?? parseMembers(storedSettings) ?? members;
  if (stored.join() !== members.join() && !forceStandalone) {
    throw new ClusterError(
      "CONFIG_INVALID",
      `the store belongs to an ensemble with members ${stored.join(", ")}, but zoo.cfg lists ` +
        `${members.join(", ")}; correct the server lines or dataDir. Addresses can change, but ` +
        'members cannot be added or removed (see "Changing members" in docs/monitors.md)',
    );
  }
  if (identity.members === undefined || forceStandalone) {
    await store.batch([identityWrite({ ...identity, members })], { durable: true });
  }
}

/** Stores written before members were recorded list them only in /zookeeper/config. */
function parseMembers({ config }: TreeSettings): NodeId[] | undefined {
  const lines = [...lossyTextOf(config).matchAll(/^server\.(\d+)=/gm)];
  return lines.length === 0 ? undefined : lines.map(([, id]) => Number(id));
}
