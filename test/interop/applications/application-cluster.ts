/** A cluster with one user and one bucket, and a home directory in which applications run. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { S3 } from "@aws-sdk/client-s3";
import { afterAll, beforeAll, onTestFinished } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import type { ErasureProfile } from "../../../cluster/erasure/profile.ts";
import { GATEWAY_POOL_NAMES } from "../../../cluster/map/pool-info.ts";
import { Daemon } from "../../harness/cluster/daemon.ts";
import { TestCluster } from "../../harness/cluster/test-cluster.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";

export const BUCKET = "application";
export const REGION = "us-east-1";
/** Polling options for a probe that starts a process. */
export const POLL = { intervalMs: 500, timeoutMs: 180_000 };

interface S3Access {
  readonly endpoint: string;
  readonly accessKey: string;
  readonly secretKey: string;
}

export class ApplicationCluster {
  readonly home = useTemporaryDirectory(beforeAll);
  #cluster: TestCluster | undefined;
  #access: S3Access | undefined;
  #s3: S3 | undefined;

  /** Starts the cluster before the enclosing suite. It has one OSD, or one for each fragment. */
  static use(erasure?: ErasureProfile): ApplicationCluster {
    const site = new ApplicationCluster();
    beforeAll(() => site.#start(erasure));
    afterAll(async () => {
      site.#s3?.destroy();
      await site.#cluster?.close();
    });
    return site;
  }

  async #start(erasure: ErasureProfile | undefined): Promise<void> {
    const cluster = await TestCluster.start({ osds: erasure ? erasure.k + erasure.m : 1 });
    this.#cluster = cluster;
    if (erasure) {
      await cluster.createPool({ name: GATEWAY_POOL_NAMES.index, pgNum: 8, size: erasure.m + 1 });
      await cluster.createPool({ name: GATEWAY_POOL_NAMES.data, pgNum: 8, erasure });
    } else {
      await cluster.createGatewayPools({ pgNum: 8, size: 1 });
    }
    const { accessKey, secretKey } = await cluster.createUser("alice");
    const { url: endpoint } = await cluster.addGateway();
    this.#access = { endpoint, accessKey, secretKey };
    const credentials = { accessKeyId: accessKey, secretAccessKey: secretKey };
    this.#s3 = new S3({ endpoint, credentials, region: REGION, forcePathStyle: true });
    await this.#s3.createBucket({ Bucket: BUCKET });
  }

  get cluster(): TestCluster {
    return assertDefined(this.#cluster, "the cluster");
  }

  get access(): S3Access {
    return assertDefined(this.#access, "the endpoint and keys");
  }

  /** An independent client, for checking what an application stored. */
  get s3(): S3 {
    return assertDefined(this.#s3, "the S3 client");
  }

  async listKeys(prefix = ""): Promise<string[]> {
    const { Contents = [] } = await this.s3.listObjectsV2({ Bucket: BUCKET, Prefix: prefix });
    return Contents.map(({ Key = "" }) => Key);
  }

  /** Runs a program and returns its trimmed output. Rejects if it fails. */
  async run(command: readonly string[], env: NodeJS.ProcessEnv = {}): Promise<string> {
    const running = promisify(execFile)("env", [...this.#buildEnvArgs(env), ...command]);
    onTestFinished(() => void running.child.kill("SIGKILL"));
    return (await running).stdout.trim();
  }

  /** Starts a program, which receives `stopSignal` when the test ends. */
  spawn(command: readonly string[], stopSignal: NodeJS.Signals = "SIGKILL"): Daemon {
    const daemon = new Daemon(["env", ...this.#buildEnvArgs({}), ...command]);
    onTestFinished(() => daemon.kill(stopSignal));
    return daemon;
  }

  /** Applications must not inherit the developer's proxies, profiles or credentials. */
  #buildEnvArgs(overrides: NodeJS.ProcessEnv): string[] {
    const { PATH } = process.env;
    const variables = {
      PATH,
      HOME: this.home,
      TMPDIR: this.home,
      LANG: "C.UTF-8",
      AWS_ACCESS_KEY_ID: this.access.accessKey,
      AWS_SECRET_ACCESS_KEY: this.access.secretKey,
      AWS_ENDPOINT_URL: this.access.endpoint,
      AWS_REGION: REGION,
      AWS_ALLOW_HTTP: "true",
      AWS_EC2_METADATA_DISABLED: "true",
      ...overrides,
    };
    const assignments = Object.entries(variables).map(([name, value]) => `${name}=${value}`);
    return ["--ignore-environment", `--chdir=${this.home}`, ...assignments];
  }
}
