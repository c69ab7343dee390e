import type { Clock } from "../../../cluster/base/clock.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";

/** Has the few calls that history needs. A missing znode reads as empty. */
export function createMemoryCoordinator(clock: Clock) {
  const nodes = new Map<string, Uint8Array>();
  const client = {
    clock,
    sync: async () => {},
    exists: async (path: string) => nodes.has(path),
    getData: async (path: string) => ({ data: nodes.get(path) ?? new Uint8Array(), stat: {} }),
    setData: async (path: string, data: Uint8Array) => nodes.set(path, data),
    delete: async (path: string) => nodes.delete(path),
    getChildren: async (path: string) => ({
      children: [...nodes.keys()].flatMap((each) => each.split(`${path}/`)[1] ?? []),
    }),
  };
  return { nodes, client: client as unknown as ZooKeeperClient };
}
