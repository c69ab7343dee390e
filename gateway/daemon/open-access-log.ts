/** Connects the S3 access log to its destination, its metric and the central configuration. */
import { ClusterError } from "../../cluster/base/error.ts";
import type { Log } from "../../cluster/base/log.ts";
import { counter, type Metrics } from "../../cluster/runtime/metrics.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import type { Shutdown } from "../../cluster/runtime/shutdown.ts";
import { AccessLog } from "../http/access-log.ts";
import type { GatewayConfig } from "./gateway-config.ts";
import { fileDestination, LogWriter, standardOutput } from "./log-writer.ts";

export const DROPPED_LINES = counter({
  name: "s3_access_log_dropped_lines_total",
  help: "Access log lines dropped because the destination was slow or failed.",
});

export interface AccessLogOptions {
  /** Turns the access log on, whatever the central configuration says. */
  readonly accessLog?: boolean | undefined;
  /** Defaults to standard output. */
  readonly accessLogFile?: string | undefined;
  readonly log: Log;
  readonly shutdown: Shutdown;
}

export async function openAccessLog(
  { accessLog: isForced, accessLogFile: path, log, shutdown }: AccessLogOptions,
  { config, metrics }: { config: GatewayConfig; metrics: Metrics },
): Promise<AccessLog> {
  const destination = path === undefined ? standardOutput : fileDestination(path);
  if (isForced && path !== undefined) {
    await destination(new Uint8Array()).catch((cause: Error) => {
      const message = `cannot write the access log: ${cause.message}; check --access-log-file`;
      throw new ClusterError("CONFIG_INVALID", message, { cause });
    });
  }
  const { dropped } = metrics.add({ dropped: DROPPED_LINES });
  const onDropped = (lineCount: number): void => dropped.add(lineCount);
  const writer = new LogWriter({ destination, clock: realClock, log, onDropped });
  shutdown.register({ name: "access log", phase: "drain", close: () => writer.close() });
  return new AccessLog(
    realClock,
    (line) => writer.append(line),
    () => config.values.accessLog,
  );
}
