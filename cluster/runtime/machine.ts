/** The clock and network of a daemon. Tests inject their own to simulate a power failure. */
import type { Clock } from "../base/clock.ts";
import type { StreamNetwork } from "../net/stream.ts";
import { tcpNetwork } from "../net/tcp.ts";
import { realClock } from "./real-clock.ts";

export interface Machine {
  readonly clock: Clock;
  readonly network: StreamNetwork;
}

export const DEFAULT_MACHINE: Machine = { clock: realClock, network: tcpNetwork };
