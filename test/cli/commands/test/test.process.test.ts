import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { startCluster } from "../../../../agent/testing/index.ts";
import { connectSdk } from "../../../agent/testing/sdk-client.ts";
import { KELP_SCRIPT } from "../../../harness/kelp-script.ts";

const SLOW = { timeout: 120_000 };
const KEYS = { accessKey: "test", secretKey: "test-secret" };

/** Commits to a public bucket, and takes a 412 for another writer's commit. */
const COMMIT = `
  const send = (key, options) => fetch(process.env.AWS_ENDPOINT_URL + "/table/" + key, options);
  const commit = () => send("commit", { method: "PUT", headers: { "if-none-match": "*" } });
  if (process.argv[2] === "check") process.exit((await send("commit")).headers.has("etag") && process.env.KELP_COMMAND_STATUS === "3" ? 1 : 0);
  const { status } = await commit().catch(commit);
  process.exit({ 200: 0, 412: 3 }[status] ?? 1);
`;

let directory = "";
beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), "kelp-test-"));
  await writeFile(join(directory, "commit.mjs"), COMMIT);
});
afterAll(() => rm(directory, { recursive: true }));

function run(program: string, args: readonly string[]) {
  const { npm_command: _, ...env } = process.env;
  return new Promise<{ status: unknown; stdout: string; stderr: string }>((resolve) => {
    execFile(program, args, { cwd: directory, env }, (error, stdout, stderr) =>
      resolve({ status: error?.code ?? 0, stdout, stderr }),
    );
  });
}

const kelpTest = (...args: string[]) => run(process.execPath, [KELP_SCRIPT, "test", ...args]);

function start(...args: string[]) {
  const env = { ...process.env, KELP_ACCESS_KEY: KEYS.accessKey, KELP_SECRET_KEY: KEYS.secretKey };
  const child = spawn(process.execPath, [KELP_SCRIPT, "test", ...args], { env, cwd: directory });
  onTestFinished(() => void child.kill("SIGKILL"));
  return child;
}

test.for([
  [["--", "sh", "-c", "exit 7"], 7],
  [["--", "sh", "-c", "kill -TERM $$"], 143],
  [["--", "no-such-program"], 127],
  [["--check", "exit 5", "--", "true"], 5],
  [["--explore"], 2],
  [["--fault", "drop:PutObject", "--", "true"], 2],
  [["--explore", "--", "true"], 1],
  [["--explore", "--", "false"], 1],
] as const)("kelp test %j", SLOW, async ([args, status]) => {
  expect(await kelpTest(...args)).toMatchObject({ status });
});

test("--explore tells wrong data from giving up, and its command replays it", SLOW, async () => {
  const { status, stdout } = await kelpTest(
    ...["--bucket", "table:public", "--explore", "--check", "node commit.mjs check"],
    ...["--", "node", "commit.mjs"],
  );
  expect(status).toBe(1);
  expect(stdout.match(/^WRONG DATA.*/gm)).toEqual([
    expect.stringMatching(/drop-response:PutObject:1$/),
  ]);
  expect(stdout).toMatch(/^GAVE UP.*internal-error:PutObject:1$/m);
  const [replay = ""] = /^.* test --fault drop-response.*$/m.exec(stdout) ?? [];
  expect(await run("sh", ["-c", replay])).toMatchObject({ status: 3 });
});

test(
  "--explore reports a command with leftover state, unless --reset removes it",
  SLOW,
  async () => {
    const command = ["--", "sh", "-c", "mkdir state && { node commit.mjs; true; }"];
    const options = ["--bucket", "table:public", "--explore"];
    const flaky = await kelpTest(...options, ...command);
    expect(flaky).toMatchObject({ status: 1, stdout: expect.not.stringContaining("--fault") });
    expect(await kelpTest(...options, "--reset", "rmdir state", ...command)).toMatchObject({
      status: 0,
    });
  },
);

test.for([[[]], [["--explore"]]])(
  "SIGTERM ends the command with %j",
  SLOW,
  async ([options = []]) => {
    const pidFile = join(directory, `pid${options.length}`);
    const kelp = start(...options, "--", "sh", "-c", `echo $$ > ${pidFile}; exec sleep 600`);
    const readPid = async () => /^(\d+)\n/.exec(await readFile(pidFile, "utf8"))?.[1];
    const pid = await vi.waitUntil(() => readPid().catch(() => undefined), SLOW);
    kelp.kill("SIGTERM");
    expect(await once(kelp, "exit")).toEqual([143, null]);
    expect(() => process.kill(Number(pid), 0)).toThrow();
  },
);

test("the HTTP interface injects faults, lists requests and resets", SLOW, async () => {
  const kelp = start("--port", "0", "--bucket", "photos");
  const [output] = await once(kelp.stdout, "data");
  const [endpoint = ""] = /http:\/\/127\.0\.0\.1:\d+/.exec(String(output)) ?? [];
  const s3 = connectSdk({ endpoint, region: "us-east-1", ...KEYS });
  const control = (method: string, path: string, body?: string, secret = KEYS.secretKey) => {
    const headers = { authorization: `Bearer ${secret}` };
    return fetch(`${endpoint}/_kelp/${path}`, { method, headers, body: body ?? null });
  };
  const object = { Bucket: "photos", Key: "a" };
  const fault = '{"type": "late-write"}';

  for (const [method, path] of [
    ["POST", "faults"],
    ["POST", "reset"],
    ["GET", "requests"],
  ] as const)
    expect((await control(method, path, undefined, "wrong")).status).toBe(401);
  for (const body of ["", "null", "[]", '{"type": "x"}', '{"__proto__": 1}', fault.padEnd(1 << 20)])
    expect((await control("POST", "faults", body)).status).toBe(400);
  expect((await control("POST", "faults", fault)).status).toBe(204);
  await expect(s3.putObject({ ...object, Body: "1" })).rejects.toThrow();
  await control("DELETE", "faults");
  expect(await (await control("GET", "requests")).json()).toMatchObject([
    { operation: "PutObject", ordinal: 1, key: "a", fault: "late-write", status: 200 },
  ]);

  await control("POST", "faults", '{"type": "slow-down"}');
  await control("POST", "reset");
  expect(await (await control("GET", "requests")).json()).toEqual([]);
  await expect(s3.getObject(object)).rejects.toMatchObject({ name: "NoSuchKey" });
  kelp.kill("SIGINT");
  expect(await once(kelp, "exit")).toEqual([0, null]);
});

test("the check runs without the faults that the command has injected", SLOW, async () => {
  const script = (path: string, options: string) =>
    `fetch(process.env.AWS_ENDPOINT_URL + "${path}", ${options}).then(({ ok }) => process.exit(+!ok))`;
  const headers = '{ authorization: "Bearer " + process.env.AWS_SECRET_ACCESS_KEY }';
  const body = JSON.stringify('{"type": "slow-down"}');
  const inject = script("/_kelp/faults", `{ method: "POST", headers: ${headers}, body: ${body} }`);
  const check = `node -e '${script("/table/key", '{ method: "PUT" }')}'`;
  const args = ["--bucket", "table:public", "--check", check, "--", "node", "-e", inject];
  expect(await kelpTest(...args)).toMatchObject({ status: 0 });
});

test("the library has no HTTP interface", SLOW, async () => {
  await using cluster = await startCluster({ osds: 1 });
  const headers = { authorization: `Bearer ${cluster.secretKey}` };
  expect((await fetch(`${cluster.endpoint}/_kelp/requests`, { headers })).status).toBe(400);
});
