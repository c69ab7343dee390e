import type { ZooKeeperClient } from "../client/client.ts";
import { isZooKeeperError } from "../protocol/errors.ts";

/** Unlike `exists`, needs no READ permission: only a znode that exists has an ACL that can deny it. */
export async function znodeExists(client: ZooKeeperClient, path: string): Promise<boolean> {
  try {
    return (await client.exists(path)) !== undefined;
  } catch (error) {
    if (isZooKeeperError(error, "NOAUTH")) return true;
    throw error;
  }
}
