/** The shell around a controller in a process: the balancer's thread. */
import { BalancerThread } from "./balancer-thread.ts";
import { buildBalanceTask } from "./balancer-worker.ts";
import {
  type RunningController,
  type StartControllerOptions,
  startController,
} from "./start-controller.ts";

export type RunControllerOptions = Omit<StartControllerOptions, "balance">;

export function runController(options: RunControllerOptions): Promise<RunningController> {
  const balancer = new BalancerThread();
  options.shutdown.register({ name: "balancer", phase: "drain", close: () => balancer.close() });
  return startController({
    ...options,
    balance: (map, request) => balancer.run(buildBalanceTask(map, request)),
  });
}
