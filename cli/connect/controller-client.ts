/** A connection to the controller for as long as somebody has something to ask. */
import { ControllerClient } from "../../cluster/coordination/controller-client.ts";
import { PATHS } from "../../cluster/coordination/paths.ts";
import { type ControllerMessage, controllerRegistry } from "../../cluster/message/controller.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { cliMessenger } from "./cli-messenger.ts";

export interface ControllerPlace {
  readonly client: ZooKeeperClient;
  readonly key: Uint8Array;
}

export async function withControllerClient<T>(
  { client, key }: ControllerPlace,
  body: (controller: ControllerClient) => Promise<T>,
): Promise<T> {
  const messenger = cliMessenger<ControllerMessage>(key, {
    registry: controllerRegistry,
    handler: { receive: () => {}, answer: async () => ({ message: { type: "notController" } }) },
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
