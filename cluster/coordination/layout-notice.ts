/** The last check of whether another layout suits the hardware better. The active controller writes it. */
import { encode, list, optional, record, str, type TypeOf, tryDecode, u53 } from "../wire/codec.ts";
import { versioned } from "../wire/versioned.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { readNode, updateNode } from "../zookeeper/recipe/update-node.ts";
import { LAYOUT_NOTICE_PATH } from "./paths.ts";

const MAX_INVENTORIES = 16;

export const layoutNotice = versioned(
  1,
  record({
    /** A digest of the inventory that was checked last. */
    checked: str,
    /** Set if that check led to an announcement. `survey` is a digest that also covers the layouts. */
    advice: optional(record({ text: str, wallMs: u53, survey: str })),
    /** Digests of the inventories that have had their announcement, oldest first. */
    announced: list(str, { max: MAX_INVENTORIES }),
  }),
);
type LayoutNotice = TypeOf<typeof layoutNotice>;

/** A damaged record counts as missing, which at worst repeats an announcement. */
export async function readLayoutNotice(client: ZooKeeperClient): Promise<LayoutNotice> {
  const node = await readNode(client, LAYOUT_NOTICE_PATH);
  return (node && tryDecode(layoutNotice, node.data)) ?? { checked: "", announced: [] };
}

export function writeLayoutNotice(client: ZooKeeperClient, notice: LayoutNotice): Promise<void> {
  const announced = notice.announced.slice(-MAX_INVENTORIES);
  return updateNode(client, LAYOUT_NOTICE_PATH, () =>
    encode(layoutNotice, { ...notice, announced }),
  );
}
