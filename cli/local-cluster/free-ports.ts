/** Ports for daemons that are about to start: those that are wanted, or others where somebody else has them. */
import { randomInt } from "node:crypto";
import { createServer } from "node:net";
import { ClusterError } from "../../cluster/base/error.ts";
import { HOST } from "./layout.ts";

/** Below those that systems give to outgoing connections: one of these would otherwise take the port of a daemon that restarts. */
const ANY_MIN = 20_000;
const ANY_MAX = 32_767;
const PORT_MAX = 65_535;
const ATTEMPTS_MAX = 1_000;

export interface Moved {
  readonly what: string;
  readonly from: number;
  readonly to: number;
}

export interface FreePorts {
  readonly ports: Readonly<Record<string, number>>;
  /** Those that were taken. */
  readonly moved: readonly Moved[];
}

export async function freePorts(
  wanted: Readonly<Record<string, number>>,
  isFree: (port: number) => Promise<boolean> = isPortFree,
): Promise<FreePorts> {
  const ports: Record<string, number> = {};
  const moved: Moved[] = [];
  // A port that another daemon is about to have is no way out for one that was taken.
  const reserved = new Set(Object.values(wanted));
  const given = new Set<number>();
  for (const [what, from] of Object.entries(wanted)) {
    let port = from === 0 ? anyPort() : from;
    for (let left = ATTEMPTS_MAX; ; left--) {
      const isOthers = port === from ? given.has(port) : reserved.has(port);
      if (!isOthers && (await isFree(port))) break;
      if (left === 0) throw new ClusterError("UNREACHABLE", `no port is free on ${HOST}`);
      port = port === PORT_MAX ? ANY_MIN : port + 1;
    }
    reserved.add(port);
    given.add(port);
    ports[what] = port;
    if (from !== 0 && port !== from) moved.push({ what, from, to: port });
  }
  return { ports, moved };
}

function anyPort(): number {
  return randomInt(ANY_MIN, ANY_MAX);
}

export function isPortFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once("error", () => resolve(false));
    server.listen(port, HOST, () => server.close(() => resolve(true)));
  });
}
