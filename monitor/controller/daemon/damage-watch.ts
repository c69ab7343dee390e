/** Creates the services' damage lists and watches them, for DATA_DAMAGED. */
import {
  decodeDamageList,
  MAX_DAMAGE_TEXT_LENGTH,
} from "../../../cluster/coordination/damage-list.ts";
import { damagePath, SERVICE_ROLES } from "../../../cluster/coordination/paths.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { ensurePath } from "../../../cluster/zookeeper/recipe/ensure-path.ts";
import { Reconciler } from "../../../cluster/zookeeper/recipe/reconciler.ts";
import { ignoreError } from "../../../cluster/zookeeper/recipe/retry.ts";
import { toLogText } from "../core/log-text.ts";

export interface DamageWatchOptions {
  readonly client: ZooKeeperClient;
  /** Receives one line for each damaged subject. */
  readonly onChange: (damage: readonly string[]) => void;
  readonly fail: (error: unknown) => void;
}

export function watchDamage({ client, onChange, fail }: DamageWatchOptions): { stop(): void } {
  const read = async (path: string): Promise<string[]> => {
    const node = await ignoreError("NONODE", client.getData(path, { watch: reconciler.trigger }));
    if (node === undefined) return ensurePath(client, path).then(() => read(path));
    return decodeDamageList(node.data).map(({ subject, message }) =>
      toLogText(`${subject}: ${message}`, MAX_DAMAGE_TEXT_LENGTH),
    );
  };
  const reconciler: Reconciler = new Reconciler({
    client,
    reconcile: async () => {
      const lists = await Promise.all(SERVICE_ROLES.map(damagePath).map(read));
      if (!reconciler.isStopped) onChange(lists.flat());
    },
    onFailure: fail,
  });
  return reconciler;
}
