/** Runs `kelp` commands against the `kelp up` cluster in a directory. */

import { execFile } from "node:child_process";
import { readdirSync } from "node:fs";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { promisify } from "node:util";
import type { ConnectionInfo } from "../../agent/local/local-cluster.ts";
import type { S3Endpoint } from "../../client/s3/s3-client.ts";
import { directoryBytes } from "../../test/harness/directory-bytes.ts";
import { KELP_SCRIPT } from "../../test/harness/kelp-script.ts";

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

/** Returns the `kelp` command of the built checkout in BENCH_BASELINE, if that is set. */
export function findBaselineScript(): string | undefined {
  const { BENCH_BASELINE } = process.env;
  return BENCH_BASELINE ? resolve(BENCH_BASELINE, "dist/cli/main.js") : undefined;
}

/** Returns the Node binary that runs the build of `script`. An old baseline may need its own. */
export function findNode(script: string): string {
  const { BENCH_NODE = process.execPath, BENCH_BASELINE_NODE = BENCH_NODE } = process.env;
  return script === findBaselineScript() ? BENCH_BASELINE_NODE : BENCH_NODE;
}

/** The `kelp` CLI, bound to one cluster directory. */
export class LocalKelp {
  readonly directory: string;
  /** The URL of the admin API, once `up` has run. */
  adminUrl = "";
  env = process.env;
  readonly #script: string;

  constructor(directory: string, script = KELP_SCRIPT) {
    this.#script = script;
    this.directory = directory;
  }

  async run(...args: string[]): Promise<string> {
    const all = [this.#script, ...args, "--dir", this.directory];
    return (await execute(findNode(this.#script), all, { env: this.env })).stdout;
  }

  /** Runs `kelp up` and returns the S3 endpoint. */
  async up(...options: string[]): Promise<S3Endpoint> {
    const { s3, caFile, admin }: ConnectionInfo = JSON.parse(
      await this.run("up", "--detach", "--json", "--port", "0", ...options),
    );
    this.adminUrl = admin;
    const { hostname: host, port } = new URL(s3.endpoint);
    const { accessKey, secretKey } = s3;
    const ca = caFile ? { file: caFile, pem: await readFile(caFile, "utf8") } : undefined;
    return { host, port: Number(port), isTls: ca !== undefined, ca, accessKey, secretKey };
  }

  /** Stops the cluster and deletes its directory. */
  async remove(): Promise<void> {
    await this.run("down");
    await rm(this.directory, { recursive: true });
  }

  async pgs(): Promise<readonly (PgReplicas & { readonly state: string })[]> {
    return JSON.parse(await this.run("pg", "ls", "--json"));
  }

  /** The size of the OSDs' files, excluding their journals. */
  osdBytes(): number {
    const osds = readdirSync(this.directory).filter((name) => /^osd\.\d+$/.test(name));
    return osds.reduce((sum, name) => sum + directoryBytes(join(this.directory, name)), 0);
  }
}

/** Runs `body` with a new cluster directory, and then stops and removes the cluster. */
export async function withLocalKelp<T>(
  body: (kelp: LocalKelp) => Promise<T>,
  script = KELP_SCRIPT,
): Promise<T> {
  const kelp = new LocalKelp(await mkdtemp(join(tmpdir(), "kelp-bench-")), script);
  try {
    return await body(kelp);
  } finally {
    await kelp.remove();
  }
}
