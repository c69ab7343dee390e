/** Makes a path and all above it, as far as they are not there. */

import type { ZooKeeperClient } from "../client/client.ts";
import type { Acl } from "../protocol/acl.ts";
import { parentOf, ROOT_PATH } from "../protocol/path.ts";
import { isZooKeeperError } from "../protocol/zookeeper-error.ts";
import { unless } from "./retry.ts";

export async function ensurePath(
  client: ZooKeeperClient,
  path: string,
  acl?: readonly Acl[],
): Promise<void> {
  if (path === ROOT_PATH) return;
  if ((await client.exists(path)) !== undefined) return;
  const options = acl === undefined ? {} : { acl };
  try {
    await unless("NODEEXISTS", client.create(path, undefined, options));
  } catch (error) {
    if (!isZooKeeperError(error, "NONODE")) throw error;
    await ensurePath(client, parentOf(path), acl);
    await unless("NODEEXISTS", client.create(path, undefined, options));
  }
}
