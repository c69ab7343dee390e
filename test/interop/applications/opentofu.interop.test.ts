import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test, vi } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { condaToolPath, interopTool } from "../../harness/interop.ts";
import { documentedSetup } from "../s3/s3-cluster.ts";
import { ApplicationCluster, BUCKET, POLL } from "./application-cluster.ts";

vi.setConfig({ testTimeout: 900_000 });

const TOFU = condaToolPath("tofu");
const APPLY = ["apply", "-auto-approve"];
const LOCK_CONFLICT = /Error acquiring the state lock.*StatusCode:\s+(?:409|412)/s;
const MAX_LOCK_ATTEMPTS = 10;

let site: ApplicationCluster;

interopTool({ command: TOFU, condaPackage: "opentofu" })("OpenTofu", () => {
  site = ApplicationCluster.use();

  test("the AWS provider manages every bucket resource, and no IAM user", async () => {
    const { endpoint, accessKey, secretKey } = site.access;
    for (const line of [
      "gateway kms create records",
      "bucket webhook create events http://127.0.0.1:1/ --allow alice",
      `remote create away ${endpoint} --access-key ${accessKey} --secret-key ${secretKey}`,
      "remote set away --allow alice=records-copy",
    ])
      await site.cluster.kelp(...line.split(" "));
    const resources = readFileSync("test/interop/applications/buckets.tf", "utf8");
    const { setup, env } = await startProvider();
    const tofu = createModule("buckets", setup + resources, env);
    for (const days of [30, 60]) {
      await tofu(...APPLY, `-var=days=${days}`);
      await tofu("plan", "-detailed-exitcode", `-var=days=${days}`);
      expect(await (await fetch(`${endpoint}/site/index.html`)).text()).toBe(`${days} days`);
    }
    await tofu(...APPLY, "-destroy");
    expect((await site.s3.listBuckets()).Buckets).toMatchObject([{ Name: BUCKET }]);

    const iam = createModule("iam", `${setup}resource "aws_iam_user" "web" { name = "web" }`, env);
    await expect(iam(...APPLY)).rejects.toThrow(/kelp\s+user\s+create/);
  });

  test("the state lock admits one of four runs at a time", async () => {
    await site.s3.putBucketVersioning({
      Bucket: BUCKET,
      VersioningConfiguration: { Status: "Enabled" },
    });
    const runs = [1, 2, 3, 4].map((id) => createModule(`run${id}`, formatLockingModule(id)));
    for (const tofu of runs) await tofu("init");
    await Promise.all(runs.map(applyWithLock));
    expect(readFileSync(join(site.home, "steps"), "utf8")).toBe("enter\nleave\n".repeat(4));
    expect(await site.listKeys()).toEqual(["state"]);
  });
});

function createModule(name: string, text: string, env: NodeJS.ProcessEnv = {}) {
  mkdirSync(join(site.home, name));
  writeFileSync(join(site.home, name, "main.tf"), text);
  return (...args: string[]) =>
    site.run([TOFU, `-chdir=${name}`, ...args, "-no-color"], env).catch((error) => {
      throw new Error(`${error.message}${error.stdout}`);
    });
}

/** OpenTofu gives up if the lock is released between its failed write and its read of the lock. */
async function applyWithLock(tofu: ReturnType<typeof createModule>): Promise<string> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await tofu(...APPLY, "-lock-timeout=5m");
    } catch (error) {
      if (attempt === MAX_LOCK_ATTEMPTS || !LOCK_CONFLICT.test(String(error))) throw error;
    }
  }
}

/** The provider is slow to load, so all commands attach to one process. */
async function startProvider() {
  const plugins = join(TOFU, "../../plugins");
  const file = readdirSync(plugins, { recursive: true, encoding: "utf8" }).find((path) =>
    path.includes("terraform-provider-aws"),
  );
  // Only the documented settings may direct the provider to Kelp.
  const program = join(plugins, assertDefined(file, "the AWS provider"));
  const provider = site.spawn(["env", "-u", "AWS_ENDPOINT_URL", program, "-debug"]);
  await provider.until("the provider listens", () => provider.stdout.includes("}'"), POLL);
  const [address] = Object.values(JSON.parse(provider.stdout.split("'").at(-2) ?? ""));
  const { port } = new URL(site.access.endpoint);
  const setup = documentedSetup("OpenTofu and Terraform", { port, ...site.access });
  const env = { TF_REATTACH_PROVIDERS: JSON.stringify({ "hashicorp/aws": address }) };
  return { setup, env };
}

function formatLockingModule(id: number): string {
  return `
    terraform {
      backend "s3" {
        bucket         = "${BUCKET}"
        key            = "state"
        use_lockfile   = true
        use_path_style = true
        encrypt        = true
      }
    }
    resource "terraform_data" "step" {
      triggers_replace = ${id}
      provisioner "local-exec" { command = "(echo enter; sleep 1; echo leave) >> ../steps" }
    }`;
}
