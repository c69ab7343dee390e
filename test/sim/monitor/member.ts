/**
 * Runs a production monitor, with its client port and checksummed store, in a simulated process. It
 * does not use `startMonitor`, because its peers must talk over the lossy message network.
 */
import { assertDefined } from "../../../cluster/base/assert.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import type { Clock } from "../../../cluster/base/clock.ts";
import { randomBytes, randomInt } from "../../../cluster/base/prng.ts";
import { openChecksummedStore } from "../../../cluster/kv/checksummed-store.ts";
import { stripChecksum } from "../../../cluster/kv/record-checksum.ts";
import type { Transport } from "../../../cluster/net/transport.ts";
import { decode } from "../../../cluster/wire/codec.ts";
import { digestId } from "../../../cluster/zookeeper/protocol/acl.ts";
import {
  formatEnsembleConfig,
  parseEnsembleConfig,
} from "../../../monitor/config/ensemble-config.ts";
import type { MonitorState } from "../../../monitor/core/monitor-state.ts";
import { ClientPort } from "../../../monitor/daemon/client-port.ts";
import { Monitor, monitorName } from "../../../monitor/daemon/monitor.ts";
import type { Membership } from "../../../monitor/message/paxos.ts";
import type { MonitorMessage } from "../../../monitor/message/registry.ts";
import type { NodeId } from "../../../monitor/paxos/state.ts";
import { REJOIN_HINT } from "../../../monitor/replica/storage.ts";
import { META_KEY, metaRecord } from "../../../monitor/tree/snapshot.ts";
import type { SimEnv } from "../engine/process.ts";
import type { DiskFormat } from "../paxos/acceptor-disk.ts";
import type { AppliedLog } from "./applied-log.ts";

const CLIENT_PORT = 2181;
const PEER_PORT = 2888;
/** Credentials that permit `reconfig`. */
export const SUPER_USER = "super:secret";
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
  /** The participants in this monitor's zoo.cfg. */
  readonly members: readonly NodeId[];
  readonly observers?: readonly NodeId[];
  readonly isReconfigEnabled?: boolean;
  readonly appliedLog: AppliedLog;
  readonly logSlotsKept?: number;
  readonly minSessionTimeoutMs?: number;
  readonly maxSessionTimeoutMs?: number;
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
  const { observers = [], isReconfigEnabled = false } = rest;
  const servers = parseEnsembleConfig(
    [
      ...members.map((id) => serverLineOf(id)),
      ...observers.map((id) => serverLineOf(id, "observer")),
    ].join("\n"),
  );
  let routed: NodeId[] = [];
  const route = (membership: Membership): void => {
    const attached = assertDefined(transport, "the transport");
    const listed =
      membership.version === 0
        ? [...members, ...observers]
        : [...membership.voters, ...membership.observers];
    const others = listed.filter((node) => node !== self);
    for (const node of routed)
      if (!others.includes(node)) attached.route(monitorName(node), undefined);
    for (const node of others) attached.route(monitorName(node), monitorName(node));
    routed = others;
  };
  const monitor = await Monitor.start({
    self,
    address: `${monitorName(self)}:${PEER_PORT}`,
    members,
    observers,
    reconfig: { isEnabled: isReconfigEnabled, servers },
    onMembership: route,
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
      maxSessionTimeoutMs: rest.maxSessionTimeoutMs ?? MAX_SESSION_TIMEOUT_MS,
      commandWhitelist: new Set(),
    },
    settings: {
      superDigest: isReconfigEnabled ? digestId(SUPER_USER) : "",
      skipAcl: false,
      extendedTypes: true,
      ipv6Acls: true,
      config: utf8(isReconfigEnabled ? formatEnsembleConfig(servers, 0) : "simulated"),
    },
    fail: env.exit,
    ...(logSlotsKept !== undefined && { logSlotsKept }),
  });
  appliedLog.instrument(env.name, monitor.state);
  route(monitor.state.replica.consensus.membership);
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

export function serverLineOf(node: NodeId, role = "participant"): string {
  return `server.${node}=${monitorName(node)}:${PEER_PORT}:3888:${role};${clientAddressOf(node)}`;
}
