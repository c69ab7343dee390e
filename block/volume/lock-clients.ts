/**
 * Shares a few fenceable clients among the locks of many volumes.
 *
 * A client has a connection to each OSD and its own copy of the map, and evicting it takes a
 * blocklist entry. A server with a thousand volumes cannot afford one per lock. In exchange, an
 * eviction ends all locks of that client, whose sessions then reconnect.
 */
import { guardClient } from "../../client/fencing.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import type { Epoch, PeerName } from "../../cluster/base/ids.ts";
import type { BlockEnvironment, LockClient } from "./environment.ts";

export const MAX_LOCK_CLIENTS = 16;

interface SharedClient extends LockClient {
  lockCount: number;
}

export interface PathEnvironment extends BlockEnvironment {
  /** Returns an OSD that is up, and to which a lock client has lost its connection. */
  findDisconnectedOsd(): string | undefined;
}

export function shareLockClients(environment: BlockEnvironment): PathEnvironment {
  /** Omits clients that are fenced, or that will be because an operation has an unknown outcome. */
  const usable = new Set<SharedClient>();
  const blocklisting = new Map<PeerName, Promise<Epoch>>();

  function openLockClient(): LockClient {
    if (usable.size < MAX_LOCK_CLIENTS)
      usable.add({ lockCount: 0, ...environment.openLockClient() });
    const shared = [...usable].reduce((best, each) =>
      each.lockCount < best.lockCount ? each : best,
    );
    const { name, client } = shared;
    const { operate, waitForEpoch } = guardClient(client, (error) => {
      usable.delete(shared);
      throw error;
    });
    let closed: ClusterError | undefined;
    shared.lockCount += 1;
    return {
      name,
      client: {
        operate: (...request) => (closed ? Promise.reject(closed) : operate(...request)),
        waitForEpoch,
        findOutage: (address) => client.findOutage(address),
        listDisconnectedOsds: () => client.listDisconnectedOsds(),
        mayHaveReverted: (pool, object) => client.mayHaveReverted(pool, object),
        async close() {
          closed = new ClusterError("INTERRUPTED", "the client was closed");
          if (--shared.lockCount > 0) return;
          usable.delete(shared);
          await client.close();
        },
      },
    };
  }

  function blocklist(name: PeerName): Promise<Epoch> {
    const request =
      blocklisting.get(name) ??
      environment.blocklist(name).finally(() => blocklisting.delete(name));
    blocklisting.set(name, request);
    return request;
  }

  const findDisconnectedOsd = () =>
    [...usable].flatMap(({ client }) => client.listDisconnectedOsds()).sort()[0];

  return { ...environment, openLockClient, blocklist, findDisconnectedOsd };
}
