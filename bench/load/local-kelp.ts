/** Runs `kelp` commands against the `kelp up` cluster in a directory. */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import type { ConnectionInfo } from "../../cli/local-cluster/banner.ts";
import { KELP_SCRIPT } from "../../test/support/kelp-script.ts";
import type { PgReplicas } from "./given-bytes.ts";
import { processesWith } from "./processes.ts";
import type { S3Endpoint } from "./s3-connection.ts";

const execute = promisify(execFile);

/** The `kelp` CLI, bound to one cluster directory. */
export class Kelp {
  readonly directory: string;

  constructor(directory: string) {
    this.directory = directory;
  }

  async run(...args: string[]): Promise<string> {
    const all = [KELP_SCRIPT, ...args, "--dir", this.directory];
    return (await execute(process.execPath, all)).stdout;
  }

  async pgs(): Promise<readonly PgReplicas[]> {
    return JSON.parse(await this.run("pg", "ls", "--json"));
  }

  processOf(daemon: string): number {
    const [pid] = processesWith(join(this.directory, daemon));
    if (pid === undefined) throw new Error(`${daemon} is not running`);
    return pid;
  }
}

export function toS3Endpoint({
  s3: { endpoint, accessKey, secretKey },
}: ConnectionInfo): S3Endpoint {
  const { hostname: host, port } = new URL(endpoint);
  return { host, port: Number(port), accessKey, secretKey };
}
