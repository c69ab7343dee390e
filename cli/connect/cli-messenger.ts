/** How a command speaks to daemons: as a client that nobody has met before. */
import { randomBytes } from "node:crypto";
import { toHex } from "../../cluster/base/bytes.ts";
import { peerName } from "../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../cluster/base/log.ts";
import { earlyMessenger } from "../../cluster/net/early-messenger.ts";
import type { Messenger, MessengerOptions } from "../../cluster/net/messenger.ts";

export function cliMessenger<M>(
  clusterKey: Uint8Array,
  { registry, handler }: Pick<MessengerOptions<M>, "registry" | "handler">,
): Messenger<M> {
  const { attach } = earlyMessenger({
    name: peerName(`client.${toHex(randomBytes(8))}`),
    clusterKey,
    registry,
    log: SILENT_LOG,
    fail: (error) => {
      throw error;
    },
  });
  return attach(handler);
}
