/**
 * A standalone server without Paxos or persistence: the server core in a real loop behind a real
 * port. Forwarded entries are applied in the same step.
 */

import { randomBytes } from "node:crypto";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import { tcpNetwork } from "../../../cluster/net/tcp.ts";
import type { Tick } from "../../../cluster/runtime/core.ts";
import { Loop } from "../../../cluster/runtime/loop.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { parseZooCfg } from "../../../monitor/config/zoo-cfg.ts";
import { ClientPort, type ClientPortOptions } from "../../../monitor/daemon/client-port.ts";
import type { Entry } from "../../../monitor/tree/batch.ts";
import { applyBatch, applyEntry, createTree } from "../../../monitor/tree/tree.ts";
import { onEntryApplied } from "../../../monitor/zookeeper/applied.ts";
import { type ServerEvent, stepServer } from "../../../monitor/zookeeper/server-core.ts";
import type { ClientEffect, ServerEffect } from "../../../monitor/zookeeper/server-state.ts";
import {
  createServer,
  type ServerLimits,
  type ServerState,
} from "../../../monitor/zookeeper/server-state.ts";
import { serverInfo } from "../zookeeper/command-helpers.ts";

const CFG = parseZooCfg({ path: "zoo.cfg", text: "dataDir=/data\ntickTime=2000\nclientPort=2181" });

export interface SingleMonitorOptions {
  readonly limits?: Partial<ServerLimits>;
  readonly port?: Partial<ClientPortOptions>;
  readonly queueCapacity?: number;
}

export interface SingleMonitor {
  readonly address: string;
  readonly port: ClientPort;
  readonly server: ServerState;
  readonly logs: string[];
  close(): Promise<void>;
}

export async function startSingleMonitor(
  options: SingleMonitorOptions = {},
): Promise<SingleMonitor> {
  const clock = realClock;
  const tree = createTree();
  const server = createServer(
    {
      serverId: 1,
      tree,
      minSessionTimeoutMs: 4_000,
      maxSessionTimeoutMs: 40_000,
      commandWhitelist: new Set(["*"]),
      limits: options.limits ?? {},
    },
    clock.nowMs(),
  );
  server.isServing = true;
  const logs: string[] = [];
  let index = 0;
  const apply = (entries: readonly Entry[], nowMs: number): readonly ServerEffect[] => {
    const batch = { epoch: 1, index: index++, wallMs: Math.floor(clock.wallMs()), entries: [] };
    applyBatch(tree, batch);
    for (const entry of entries)
      onEntryApplied(server, entry, applyEntry(tree, entry, batch), nowMs);
    return stepServer(server, { type: "applied" }, nowMs);
  };
  const step = (_: ServerState, event: ServerEvent | Tick, nowMs: number): ClientEffect[] => {
    const clientEffects: ClientEffect[] = [];
    const queue = [...stepServer(server, event, nowMs)];
    for (let effect = queue.shift(); effect !== undefined; effect = queue.shift()) {
      if (effect.type === "forward") queue.push(...apply(effect.entries, nowMs));
      else if (effect.type === "sync") {
        queue.push(...stepServer(server, { type: "syncDone", syncId: effect.syncId }, nowMs));
      } else if (effect.type === "log") logs.push(effect.message);
      else clientEffects.push(effect);
    }
    return clientEffects;
  };
  const loop = new Loop<ServerState, ServerEvent, ClientEffect>({
    state: server,
    step,
    perform: (effect) => port.perform(effect),
    store: new MemoryStore(),
    clock,
    fail: (error) => {
      throw error;
    },
    queueCapacity: options.queueCapacity ?? 10_000,
  });
  const port = new ClientPort({
    network: tcpNetwork,
    clock,
    log: { ...SILENT_LOG, warn: (message) => logs.push(message) },
    juteMaxBuffer: 0xfffff,
    maxConnectionsPerAddress: 0,
    maxConnections: 0,
    submit: (event) => loop.submit(event),
    waitForCapacity: () => loop.waitForCapacity(),
    serverInfo: () =>
      serverInfo({
        cfg: CFG,
        wallMs: Math.floor(clock.wallMs()),
        rejectedCount: port.rejectedCount,
      }),
    randomBytes,
    ...options.port,
  });
  loop.start();
  const address = await port.listen("127.0.0.1:0");
  return {
    address,
    port,
    server,
    logs,
    async close() {
      await port.close();
      loop.stop();
    },
  };
}
