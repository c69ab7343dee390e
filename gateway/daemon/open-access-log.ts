/** Connects the S3 access log to its destination, its metric and the central configuration. */
import { ClusterError } from "../../cluster/base/error.ts";
import type { PeerName } from "../../cluster/base/ids.ts";
import type { Log } from "../../cluster/base/log.ts";
import { loadConfig } from "../../cluster/config/config.ts";
import { CentralConfigWatch } from "../../cluster/coordination/central-config.ts";
import { counter, type Metrics } from "../../cluster/runtime/metrics.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import type { Shutdown } from "../../cluster/runtime/shutdown.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { AccessLog } from "../http/access-log.ts";
import { gatewayConfig } from "./gateway-config.ts";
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
  readonly fail: (error: unknown) => void;
}

/** Resolves once the central setting is known, so that the first request is logged too. */
export async function openAccessLog(
  { accessLog: isForced, accessLogFile: path, log, shutdown, fail }: AccessLogOptions,
  { client, daemon, metrics }: { client: ZooKeeperClient; daemon: PeerName; metrics: Metrics },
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
  const accessLog = new AccessLog(realClock, (line) => writer.append(line));
  const config = loadConfig(gatewayConfig, { flags: isForced ? { "access-log": "true" } : {} });
  await new Promise<void>((resolve) => {
    const onUpdate = (): void => {
      accessLog.isEnabled = config.values.accessLog;
      resolve();
    };
    const options = { client, daemon, table: gatewayConfig, config, log };
    const watch = new CentralConfigWatch({ ...options, onUpdate, onFailure: fail });
    shutdown.register({ name: "settings", phase: "drain", close: () => watch.stop() });
  });
  return accessLog;
}
