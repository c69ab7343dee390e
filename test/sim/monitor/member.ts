/** A whole monitor of a simulation: the production shell, client port and sealed store, in a simulated process. */
import { present } from "../../../cluster/base/assert.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import type { Clock } from "../../../cluster/base/clock.ts";
import { randomBytes, randomInt } from "../../../cluster/base/prng.ts";
import { openSealedStore } from "../../../cluster/kv/checksummed-store.ts";
import { withoutSeal } from "../../../cluster/kv/row-checksum.ts";
import type { Transport } from "../../../cluster/net/transport.ts";
import { decode } from "../../../cluster/wire/codec.ts";
import type { MonitorState } from "../../../monitor/core/monitor-state.ts";
import { ClientPort } from "../../../monitor/daemon/client-port.ts";
import { Monitor, nameOf, REJOIN } from "../../../monitor/daemon/monitor.ts";
import type { MonitorMessage } from "../../../monitor/message/registry.ts";
import type { NodeId } from "../../../monitor/paxos/state.ts";
import { META_KEY, metaRow } from "../../../monitor/tree/rows.ts";
import type { ServerState } from "../../../monitor/zookeeper/server-state.ts";
import type { DiskFormat } from "../paxos/acceptor-disk.ts";
import type { SimEnv } from "../process.ts";
import type { Journal } from "./journal.ts";

export const CLIENT_PORT = 2181;
/** Short, so that sessions end within a simulation; a third of it is longer than an election takes. */
export const MIN_SESSION_TIMEOUT_MS = 1_500;
export const MAX_SESSION_TIMEOUT_MS = 6_000;
const RANDOM_BOUND = 2 ** 52;

export const MONITOR_FORMAT: DiskFormat = {
  unwrap: withoutSeal,
  snapshotKey: META_KEY,
  snapshotSlot: (row) => decode(metaRow, row).appliedSlot,
};

export interface Member {
  readonly monitor: Monitor;
  readonly state: MonitorState;
  readonly server: ServerState;
  readonly clock: Clock;
}

export interface MemberOptions {
  readonly self: NodeId;
  readonly members: readonly NodeId[];
  readonly journal: Journal;
  readonly logSlotsKept?: number;
  readonly minSessionTimeoutMs?: number;
}

export async function bootMember(
  env: SimEnv<MonitorMessage>,
  { self, members, journal, logSlotsKept, ...rest }: MemberOptions,
): Promise<Member> {
  const store = await openSealedStore(env.store, { name: `${env.name}'s store`, remedy: REJOIN });
  let transport: Transport<MonitorMessage> | undefined;
  let port: ClientPort | undefined;
  const monitor = await Monitor.start({
    self,
    members,
    store,
    clock: env.clock,
    log: env.log,
    randomNumber: () => 1 + randomInt(env.prng, RANDOM_BOUND),
    attach: (handler) => {
      transport = env.attach(handler);
      return transport;
    },
    performClient: (effect) => port?.perform(effect),
    server: {
      minSessionTimeoutMs: rest.minSessionTimeoutMs ?? MIN_SESSION_TIMEOUT_MS,
      maxSessionTimeoutMs: MAX_SESSION_TIMEOUT_MS,
      wordsWhitelist: new Set(),
    },
    settings: {
      superDigest: "",
      skipAcl: false,
      extendedTypes: true,
      ipv6Acls: true,
      config: utf8("simulated"),
    },
    fail: env.exit,
    ...(logSlotsKept !== undefined && { logSlotsKept }),
  });
  journal.follow(env.name, monitor.state);
  const others = members.filter((member) => member !== self);
  for (const other of others) {
    present(transport, "the transport").route(nameOf(other), nameOf(other));
  }
  port = new ClientPort({
    network: env.streams,
    clock: env.clock,
    log: env.log,
    juteMaxBuffer: 0xfffff,
    connectionsPerAddressMax: 0,
    connectionsMax: 0,
    submit: (event) => monitor.submit(event),
    room: () => monitor.room(),
    facts: () => {
      throw new Error("no client of a simulation asks in words");
    },
    randomBytes: (size) => randomBytes(env.prng, size),
  });
  await port.listen(addressOf(self));
  const { state } = monitor;
  return { monitor, state, server: state.server, clock: env.clock };
}

export function addressOf(node: NodeId): string {
  return `${nameOf(node)}:${CLIENT_PORT}`;
}
