/** Connections from the CLI to daemons. Each messenger uses a fresh random client name. */
import { randomBytes } from "node:crypto";
import { toHex } from "../../cluster/base/bytes.ts";
import { peerName } from "../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../cluster/base/log.ts";
import { ControllerClient } from "../../cluster/coordination/controller-client.ts";
import { PATHS } from "../../cluster/coordination/paths.ts";
import { type ControllerMessage, controllerRegistry } from "../../cluster/message/controller.ts";
import type { Messenger, MessengerOptions } from "../../cluster/net/messenger.ts";
import { createDeferredMessenger } from "../../cluster/runtime/deferred-messenger.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";

export function createCliMessenger<M>(
  clusterKey: Uint8Array,
  { registry, handler }: Pick<MessengerOptions<M>, "registry" | "handler">,
): Messenger<M> {
  const { attach } = createDeferredMessenger({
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

export interface ControllerAccess {
  readonly client: ZooKeeperClient;
  readonly key: Uint8Array;
}

export async function withControllerClient<T>(
  { client, key }: ControllerAccess,
  body: (controller: ControllerClient) => Promise<T>,
): Promise<T> {
  const messenger = createCliMessenger<ControllerMessage>(key, {
    registry: controllerRegistry,
    handler: {
      receive: () => {},
      handleRequest: async () => ({ message: { type: "notController" } }),
    },
  });
  const path = PATHS.controller;
  try {
    return await body(
      new ControllerClient({ client, transport: messenger, path, clock: realClock }),
    );
  } finally {
    await messenger.close(0);
  }
}
