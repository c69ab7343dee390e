/** The clock, network and randomness of a process. Tests and the simulator inject their own. */
import { randomBytes } from "node:crypto";
import type { Clock } from "../base/clock.ts";
import type { StreamNetwork } from "../net/stream.ts";
import { tcpNetwork } from "../net/tcp.ts";
import { realClock } from "./real-clock.ts";

export interface Machine {
  readonly clock: Clock;
  readonly network: StreamNetwork;
  readonly randomBytes: (size: number) => Buffer;
}

export const DEFAULT_MACHINE: Machine = { clock: realClock, network: tcpNetwork, randomBytes };
