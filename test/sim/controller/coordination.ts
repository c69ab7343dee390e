/** What every whole cluster of a simulation stands on: monitors, and a controller that writes the map into their tree. */

import { balanceUpmaps } from "../../../cluster/balancer/upmap.ts";
import type { PeerName } from "../../../cluster/base/ids.ts";
import type { Log } from "../../../cluster/base/log.ts";
import { initCluster } from "../../../cluster/coordination/cluster-node.ts";
import { placementMapOf } from "../../../cluster/map/osd-map-placement.ts";
import type { ControllerMessage } from "../../../cluster/message/controller.ts";
import type { Messenger } from "../../../cluster/net/messenger.ts";
import type { Transport } from "../../../cluster/net/transport.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import type { ControllerSettings } from "../../../monitor/controller/core/controller-settings.ts";
import { Controller } from "../../../monitor/controller/daemon/controller.ts";
import { nameOf } from "../../../monitor/daemon/monitor.ts";
import { type MonitorMessage, monitorRegistry } from "../../../monitor/message/registry.ts";
import type { NodeId } from "../../../monitor/paxos/state.ts";
import type { Journal } from "../monitor/journal.ts";
import { bootMember } from "../monitor/member.ts";
import type { SimEnv, Victim } from "../process.ts";
import type { Simulation } from "../simulation.ts";
import type { SimStreamNetwork } from "../stream-network.ts";
import { ACL, addressOf, messengerOf, randomNonce, retried } from "./daemon.ts";

const CHECKPOINT_EPOCHS = 20;

export function startMonitors(
  simulation: Simulation,
  options: {
    readonly streams: SimStreamNetwork;
    readonly members: readonly NodeId[];
    readonly journal: Journal;
  },
): Victim[] {
  const { streams, members, journal } = options;
  const network = simulation.network(monitorRegistry);
  return members.map((self) => {
    const boot = async (env: SimEnv<MonitorMessage>): Promise<void> => {
      try {
        const seen = { ...env, streams: env.streams };
        await bootMember(seen, { self, members, journal });
      } catch (error) {
        env.exit(error);
      }
    };
    return simulation.process({ name: nameOf(self), network, streams, boot });
  });
}

export interface ControllerOptions {
  readonly client: ZooKeeperClient;
  readonly settings: ControllerSettings;
  readonly log?: Log;
  /** It will stand for election under this id. */
  readonly stands?: (name: PeerName, id: string) => void;
  readonly attached?: (
    messenger: Messenger<ControllerMessage>,
    controller: () => Controller,
  ) => Transport<ControllerMessage>;
  readonly started?: (controller: Controller) => void;
}

export async function runController(
  env: SimEnv<never>,
  { client, settings, log = env.log, stands, attached, started }: ControllerOptions,
): Promise<void> {
  const { cluster } = await retried(env, () =>
    initCluster(client, { id: "simulated", wallMs: 1, acl: ACL }),
  );
  const id = randomNonce(env).toString(36);
  stands?.(env.name, id);
  const messengers: Messenger<ControllerMessage>[] = [];
  const controller: Controller = new Controller({
    name: env.name,
    id,
    clusterId: cluster.id,
    client,
    acl: ACL,
    clock: env.clock,
    log,
    network: env.streams,
    address: addressOf(env.name),
    attach: (handler) => {
      const messenger = messengerOf(env, handler);
      messengers.push(messenger);
      return attached?.(messenger, () => controller) ?? messenger;
    },
    settings,
    balance: async (map, options) => balanceUpmaps(placementMapOf(map), options).changes,
    fail: env.exit,
    checkpointEpochs: CHECKPOINT_EPOCHS,
  });
  started?.(controller);
  for (const messenger of messengers) await messenger.listen(addressOf(env.name));
}
