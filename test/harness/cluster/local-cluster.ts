/** A `kelp up` cluster that the tests of one file share. */
import { execFile } from "node:child_process";
import { readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll } from "vitest";
import type { ConnectionInfo } from "../../../agent/local/local-cluster.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { KELP_SCRIPT } from "../kelp-script.ts";
import { useTemporaryDirectory } from "../temporary-directory.ts";
import { spawnKelp } from "./daemon.ts";

const START_TIMEOUT_MS = 120_000;

export interface LocalCluster {
  readonly directory: string;
  /** Available once the tests run. */
  readonly info: ConnectionInfo;
  /** Runs a command and returns its output. Rejects if it fails. */
  kelp(...args: string[]): Promise<string>;
  /** Returns the current process of a daemon, such as "mon.1", or its admin API, "mon.1.admin". */
  pidOf(daemon: string): Promise<number>;
  /** Stops the cluster and deletes its data. */
  destroy(): Promise<void>;
}

/** `options` are added to the command line of `kelp up`. */
export function useLocalCluster(...options: string[]): LocalCluster {
  const directory = useTemporaryDirectory(beforeAll);
  let info: ConnectionInfo | undefined;
  let stop = async (): Promise<void> => {};
  beforeAll(async () => {
    const up = spawnKelp(["up", "--json", "--port", "0", "--dir", directory, ...options]);
    stop = () => up.kill("SIGINT");
    const isReady = () => up.stdout.endsWith("\n");
    await up.until("the cluster is ready", isReady, { timeoutMs: START_TIMEOUT_MS });
    info = JSON.parse(up.stdout);
  }, START_TIMEOUT_MS);
  afterAll(() => stop(), START_TIMEOUT_MS);
  return {
    directory,
    get info() {
      return assertDefined(info, "the connection details");
    },
    async kelp(...args) {
      const env = { ...process.env, KELP_DIR: directory };
      return (await promisify(execFile)(process.execPath, [KELP_SCRIPT, ...args], { env })).stdout;
    },
    async destroy() {
      await stop();
      await rm(directory, { recursive: true });
    },
    async pidOf(daemon) {
      const log = join(directory, "log", `${daemon.replace(/\.admin$/, "")}.log`);
      const lines = (await readFile(log, "utf8")).split("\n");
      // Only monitors have their ID in the name of their logger.
      const name = daemon.startsWith("mon.") ? daemon : daemon.split(".")[0];
      const last = lines.findLast((line) => line.includes(`"name":"${name}"`));
      return JSON.parse(assertDefined(last, `a log line of ${daemon}`)).pid;
    },
  };
}
