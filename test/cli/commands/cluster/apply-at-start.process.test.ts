/** `kelp up --apply`, on a new and on an existing cluster. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { S3 } from "@aws-sdk/client-s3";
import { beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { urlOf } from "../../../../agent/layout/daemons.ts";
import { readLayout } from "../../../../agent/layout/data-directory.ts";
import { assertDefined } from "../../../../cluster/base/assert.ts";
import { type Daemon, spawnKelp } from "../../../harness/cluster/daemon.ts";
import { useTemporaryDirectory } from "../../../harness/temporary-directory.ts";
import { runInProcess } from "../../kelp-command.ts";

const OPTIONS = { timeout: 300_000 };
const POLLING = { interval: 5, timeout: 120_000 };
/** Enough buckets that their creation takes far longer than a probe. */
const BUCKETS = Array.from({ length: 20 }, (_, at) => `bucket-${10 + at}`);
const SECRET = "a-declared-secret";
const root = useTemporaryDirectory(beforeEach);
const dir = () => join(root, "data");

function declare(buckets: readonly string[], fields: object = { versioning: true }): string {
  return JSON.stringify({
    users: { app: { keys: [{ accessKey: "app", secretKey: { env: "APP_SECRET" } }] } },
    buckets: Object.fromEntries(buckets.map((name) => [name, { owner: "app", ...fields }])),
  });
}

/** Without `text`, the server gets no file. */
function up(text: string | undefined, ...options: string[]): Daemon {
  const file = join(root, "kelp.yaml");
  if (text !== undefined) writeFileSync(file, text);
  const apply = text === undefined ? [] : ["--apply", file];
  const args = ["up", "--single", "--port=0", "--dir", dir(), ...apply, ...options];
  const daemon = spawnKelp(args, { env: { APP_SECRET: SECRET } });
  onTestFinished(() => daemon.kill());
  return daemon;
}

async function whileUp(daemon: Daemon, body: () => Promise<unknown>): Promise<void> {
  await daemon.until("the server is ready", () => /^Ready/m.test(daemon.outputTail), {
    timeoutMs: POLLING.timeout,
  });
  await body();
  await daemon.kill();
}

async function expectFailure(daemon: Daemon): Promise<void> {
  await daemon.until("the server exits", () => !daemon.isRunning, { timeoutMs: POLLING.timeout });
  expect(daemon.exitCode).toBeOneOf([2, 3]);
}

const gatewayUrl = () => urlOf(assertDefined(readLayout(dir()), "the layout"), "gateway.1");

function connect(): S3 {
  const credentials = { accessKeyId: "app", secretAccessKey: SECRET };
  return new S3({ endpoint: gatewayUrl(), region: "us-east-1", credentials, maxAttempts: 1 });
}

const listBuckets = async () => (await connect().listBuckets()).Buckets?.map(({ Name }) => Name);
const readVersioning = async () => (await connect().getBucketVersioning({ Bucket: "kept" })).Status;

async function isProblemShown(): Promise<boolean> {
  const { out } = await runInProcess(["doctor", "--json", "--dir", dir()]);
  expect(JSON.parse(out)).toBeDefined();
  return out.includes("FILE_NOT_APPLIED");
}

test(
  "a new server answers only after its file, despite a kill or a bad file",
  OPTIONS,
  async () => {
    await expectFailure(up("buckets: ["));
    const killed = up(declare(BUCKETS));
    await killed.until("it has begun", () => killed.outputTail.includes("bucket-10"), {
      timeoutMs: POLLING.timeout,
      intervalMs: 1,
    });
    await killed.kill();
    await expectFailure(up(declare(["other"], { owner: "nobody" })));
    up(declare(BUCKETS));
    await vi.waitFor(() => fetch(`${gatewayUrl()}/minio/health/live`), POLLING);
    expect(await listBuckets()).toEqual(BUCKETS);
  },
);

test(
  "an existing server applies only a changed file, and survives a bad one",
  OPTIONS,
  async () => {
    const file = declare(["kept", "removed"]);
    await whileUp(up(file), () => connect().deleteBucket({ Bucket: "removed" }));
    await whileUp(up("buckets: ["), async () => expect(await isProblemShown()).toBe(true));
    await expectFailure(up("buckets: [", "--fresh", "--yes"));
    await whileUp(up(`${file} # A comment is no change.`), async () => {
      expect([await listBuckets(), await isProblemShown()]).toEqual([["kept"], false]);
    });

    const weaker = declare(["added", "kept"], { versioning: false });
    await whileUp(up(weaker), async () => {
      expect([await listBuckets(), await readVersioning()]).toEqual([["kept"], "Enabled"]);
      expect(await isProblemShown()).toBe(true);
    });
    await whileUp(up(weaker, "--allow-less-protection"), async () => {
      expect([await listBuckets(), await readVersioning()]).toEqual([
        ["added", "kept"],
        "Suspended",
      ]);
    });
  },
);

test("a server that has started without its refused file counts as existing", OPTIONS, async () => {
  const refused = declare(["other"], { owner: "nobody" });
  await expectFailure(up(refused));
  await whileUp(up(undefined), async () => expect(await isProblemShown()).toBe(false));
  await whileUp(up(refused), async () => expect(await isProblemShown()).toBe(true));
});

test("an existing server gives up on its file while an OSD does not start", OPTIONS, async () => {
  const changeFlag = (verb: string) =>
    runInProcess(["cluster", "flag", verb, "noup", "--dir", dir()]);
  await whileUp(up(declare(["kept"])), () => changeFlag("set"));
  const daemon = up(declare(["added", "kept"]));
  await daemon.until("it warns", () => daemon.outputTail.includes("warning"), {
    timeoutMs: POLLING.timeout,
  });
  await changeFlag("unset");
  await whileUp(daemon, async () => {
    expect([await listBuckets(), await isProblemShown()]).toEqual([["kept"], true]);
  });
});
