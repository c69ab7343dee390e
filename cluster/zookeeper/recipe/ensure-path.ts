/** Creates a znode and any missing ancestors, like `mkdir -p`. */

import type { ZooKeeperClient } from "../client/client.ts";
import type { Acl } from "../protocol/acl.ts";
import { isZooKeeperError } from "../protocol/errors.ts";
import { parentOf, ROOT_PATH } from "../protocol/path.ts";
import { ignoreError } from "./retry.ts";
import { znodeExists } from "./znode-exists.ts";

export async function ensurePath(
  client: ZooKeeperClient,
  path: string,
  acl?: readonly Acl[],
): Promise<void> {
  if (path === ROOT_PATH) return;
  if (await znodeExists(client, path)) return;
  const options = acl === undefined ? {} : { acl };
  try {
    await ignoreError("NODEEXISTS", client.create(path, undefined, options));
  } catch (error) {
    if (!isZooKeeperError(error, "NONODE")) throw error;
    await ensurePath(client, parentOf(path), acl);
    await ignoreError("NODEEXISTS", client.create(path, undefined, options));
  }
}
