import { listListeners } from "../../agent/layout/daemons.ts";
import type { Layout } from "../../agent/layout/layout.ts";
import { isPortFree } from "../../agent/layout/preflight.ts";
import { newLayout } from "../../agent/local/local-layout.ts";

/**
 * Test ports are below the ephemeral range, so an outgoing connection cannot take the port of a
 * server that is restarting or that binds only when it becomes leader.
 */
const FIRST_PORT = 10_000;
/**
 * Each vitest worker has its own port range, so no other worker takes a restarting server's port.
 */
const PORTS_PER_WORKER = 250;
const RANGE_COUNT = 40;

const { VITEST_POOL_ID: worker = 0 } = process.env;
const range = (7 * process.ppid + Number(worker)) % RANGE_COUNT;
let next = 0;

/** Returns ports that are currently unused. */
export async function freePorts(count: number): Promise<number[]> {
  const ports: number[] = [];
  while (ports.length < count) {
    const port = FIRST_PORT + range * PORTS_PER_WORKER + next;
    next = (next + 1) % PORTS_PER_WORKER;
    if (await isPortFree(port)) ports.push(port);
  }
  return ports;
}

/** Returns a layout with only a monitor at each address, on unused ports. */
export async function monitorLayout(addresses: readonly string[]): Promise<Layout> {
  const daemons = addresses.map((address, index) => ({ name: `mon.${index + 1}`, address }));
  const layout = { ...newLayout("test", {}), daemons };
  const listeners = daemons.flatMap(({ name }) => listListeners(layout, name));
  const free = await freePorts(listeners.length);
  return {
    ...layout,
    ports: Object.fromEntries(free.map((port, index) => [listeners[index], port])),
  };
}
