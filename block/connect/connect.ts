/** Connects the volume library to a cluster. */
import { randomBytes } from "node:crypto";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { toHex } from "../../cluster/base/bytes.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import {
  type Epoch,
  fenceableName,
  type PeerName,
  type PoolId,
  peerName,
} from "../../cluster/base/ids.ts";
import type { Log } from "../../cluster/base/log.ts";
import { ClusterClient } from "../../cluster/client/cluster-client.ts";
import { ControllerClient } from "../../cluster/coordination/controller-client.ts";
import { PATHS } from "../../cluster/coordination/paths.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { BLOCK_APPLICATION, BLOCK_POOL_NAME } from "../../cluster/map/pool-info.ts";
import { type ControllerMessage, controllerRegistry } from "../../cluster/message/controller.ts";
import { clientRegistry } from "../../cluster/message/osd-op.ts";
import type { MessengerOptions } from "../../cluster/net/messenger.ts";
import type { Transport } from "../../cluster/net/transport.ts";
import { createDeferredMessenger } from "../../cluster/runtime/deferred-messenger.ts";
import { DEFAULT_MACHINE, type Machine } from "../../cluster/runtime/machine.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { Volumes } from "../volume/volumes.ts";
import { ZnodeWakeups } from "./wakeups.ts";

const COMMAND_TIMEOUT_MS = 60_000;

/** The injected I/O of a connection. `processIo` has the real one. */
export interface BlockIo {
  readonly clock: Clock;
  /** Returns a string of lowercase letters and digits that is unique in the cluster. */
  readonly newId: () => string;
  readonly createTransport: <M>(
    name: PeerName,
    options: Pick<MessengerOptions<M>, "registry" | "handler">,
  ) => Transport<M>;
}

export interface BlockConnectionOptions {
  readonly zookeeper: ZooKeeperClient;
  readonly io: BlockIo;
  readonly log: Log;
  /** Describes this process to operators, as in "nbd on host1". */
  readonly label: string;
  /** Called if watching the cluster map fails. */
  readonly fail: (error: unknown) => void;
}

export function processIo({
  machine = DEFAULT_MACHINE,
  ...endpoint
}: {
  keyring: Keyring;
  log: Log;
  fail: (error: unknown) => void;
  machine?: Machine;
}): BlockIo {
  return {
    clock: machine.clock,
    newId: () => toHex(randomBytes(8)),
    createTransport: (name, { registry, handler }) =>
      createDeferredMessenger({ ...endpoint, machine, name, registry }).attach(handler),
  };
}

export function findBlockPool(map: OsdMap | undefined, name = BLOCK_POOL_NAME): PoolId | undefined {
  for (const [id, pool] of map?.poolSettings ?? [])
    if (pool.name === name && pool.application === BLOCK_APPLICATION) return id;
  return undefined;
}

/** Wait for `client.ready()` before using `volumes`. */
export class BlockConnection {
  readonly client: ClusterClient;
  readonly volumes: Volumes;
  readonly #options: BlockConnectionOptions;
  readonly #wakeups: ZnodeWakeups;

  constructor(options: BlockConnectionOptions) {
    const { zookeeper, io, log, label } = options;
    this.#options = options;
    this.#wakeups = new ZnodeWakeups(zookeeper, log);
    this.client = this.#openClient(peerName(`client.${io.newId()}`), {});
    this.volumes = new Volumes({
      clock: io.clock,
      log,
      label,
      client: this.client,
      wakeups: this.#wakeups,
      newId: io.newId,
      findPool: () => findBlockPool(this.client.map),
      openLockClient: () => {
        const name = fenceableName(io.newId());
        return { name, client: this.#openClient(name, { fenceableName: name }) };
      },
      blocklist: (name) => this.#blocklist(name),
    });
  }

  /** Close all attachments first. Does not close the ZooKeeper session. */
  async close(): Promise<void> {
    this.#wakeups.stop();
    await this.client.close();
  }

  #openClient(name: PeerName, fencing: { readonly fenceableName?: PeerName }): ClusterClient {
    const { zookeeper, io, log, fail } = this.#options;
    return new ClusterClient({
      ...fencing,
      client: zookeeper,
      clock: io.clock,
      log,
      attach: (handler) => io.createTransport(name, { registry: clientRegistry, handler }),
      onFailure: fail,
    });
  }

  async #blocklist(address: PeerName): Promise<Epoch> {
    const { zookeeper: client, io } = this.#options;
    const transport = io.createTransport<ControllerMessage>(peerName(`client.${io.newId()}`), {
      registry: controllerRegistry,
      handler: {
        receive: () => {},
        handleRequest: async () => ({ message: { type: "notController" } }),
      },
    });
    try {
      const controller = new ControllerClient({
        client,
        transport,
        path: PATHS.controller,
        clock: io.clock,
      });
      const command = { type: "blocklistAdd", address } as const;
      const request = {
        type: "command",
        requestId: io.newId(),
        author: "volume lock",
        command,
      } as const;
      const response = await controller.request(request, { timeoutMs: COMMAND_TIMEOUT_MS });
      if (response.type === "commandDone") return response.epoch;
      const reason =
        response.type === "rejected" ? response.message : `unexpected ${response.type} response`;
      throw new ClusterError("REMOTE_FAILED", `cannot blocklist ${address}: ${reason}`);
    } finally {
      await transport.close(0);
    }
  }
}
