/** `kelp s3` and `kelp env` as shell commands, against a cluster from `kelp up`. */
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { listHolders } from "../../../../admin/view/fragments.ts";
import type { ObjectLocation } from "../../../../admin/view/schemas.ts";
import { assertDefined } from "../../../../cluster/base/assert.ts";
import { type Daemon, spawnKelp } from "../../../harness/cluster/daemon.ts";
import { waitFor } from "../../../harness/cluster/wait.ts";
import { KELP_SCRIPT } from "../../../harness/kelp-script.ts";
import { useTemporaryDirectory } from "../../../harness/temporary-directory.ts";

const MIB = 1 << 20;
const START_TIMEOUT_MS = 120_000;

const directory = useTemporaryDirectory(beforeAll);
const { PATH } = process.env;
const env = { PATH, HOME: directory, KELP_DIR: join(directory, "cluster") };
let up: Daemon | undefined;

/** Runs a script in which `kelp` is the CLI, and returns its standard output. */
async function shell(script: string): Promise<string> {
  const prelude = `node() { "${process.execPath}" "$@"; }; kelp() { node "${KELP_SCRIPT}" "$@"; }`;
  return (await promisify(execFile)("sh", ["-ec", `${prelude}\n${script}`], { env })).stdout;
}

/** Runs JavaScript with an AWS SDK client that only `kelp env` has configured. */
function withSdk(code: string): Promise<string> {
  return shell(`
    export AWS_PROFILE=other AWS_SESSION_TOKEN=stale AWS_ENDPOINT_URL_S3=http://127.0.0.1:1
    eval "$(kelp env)"
    node --input-type=module -e '
      const s3 = new (await import("@aws-sdk/client-s3")).S3();
      const Bucket = "demo";
      process.stdout.write(String(${code}))'`);
}

beforeAll(async () => {
  up = spawnKelp(["up", "--dir", env.KELP_DIR, "--port", "0", "--monitors", "1", "--osds", "3"]);
  await up.waitForLine(/Ready/);
  await shell(`
    kelp bucket create demo
    echo hello | kelp s3 cp - s3://demo/small
    head -c 18M /dev/urandom | tee ~/large | kelp s3 cp --part-size 5MiB - s3://demo/large`);
}, START_TIMEOUT_MS);
afterAll(() => up?.kill("SIGINT"), START_TIMEOUT_MS);

test("streams through pipes, and ignores keys that are meant for another server", async () => {
  const script = `
    export AWS_ACCESS_KEY_ID=other AWS_SECRET_ACCESS_KEY=other
    kelp s3 cp s3://demo/large - | cmp - ~/large
    { kelp s3 cat s3://demo/large 2>&3; echo "exit $?" >&3; } 3>~/status | head -c 1 >/dev/null
    cat ~/status`;
  expect(await shell(script)).toBe("exit 0\n");
});

test("kelp env configures the AWS SDK", async () => {
  const body = '(await s3.getObject({ Bucket, Key: "small" })).Body';
  expect(await withSdk(`await ${body}.transformToString()`)).toBe("hello\n");
});

test("Ctrl-C aborts an upload that is waiting for input", async () => {
  const countUploads = () =>
    withSdk("(await s3.listMultipartUploads({ Bucket })).Uploads?.length ?? 0");
  const child = spawn(process.execPath, [KELP_SCRIPT, "s3", "cp", "-", "s3://demo/stalled"], {
    env,
  });
  onTestFinished(() => void child.kill("SIGKILL"));
  const exited = once(child, "exit");
  child.stdin.on("error", () => {}).write(Buffer.alloc(9 * MIB));
  await waitFor("the upload to start", async () => (await countUploads()) === "1");
  child.kill("SIGINT");
  expect(await exited).toEqual([130, null]);
  expect(await countUploads()).toBe("0");
});

test("locate names the stripes that hold each byte range", async () => {
  const locate = async (args: string): Promise<ObjectLocation> =>
    JSON.parse(await shell(`kelp s3 locate --json ${args}`));
  expect(await locate("s3://demo/small")).toMatchObject({
    stripeCount: 0,
    pieces: [{ role: "index", pool: "gateway.index", length: 6 }],
  });
  const { stripeCount, pieces } = await locate("s3://demo/large --limit 3");
  expect(stripeCount).toBe(7);
  expect(pieces.map(({ offset, length }) => `${offset / MIB}+${length / MIB}`)).toEqual([
    ...["0+0", "0+4", "4+1", "5+4"],
  ]);
  const { pool, object, pg, acting } = pieces[3] ?? {};
  const raw = await shell(`
    kelp object get ${pool} ${object} - | cmp -n ${4 * MIB} - ~/large 0 ${5 * MIB}
    kelp pg map --pool ${pool} --object ${object} --json`);
  expect(JSON.parse(raw)).toMatchObject({ pg, acting: { osds: acting } });
  await expect(locate("s3://demo/none")).rejects.toThrow("does not exist");
  await expect(locate("s3://none/none")).rejects.toThrow("Bucket none does not exist");
});

test("locate, pg info and df show an erasure-coded storage class", async () => {
  const json = async (args: string) => JSON.parse(await shell(`kelp ${args} --json`));
  const { storedBytes } = await json("df");
  await shell(`
    kelp pool create coded 1 --erasure 2+1
    kelp gateway class set CODED coded
    kelp s3 cp ~/large s3://demo/coded --storage-class CODED`);
  const { pieces }: ObjectLocation = await json("s3 locate s3://demo/coded");
  const stripe = assertDefined(pieces[1], "the first stripe");
  const [first, second, parity] = listHolders(stripe);
  expect(await shell("kelp s3 locate s3://demo/coded")).toContain(
    ` ${first},${second} + ${parity} `,
  );
  expect(await shell(`kelp pg info ${stripe.pg}`)).toMatch(new RegExp(`parity 1 +osd.${parity}\n`));
  await expect
    .poll(() => json("df"), { timeout: 30_000, interval: 500 })
    .toMatchObject({
      storedBytes: storedBytes + 18 * MIB,
      pools: expect.arrayContaining([
        expect.objectContaining({ erasure: { k: 2, m: 1 }, usedBytes: 27 * MIB }),
      ]),
    });
});
