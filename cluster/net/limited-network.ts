/**
 * The network of a block or NFS server. Each volume or file system has its own connections to the
 * OSDs, so the server has hundreds of them, and dials them all at once after a restart.
 */
import type { StreamNetwork } from "./stream.ts";
import { connectError } from "./tcp.ts";

/** With many more, TLS handshakes on a busy host delay each other until all of them time out. */
export const MAX_DIALS_PER_ADDRESS = 4;

interface DialQueue {
  runningCount: number;
  readonly waiting: (() => void)[];
}

/** Limits the concurrent handshakes with each peer, and the TLS buffers of each connection. */
export function limitConnections(network: StreamNetwork): StreamNetwork {
  const queues = new Map<string, DialQueue>();
  return {
    listen: (...args) => network.listen(...args),
    async connect(address, signal, policy) {
      const queue = queues.get(address) ?? { runningCount: 0, waiting: [] };
      queues.set(address, queue);
      if (queue.runningCount < MAX_DIALS_PER_ADDRESS) queue.runningCount += 1;
      else if (!(await waitForSlot(queue, signal)))
        throw connectError(address, "timed out or cancelled behind other connection attempts");
      try {
        const stream = await network.connect(address, signal, policy);
        stream.limitTlsWrites?.();
        return stream;
      } finally {
        // The newest attempt has the most time left before its deadline.
        const next = queue.waiting.pop();
        if (next !== undefined) next();
        else if (--queue.runningCount === 0) queues.delete(address);
      }
    },
  };
}

/** Resolves with false if the signal aborts first. */
function waitForSlot({ waiting }: DialQueue, signal: AbortSignal): Promise<boolean> {
  if (signal.aborted) return Promise.resolve(false);
  return new Promise((resolve) => {
    const start = (): void => {
      signal.removeEventListener("abort", cancel);
      resolve(true);
    };
    const cancel = (): void => {
      waiting.splice(waiting.indexOf(start), 1);
      resolve(false);
    };
    waiting.push(start);
    signal.addEventListener("abort", cancel);
  });
}
