/** A cluster of real processes with one OSD and one gateway, and helpers to run S3 clients. */

import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { cp, mkdir, mkdtemp, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { TestCluster } from "../../harness/cluster/test-cluster.ts";
import { readHowTo } from "../../harness/guides.ts";

/** Debian's Python packages are installed for this interpreter, which may not be first in PATH. */
export const PYTHON = "/usr/bin/python3";
export const BOTO3 = {
  command: "/usr/lib/python3/dist-packages/boto3/__init__.py",
  debianPackage: "python3-boto3",
};

const execute = promisify(execFile);
/** Above every client's default multipart threshold. */
const BIG_SIZE = 20_000_000;
const MAX_OUTPUT_BYTES = 2 ** 24;

export class S3Cluster {
  readonly #cluster: TestCluster;
  readonly access: S3Access;

  private constructor(cluster: TestCluster, access: S3Access) {
    this.#cluster = cluster;
    this.access = access;
  }

  /** Resolves when the gateway is serving and the user alice exists. */
  static async start(...gatewayFlags: readonly string[]): Promise<S3Cluster> {
    const cluster = await TestCluster.start({ osds: 1 });
    try {
      await makeSamples(samplesDirectory(cluster));
      await cluster.createGatewayPools({ size: 1 });
      const keys = await cluster.createUser("alice");
      const { port } = await cluster.addGateway("--log-level", "warn", ...gatewayFlags);
      return new S3Cluster(cluster, { port: `${port}`, ...keys });
    } catch (error) {
      await cluster.close();
      throw error;
    }
  }

  /** Path of a 20 MB sample file. */
  get big(): string {
    return join(samplesDirectory(this.#cluster), "big");
  }

  async expectBig(bytes: ArrayBuffer | Uint8Array): Promise<void> {
    // `toEqual` would print the whole file on failure.
    expect((await readFile(this.big)).equals(new Uint8Array(bytes))).toBe(true);
  }

  readonly kelp = (...args: readonly string[]): Promise<string> => this.#cluster.kelp(...args);

  get endpoint(): string {
    return `http://localhost:${this.access.port}`;
  }

  /** Returns the client's setup snippet from docs/how-to/s3-clients.md. */
  setup(client: string): string {
    return documentedSetup(client, this.access);
  }

  /** Creates a home directory that contains the file `big` and the directory `tree`. */
  async home(): Promise<string> {
    const home = await mkdtemp(join(this.#cluster.directory, "home-"));
    await cp(samplesDirectory(this.#cluster), home, { recursive: true });
    return home;
  }

  /** Runs a program in a fresh home directory and a minimal environment. Returns its output. */
  async run(file: string, args: readonly string[]): Promise<string> {
    const home = await this.home();
    const { PATH } = process.env;
    const env = { PATH, HOME: home, LANG: "C.UTF-8" };
    const { stdout } = await execute(file, args, { cwd: home, env, maxBuffer: MAX_OUTPUT_BYTES });
    return stdout;
  }

  /** Runs the client's setup and then the script, stopping at the first failure. */
  shell(client: string, script: string): Promise<string> {
    return this.run("sh", ["-eux", "-c", `${this.setup(client)}\n${script}`]);
  }

  async close(): Promise<void> {
    await this.#cluster.close();
  }
}

function samplesDirectory({ directory }: TestCluster): string {
  return join(directory, "samples");
}

async function makeSamples(folder: string): Promise<void> {
  const tree = join(folder, "tree");
  await mkdir(join(tree, "below", "it"), { recursive: true });
  await mkdir(join(tree, "with space"));
  await writeFile(join(folder, "big"), randomBytes(BIG_SIZE));
  await writeFile(join(tree, "empty"), "");
  await writeFile(join(tree, "greeting.txt"), "hello\n");
  await writeFile(join(tree, "below", "it", "random"), randomBytes(1_000_000));
  await writeFile(join(tree, "with space", "naïve + 100%.txt"), "a name to be escaped\n");
}

interface S3Access {
  readonly port: string;
  readonly accessKey: string;
  readonly secretKey: string;
}

/** Returns the first code block under the client's heading, with the real port and keys. */
export function documentedSetup(client: string, access: S3Access): string {
  const block = /^```\w+\n(.*?)^```$/ms.exec(readHowTo("s3-clients", client))?.[1];
  return assertDefined(block, `a block on ${client}`)
    .replaceAll(/\b9000\b/g, access.port)
    .replaceAll(/\bACCESS_KEY\b/g, access.accessKey)
    .replaceAll(/\bSECRET_KEY\b/g, access.secretKey);
}
