/**
 * Runs several gateway processes on one port, using node:cluster. The primary process only
 * distributes connections and restarts workers that exit.
 */
import cluster, { type Worker } from "node:cluster";
import type { RatePeers, RateUsage } from "../http/rate-limiter.ts";
import type { RunGatewayOptions } from "./gateway-process.ts";

type ProcessHooks = Pick<RunGatewayOptions, "log" | "shutdown" | "fail">;

const RESTART_DELAY_MS = 1_000;

interface ReadyMessage {
  readonly line: string;
}

interface UsageMessage {
  readonly usage: RateUsage;
}

const SHUTDOWN_MESSAGE = "end";

/** The primary process relays each worker's use of the rate limits to the other workers. */
export const OTHER_WORKERS: RatePeers = {
  publish: (usage) => cluster.worker?.send({ usage }, () => {}),
  subscribe: (listener) =>
    process.on("message", ({ usage }: Partial<UsageMessage>) => usage && listener(usage)),
};

/** Called in a worker. Reports readiness to the primary process and shuts down on its request. */
export function reportReady(line: string, { shutdown, fail }: ProcessHooks): void {
  process.on("message", (message) => {
    if (message !== SHUTDOWN_MESSAGE) return;
    // The worker may also have received Ctrl-C directly; close() is idempotent.
    shutdown.close().then(() => process.exit(0), fail);
  });
  process.send?.({ line } satisfies ReadyMessage);
}

/** Called in the primary process. Resolves with the workers' ready lines once all are listening. */
export async function startWorkers(
  count: number,
  { log, shutdown, fail }: ProcessHooks,
): Promise<readonly string[]> {
  const running = new Set<Worker>();
  let isStopping = false;
  const start = (): Promise<string> =>
    new Promise((resolve) => {
      const worker = cluster.fork();
      running.add(worker);
      let isReady = false;
      worker.on("message", (message: ReadyMessage | UsageMessage) => {
        if ("usage" in message) {
          for (const other of running) if (other !== worker) other.send(message, () => {});
          return;
        }
        isReady = true;
        resolve(message.line);
      });
      worker.on("error", (error) => {
        // A worker that was never spawned emits no exit event. Other errors are failed sends.
        if (worker.process.pid === undefined) fail(error);
        else log.warn("cannot send a message to a worker", { error });
      });
      worker.on("exit", (code, signal) => {
        running.delete(worker);
        if (isStopping) return;
        const reason = signal ?? `exit code ${code}`;
        if (!isReady) fail(new Error(`a worker exited during startup: ${reason}`));
        log.error(`a worker exited (${reason}); restarting it`);
        setTimeout(() => {
          if (!isStopping) void start();
        }, RESTART_DELAY_MS);
      });
    });
  shutdown.register({
    name: "workers",
    phase: "stop accepting",
    close: async () => {
      isStopping = true;
      const exits = [...running].map(
        (worker) => new Promise((resolve) => worker.once("exit", resolve)),
      );
      for (const worker of running) worker.send(SHUTDOWN_MESSAGE);
      await Promise.all(exits);
    },
  });
  return await Promise.all(Array.from({ length: count }, start));
}
