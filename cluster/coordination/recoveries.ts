/** The list of disaster recoveries, which lets an OSD reject replaced monitors (invariant L10). */
import { epochCodec } from "../map/osd-info.ts";
import { decode, encode, list, record, type TypeOf, u53 } from "../wire/codec.ts";
import { versioned } from "../wire/versioned.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { ignoreError, withRetries } from "../zookeeper/recipe/retry.ts";
import { RECOVERIES_PATH } from "./paths.ts";

/** The `controller` of the map epochs that a recovery publishes. */
export const RECOVERY_AUTHOR = "kelp cluster recover";

/** More than the zxid range allows, since each recovery uses up part of it. */
const MAX_RECOVERIES = 256;

const recovery = record({
  /** The first zxid of the recovered tree. Identifies and orders recoveries. */
  zxid: u53,
  /** The newest map epoch that the recovery found. Later epochs of the old monitors are discarded. */
  mapEpoch: epochCodec,
});
export type Recovery = TypeOf<typeof recovery>;
const recoveries = versioned(1, list(recovery, { max: MAX_RECOVERIES }));

/** Returns the recoveries, oldest first. */
export async function readRecoveries(client: ZooKeeperClient): Promise<readonly Recovery[]> {
  const node = await withRetries(client, () =>
    ignoreError("NONODE", client.getData(RECOVERIES_PATH)),
  );
  return node === undefined ? [] : decode(recoveries, node.data);
}

/** The caller must be the tree's only client. */
export async function appendRecovery(client: ZooKeeperClient, added: Recovery): Promise<void> {
  const data = encode(recoveries, [...(await readRecoveries(client)), added]);
  await ignoreError("NODEEXISTS", client.create(RECOVERIES_PATH));
  await client.setData(RECOVERIES_PATH, data);
}
