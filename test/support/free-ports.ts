import { isPortFree } from "../../cli/local-cluster/free-ports.ts";

/**
 * Below those that systems give to outgoing connections: one of these could take the port of a server that is down for a moment, or that
 * it needs only when it becomes the leader. And beside those that `kelp up` takes.
 */
const PORT_MIN = 10_000;
/**
 * Workers of one run each have ports of their own: a server that a test starts again finds its port as it left it. Those of another run
 * are most likely elsewhere.
 */
const PORTS_EACH = 250;
const SHARE_COUNT = 40;

const { VITEST_POOL_ID: worker = 0 } = process.env;
const share = (7 * process.ppid + Number(worker)) % SHARE_COUNT;
let next = 0;

/** Ports that nobody has at this moment. */
export async function freePorts(count: number): Promise<number[]> {
  const ports: number[] = [];
  while (ports.length < count) {
    const port = PORT_MIN + share * PORTS_EACH + next;
    next = (next + 1) % PORTS_EACH;
    if (await isPortFree(port)) ports.push(port);
  }
  return ports;
}
