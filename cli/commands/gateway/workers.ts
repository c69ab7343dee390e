/**
 * Several processes that serve one port, for more than one core. The first process only starts the others and hands connections to
 * them; one that ends by itself is started again.
 */
import cluster, { type Worker } from "node:cluster";
import type { Foreground } from "../../connect/foreground.ts";

const AGAIN_MS = 1_000;

interface Ready {
  readonly line: string;
}

const END = "end";

/** Whether this is one of those that serve. */
export function isWorker(): boolean {
  return cluster.isWorker;
}

/** In a worker: tells the first process that it serves, and ends when that one says so. */
export function reportReady(line: string, { shutdown, fail }: Foreground): void {
  process.on("message", (message) => {
    if (message !== END) return;
    // A signal from the terminal may have come here, too: closing twice is closing once.
    shutdown.close().then(() => process.exit(0), fail);
  });
  process.send?.({ line } satisfies Ready);
}

/** In the first process. Resolves with what they say when all serve. */
export async function startWorkers(
  count: number,
  { log, shutdown, fail }: Foreground,
): Promise<readonly string[]> {
  const running = new Set<Worker>();
  let isEnding = false;
  const start = (): Promise<string> =>
    new Promise((resolve) => {
      const worker = cluster.fork();
      running.add(worker);
      let isReady = false;
      worker.on("message", ({ line }: Ready) => {
        isReady = true;
        resolve(line);
      });
      worker.on("error", (error) => {
        // A worker that was never spawned emits no exit event. Other errors are failed sends.
        if (worker.process.pid === undefined) fail(error);
        else log.warn("cannot send a message to a worker", { error });
      });
      worker.on("exit", (code, signal) => {
        running.delete(worker);
        if (isEnding) return;
        const how = signal ?? `exit code ${code}`;
        if (!isReady) fail(new Error(`a worker ended before it served: ${how}`));
        log.error(`a worker ended and is started again: ${how}`);
        setTimeout(() => {
          if (!isEnding) void start();
        }, AGAIN_MS);
      });
    });
  shutdown.register({
    name: "workers",
    phase: "stop accepting",
    close: async () => {
      isEnding = true;
      const ended = [...running].map(
        (worker) => new Promise((resolve) => worker.once("exit", resolve)),
      );
      for (const worker of running) worker.send(END);
      await Promise.all(ended);
    },
  });
  return await Promise.all(Array.from({ length: count }, start));
}
