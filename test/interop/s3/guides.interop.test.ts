/** Runs the AWS CLI commands of the how-to guides against real processes. */
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { signToken, startFakeIssuer } from "../../gateway/oidc/fake-issuer.ts";
import { readHowTo } from "../../harness/guides.ts";
import { interopTool } from "../../harness/interop.ts";
import { S3Cluster } from "./s3-cluster.ts";

vi.setConfig({ testTimeout: 180_000, hookTimeout: 180_000 });

let cluster: S3Cluster;

/** Runs `before`, then the code blocks of a section of buckets.md that use the AWS CLI, then `after`. */
function followGuide(heading: string, { before = "", after = "" }): Promise<string> {
  const blocks = [...readHowTo("buckets", heading).matchAll(/^```sh\n([^`]*)^```$/gm)]
    .map(([, code = ""]) => code)
    .filter((code) => code.startsWith("aws "));
  const script = blocks.join("").replaceAll(":9000", `:${new URL(cluster.endpoint).port}`);
  return cluster.shell("aws CLI", `${before}\n${script}${after}`);
}

interopTool({ command: "aws", debianPackage: "awscli" })("the guides", () => {
  beforeAll(async () => {
    cluster = await S3Cluster.start();
  });
  afterAll(() => cluster?.close());

  test("object lock", async () => {
    const output = await followGuide("Protect backups with object lock", {
      before: "cp tree/greeting.txt README.md",
      after: `version=$(aws s3api head-object --bucket backups --key readme --query VersionId --output text)
        aws s3api delete-object --bucket backups --key readme --version-id "$version" \\
          --bypass-governance-retention 2>&1 || true`,
    });
    expect(output).toMatch(/"Mode": "GOVERNANCE".*AccessDenied.*legal hold/s);
  });

  test("a workload gets credentials from a token file alone", async ({ skip }) => {
    const version = await cluster.shell("aws CLI", "aws --version");
    skip(/^aws-cli\/2\.(?:\d|1[0-2])\./.test(version), "this AWS CLI ignores AWS_ENDPOINT_URL");
    const issuer = await startFakeIssuer();
    onTestFinished(issuer.close);
    await cluster.kelp("user", "oidc", "create", "k8s", issuer.url, "--audience", "kelp");
    await cluster.kelp("user", "create", "app");
    const role = await cluster.kelp("user", "oidc", "bind", "app", "k8s", "app");
    const output = await cluster.shell(
      "aws CLI",
      `echo ${await signToken(issuer.url)} > token
      workload() {
        env -i PATH="$PATH" HOME="$PWD/pod" AWS_ENDPOINT_URL=${cluster.endpoint} \\
          AWS_WEB_IDENTITY_TOKEN_FILE=token AWS_ROLE_ARN=${role.trim()} aws "$@"
      }
      workload s3 mb s3://workload
      workload s3api get-bucket-acl --bucket workload --query Owner.ID`,
    );
    expect(output).toContain('"app"');
  });

  test("websites", async () => {
    expect(await followGuide("Host a static website", {})).toContain("<h1>Hello</h1>");
  });

  test("a storage class stores stripes in its pool, whose deletion does not block collection", async () => {
    const { kelp } = cluster;
    await kelp("pool", "create", "archive", "8", "--size", "1", "--yes");
    await expect(kelp("gateway", "class", "set", "archive", "archive")).rejects.toThrow("capitals");
    await expect(kelp("gateway", "class", "set", "ARCHIVE", "gateway.index")).rejects.toThrow(
      "bucket index",
    );
    await kelp("gateway", "class", "set", "ARCHIVE", "archive");
    expect(JSON.parse(await kelp("gateway", "class", "ls", "--json"))).toEqual([
      { name: "ARCHIVE", pool: "archive" },
    ]);
    await cluster.shell(
      "aws CLI",
      `aws s3 mb s3://photos
      aws s3api put-object --bucket photos --key big --body big --storage-class ARCHIVE
      aws s3 cp s3://photos/big - | cmp - big`,
    );
    expect(await kelp("s3", "locate", "s3://photos/big")).toContain("stripes in pool archive");
    await cluster.shell("aws CLI", "aws s3 rm s3://photos/big");
    expect(JSON.parse(await kelp("object", "ls", "archive", "--json"))).toHaveLength(5);
    await kelp("gateway", "class", "rm", "ARCHIVE");
    await kelp("config", "set", "controller", "pool-delete-allowed", "true");
    await kelp("pool", "delete", "archive", "archive", "--yes", "--force");
    expect(JSON.parse(await kelp("gateway", "gc", "--now", "--json"))).toMatchObject({
      pendingBytes: 0,
    });
  });
});
