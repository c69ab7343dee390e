/** Runs `kelp` commands against the `kelp up` cluster in a directory. */

import { execFile } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import type { ConnectionInfo } from "../../cli/local-cluster/banner.ts";
import type { S3Endpoint } from "../../cli/s3-bench/connection.ts";
import { KELP_SCRIPT } from "../../test/support/kelp-script.ts";
import { processesWith } from "./processes.ts";

/** One entry of the output of `kelp pg ls --json`. */
export interface PgReplicas {
  readonly pg: string;
  /** The PG's up set. */
  readonly up: readonly number[];
  readonly bytes: number;
}

/** Returns the total size of the replicas that map to a new OSD. */
export function countRemappedBytes(
  before: readonly PgReplicas[],
  after: readonly PgReplicas[],
): number {
  const upBefore = new Map(before.map(({ pg, up }) => [pg, up]));
  return after.reduce((sum, { pg, up, bytes }) => {
    const previousOsds = upBefore.get(pg) ?? [];
    return sum + bytes * up.filter((osd) => !previousOsds.includes(osd)).length;
  }, 0);
}

const execute = promisify(execFile);

/** The `kelp` CLI, bound to one cluster directory. */
export class LocalKelp {
  readonly directory: string;

  constructor(directory: string) {
    this.directory = directory;
  }

  async run(...args: string[]): Promise<string> {
    const all = [KELP_SCRIPT, ...args, "--dir", this.directory];
    return (await execute(process.execPath, all)).stdout;
  }

  /** Runs `kelp up` and returns the S3 endpoint. */
  async up(): Promise<S3Endpoint> {
    const { s3 }: ConnectionInfo = JSON.parse(
      await this.run("up", "--detach", "--json", "--port", "0"),
    );
    const { hostname: host, port } = new URL(s3.endpoint);
    return { host, port: Number(port), accessKey: s3.accessKey, secretKey: s3.secretKey };
  }

  async pgs(): Promise<readonly PgReplicas[]> {
    return JSON.parse(await this.run("pg", "ls", "--json"));
  }

  pidOf(daemon: string): number {
    const [pid] = processesWith(join(this.directory, daemon));
    if (pid === undefined) throw new Error(`${daemon} is not running`);
    return pid;
  }
}

/** Runs `body` with a new cluster directory, and then stops and removes the cluster. */
export async function withLocalKelp<T>(body: (kelp: LocalKelp) => Promise<T>): Promise<T> {
  const kelp = new LocalKelp(await mkdtemp(join(tmpdir(), "kelp-bench-")));
  try {
    return await body(kelp);
  } finally {
    await kelp.run("down");
    await rm(kelp.directory, { recursive: true });
  }
}
