/** Records that a cluster encrypts the devices that it formats. */
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { ignoreError, withRetries } from "../zookeeper/recipe/retry.ts";
import { DISK_ENCRYPTION_PATH, PATHS } from "./paths.ts";

export function encryptsDisks(client: ZooKeeperClient): Promise<boolean> {
  return withRetries(client, async () => {
    await client.sync(PATHS.root);
    return (await client.exists(DISK_ENCRYPTION_PATH)) !== undefined;
  });
}

export async function recordDiskEncryption(client: ZooKeeperClient): Promise<void> {
  await withRetries(client, () => ignoreError("NODEEXISTS", client.create(DISK_ENCRYPTION_PATH)));
}
