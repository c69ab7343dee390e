/**
 * Runs a production monitor, with its client port and checksummed store, in a simulated process.
 */
import { assertDefined } from "../../../cluster/base/assert.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import type { Clock } from "../../../cluster/base/clock.ts";
import { randomBytes, randomInt } from "../../../cluster/base/prng.ts";
import { openChecksummedStore } from "../../../cluster/kv/checksummed-store.ts";
import { stripChecksum } from "../../../cluster/kv/row-checksum.ts";
import type { Transport } from "../../../cluster/net/transport.ts";
import { decode } from "../../../cluster/wire/codec.ts";
import type { MonitorState } from "../../../monitor/core/monitor-state.ts";
import { ClientPort } from "../../../monitor/daemon/client-port.ts";
import { Monitor, monitorName } from "../../../monitor/daemon/monitor.ts";
import type { MonitorMessage } from "../../../monitor/message/registry.ts";
import type { NodeId } from "../../../monitor/paxos/state.ts";
import { REJOIN_HINT } from "../../../monitor/replica/storage.ts";
import { META_KEY, metaRecord } from "../../../monitor/tree/snapshot.ts";
import type { SimEnv } from "../engine/process.ts";
import type { DiskFormat } from "../paxos/acceptor-disk.ts";
import type { AppliedLog } from "./applied-log.ts";

const CLIENT_PORT = 2181;
/**
 * Minimum session timeout. It is short enough for sessions to expire within a run, while a third of
 * it (the quorum lease) still exceeds the election time.
 */
export const MIN_SESSION_TIMEOUT_MS = 1_500;
export const MAX_SESSION_TIMEOUT_MS = 6_000;
const RANDOM_BOUND = 2 ** 52;

export const MONITOR_FORMAT: DiskFormat = {
  unwrap: stripChecksum,
  snapshotKey: META_KEY,
  snapshotSlot: (value) => decode(metaRecord, value).appliedSlot,
};

export interface Member {
  readonly monitor: Monitor;
  readonly state: MonitorState;
  readonly clock: Clock;
}

export interface MemberOptions {
  readonly self: NodeId;
  readonly members: readonly NodeId[];
  readonly appliedLog: AppliedLog;
  readonly logSlotsKept?: number;
  readonly minSessionTimeoutMs?: number;
}

export async function bootMember(
  env: SimEnv<MonitorMessage>,
  { self, members, appliedLog, logSlotsKept, ...rest }: MemberOptions,
): Promise<Member> {
  const store = await openChecksummedStore(env.store, {
    name: `${env.name}'s store`,
    remedy: REJOIN_HINT,
  });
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
      commandWhitelist: new Set(),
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
  appliedLog.instrument(env.name, monitor.state);
  const others = members.filter((member) => member !== self);
  for (const other of others) {
    assertDefined(transport, "the transport").route(monitorName(other), monitorName(other));
  }
  port = new ClientPort({
    network: env.streams,
    clock: env.clock,
    log: env.log,
    juteMaxBuffer: 0xfffff,
    maxConnectionsPerAddress: 0,
    maxConnections: 0,
    submit: (event) => monitor.submit(event),
    waitForCapacity: () => monitor.waitForCapacity(),
    serverInfo: () => {
      throw new Error("simulated clients do not send four-letter commands");
    },
    randomBytes: (size) => randomBytes(env.prng, size),
  });
  await port.listen(clientAddressOf(self));
  return { monitor, state: monitor.state, clock: env.clock };
}

export function clientAddressOf(node: NodeId): string {
  return `${monitorName(node)}:${CLIENT_PORT}`;
}
