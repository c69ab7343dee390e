/** What a daemon has of the machine that it runs on. Whoever lends it to one can take it away, as a power cut does. */
import type { Clock } from "../base/clock.ts";
import type { StreamNetwork } from "../net/stream.ts";
import { tcpNetwork } from "../net/tcp.ts";
import { realClock } from "./real-clock.ts";

export interface Machine {
  readonly clock: Clock;
  readonly network: StreamNetwork;
}

export const THIS_MACHINE: Machine = { clock: realClock, network: tcpNetwork };
