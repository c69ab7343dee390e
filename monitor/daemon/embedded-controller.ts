/**
 * Supervises the controller (the maintainer of the OSD map) that runs inside a monitor process.
 *
 * An operational error, such as a corrupt cluster map in the znodes, would crash each monitor in
 * turn as its controller is elected, leaving no monitor through which to inspect or repair those
 * znodes. So only the controller stops, and it is restarted after a delay. Programming errors still
 * end the process.
 */
import type { Clock, Timer } from "../../cluster/base/clock.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import type { Log } from "../../cluster/base/log.ts";
import { Shutdown } from "../../cluster/runtime/shutdown.ts";
import { isZooKeeperError } from "../../cluster/zookeeper/protocol/errors.ts";

export const CONTROLLER_RESTART_MS = 10_000;
/**
 * Timeout for stopping the controller. When all monitors stop together, no quorum remains to close
 * its ZooKeeper session, so it would wait forever.
 */
export const CONTROLLER_CLOSE_TIMEOUT_MS = 1_000;

export interface SupervisorOptions {
  /** Starts a controller, which registers its resources with the given shutdown. */
  readonly run: (context: {
    readonly shutdown: Shutdown;
    readonly fail: (error: unknown) => void;
  }) => Promise<void>;
  readonly clock: Clock;
  readonly log: Log;
  /** The shutdown of the whole process. */
  readonly shutdown: Shutdown;
  /** Ends the process. */
  readonly fail: (error: unknown) => void;
}

export function superviseController({ run, clock, log, shutdown, fail }: SupervisorOptions): void {
  let currentShutdown = new Shutdown(log);
  let timer: Timer | undefined;
  let isShuttingDown = false;

  const start = (): void => {
    const controllerShutdown = new Shutdown(log);
    currentShutdown = controllerShutdown;
    let hasFailed = false;
    const onFailure = (error: unknown): void => {
      // Closing the controller can report further errors.
      if (hasFailed || isShuttingDown) return;
      hasFailed = true;
      if (!isClusterError(error) && !isZooKeeperError(error)) {
        fail(error);
        return;
      }
      log.error("the controller failed and will be restarted; the monitor keeps running", {
        error,
      });
      // Shutdown logs its own errors.
      const scheduleRestart = (): void => {
        if (!isShuttingDown) timer = clock.after(CONTROLLER_RESTART_MS, start);
      };
      controllerShutdown.close().then(scheduleRestart, scheduleRestart);
    };
    run({ shutdown: controllerShutdown, fail: onFailure }).catch(onFailure);
  };

  shutdown.register({
    name: "controller",
    // Close the controller before the client port. The controller is connected through that port,
    // and closing its session lets a standby take over at once.
    phase: "stop accepting",
    close: async () => {
      isShuttingDown = true;
      timer?.cancel();
      await new Promise<void>((resolve, reject) => {
        timer = clock.after(CONTROLLER_CLOSE_TIMEOUT_MS, resolve);
        currentShutdown.close().then(resolve, reject);
      });
      timer?.cancel();
    },
  });
  start();
}
