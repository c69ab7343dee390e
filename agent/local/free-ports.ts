/**
 * Chooses listening ports for local daemons, falling back to other ports if the preferred ones are
 * in use.
 */
import { randomInt } from "node:crypto";
import { createServer } from "node:net";
import { ClusterError } from "../../cluster/base/error.ts";
import { HOST } from "../layout/layout.ts";

/**
 * Range of fallback ports. It is below the ephemeral range, so that an outgoing connection cannot
 * take a restarting daemon's port.
 */
const MIN_RANDOM_PORT = 20_000;
const MAX_RANDOM_PORT = 32_767;
const MAX_PORT = 65_535;
const MAX_ATTEMPTS = 1_000;

export interface PortChange {
  readonly listener: string;
  readonly from: number;
  readonly to: number;
}

export interface PortAssignment {
  readonly ports: Readonly<Record<string, number>>;
  /** Preferred ports that were unavailable, with their replacements. */
  readonly reassignments: readonly PortChange[];
}

export async function assignPorts(
  preferred: Readonly<Record<string, number>>,
  isFree: (port: number) => Promise<boolean> = isPortFree,
): Promise<PortAssignment> {
  const ports: Record<string, number> = {};
  const reassignments: PortChange[] = [];
  // Never fall back to a port that another daemon prefers.
  const reserved = new Set(Object.values(preferred));
  const assigned = new Set<number>();
  for (const [listener, from] of Object.entries(preferred)) {
    let port = from === 0 ? randomPort() : from;
    for (let attemptsLeft = MAX_ATTEMPTS; ; attemptsLeft--) {
      const isReserved = port === from ? assigned.has(port) : reserved.has(port);
      if (!isReserved && (await isFree(port))) break;
      if (attemptsLeft === 0) throw new ClusterError("UNREACHABLE", `no free port on ${HOST}`);
      port = port === MAX_PORT ? MIN_RANDOM_PORT : port + 1;
    }
    reserved.add(port);
    assigned.add(port);
    ports[listener] = port;
    if (from !== 0 && port !== from) reassignments.push({ listener, from, to: port });
  }
  return { ports, reassignments };
}

function randomPort(): number {
  return randomInt(MIN_RANDOM_PORT, MAX_RANDOM_PORT);
}

export function isPortFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once("error", () => resolve(false));
    server.listen(port, HOST, () => server.close(() => resolve(true)));
  });
}
