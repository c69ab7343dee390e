/**
 * The environment in which a daemon or a command runs. Production passes the one in real-machine.ts,
 * and tests and the simulator pass their own. A daemon's storage is a separate argument, because it
 * outlives the process.
 */
import type { Clock } from "../base/clock.ts";
import type { PeerName } from "../base/ids.ts";
import type { RandomSource } from "../base/random-source.ts";
import type { StreamNetwork } from "../net/stream.ts";
import type { MessageInterceptor } from "../net/transport.ts";
import type { Registry } from "../wire/registry.ts";

export interface Machine extends RandomSource {
  readonly clock: Clock;
  readonly network: StreamNetwork;
  /** Undefined if there is no operating system to ask, as in the simulator. */
  readonly system?: System | undefined;
  /** Called for each messenger that is created on this machine, with its protocol and its name. */
  readonly intercept?: Intercept | undefined;
}

type Intercept = <Message>(
  registry: Registry<Message>,
  name: PeerName,
) => MessageInterceptor<Message> | undefined;

/** What a daemon reads from the operating system. */
export interface System {
  /** The environment variables of this process. */
  readonly variables: Readonly<Record<string, string | undefined>>;
  readHostName(): string;
  /** The ALPN list with which a TLS connection within this host moves to a Unix socket. */
  readonly localSocketProtocols: string[] | undefined;
  /** Resolves with undefined if the limit is unknown. */
  readMaxOpenFiles(): Promise<number | undefined>;
  /** Returns a function that measures the load since its previous call. */
  createLoadGauge(): () => Promise<SystemLoad>;
}

export interface SystemLoad {
  /** The share of the time in which the event loop was busy. */
  readonly utilization: number;
  /** Undefined if the system does not report it. */
  readonly machine: MachineLoad | undefined;
}

export interface MachineLoad {
  /** Shares of the whole machine, from 0 to 1. */
  readonly cpu: number;
  readonly memory: number;
  /** The traffic and the speed of the busiest network link, in bytes per second. */
  readonly receivedBytes: number;
  readonly sentBytes: number;
  readonly linkBytes: number | undefined;
}

export type { RandomSource };

export function randomHex({ randomBytes }: RandomSource, size: number): string {
  return randomBytes(size).toString("hex");
}

/** Returns an integer from 1 to 2^48 - 1, which tells one run of a daemon from the next. */
export function randomNonce({ randomBytes }: RandomSource): number {
  return Math.max(1, randomBytes(6).readUIntBE(0, 6));
}

/** Returns an integer from 1 to 2^52. */
export function randomNumber({ randomBytes }: RandomSource): number {
  return 1 + Number(randomBytes(8).readBigUInt64BE() & ((1n << 52n) - 1n));
}

/** Returns a version 4 UUID, like `crypto.randomUUID`. */
export function randomUuid({ randomBytes }: RandomSource): string {
  const bytes = randomBytes(16);
  bytes.writeUInt8((bytes.readUInt8(6) & 0x0f) | 0x40, 6);
  bytes.writeUInt8((bytes.readUInt8(8) & 0x3f) | 0x80, 8);
  return bytes.toString("hex").replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
}
