/** Connections from the CLI and the admin API to daemons. Each uses a new random client name. */
import type { Keyring } from "../auth/keyring.ts";
import { toHex } from "../base/bytes.ts";
import { peerName } from "../base/ids.ts";
import { SILENT_LOG } from "../base/log.ts";
import { type ControllerMessage, controllerRegistry } from "../message/controller.ts";
import type { Messenger, MessengerOptions } from "../net/messenger.ts";
import type { TransportHandler } from "../net/transport.ts";
import { createDeferredMessenger } from "../runtime/deferred-messenger.ts";
import type { Machine } from "../runtime/machine.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { ControllerClient } from "./controller-client.ts";
import { PATHS } from "./paths.ts";

export function createClientMessenger<M>(
  keyring: Keyring,
  { registry, handler }: Pick<MessengerOptions<M>, "registry" | "handler">,
  machine: Machine,
): Messenger<M> {
  const { attach } = createDeferredMessenger({
    machine,
    name: peerName(`client.${toHex(machine.randomBytes(8))}`),
    keyring,
    registry,
    log: SILENT_LOG,
    fail: (error) => {
      throw error;
    },
  });
  return attach(handler);
}

export interface CoordinatorAccess {
  readonly client: ZooKeeperClient;
  readonly keyring: Keyring;
}

export interface ControllerAccess extends CoordinatorAccess {
  readonly machine: Machine;
}

export function openControllerClient(access: ControllerAccess) {
  const { client, keyring, machine } = access;
  const handler: TransportHandler<ControllerMessage> = {
    receive: () => {},
    handleRequest: async () => ({ message: { type: "notController" } }),
  };
  const options = { registry: controllerRegistry, handler };
  const transport = createClientMessenger(keyring, options, machine);
  const path = PATHS.controller;
  const controller = new ControllerClient({ client, transport, path, clock: machine.clock });
  return { controller, close: () => transport.close(0) };
}

export async function withControllerClient<T>(
  access: ControllerAccess,
  body: (controller: ControllerClient) => Promise<T>,
): Promise<T> {
  const { controller, close } = openControllerClient(access);
  try {
    return await body(controller);
  } finally {
    await close();
  }
}
