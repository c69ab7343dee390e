/** Restores that are revoked, cancelled and rate-limited (invariant A18). Each test has its own user. */
import { setTimeout as delay } from "node:timers/promises";
import { beforeAll, expect, test } from "vitest";
import { keyPath } from "../../../agent/layout/layout.ts";
import { readKeyring } from "../../../cluster/auth/key-file.ts";
import { loginOf } from "../../../cluster/coordination/identity.ts";
import { RUNNING_RESTORES_PATH } from "../../../cluster/coordination/paths.ts";
import { runInProcess } from "../../cli/kelp-command.ts";
import type { S3Caller } from "../../gateway/s3/handlers/s3-caller.ts";
import { useLocalCluster } from "../../harness/cluster/local-cluster.ts";
import {
  apiClient,
  CookieClient,
  createUser,
  keyPairOf,
  signingClient,
} from "../api/api-client.ts";

const cluster = useLocalCluster("--monitors", "1", "--osds", "1", "--no-nbd", "--no-nfs");
const POLL = { timeout: 30_000 };
/** At one request per second, a restore of these outlasts each step of a test. */
const KEY_COUNT = 40;

const api = (user: string) => apiClient(cluster.info.dashboard, user);
const s3 = (user: string) => signingClient(cluster.info.s3.endpoint, user);
const countKeys = async (user: string) => (await s3(user).get(`/${user}`)).all("Key").length;
const listRunning = async (client: S3Caller) => JSON.parse((await client.get("/v1/restores")).text);
const post = async (client: S3Caller, input: object) =>
  JSON.parse((await client.post("/v1/restores", JSON.stringify(input))).text);

async function kelp(line: string) {
  const args = [...line.split(" "), "--json", "--dir", cluster.info.dir];
  const { out, err, exitCode } = await runInProcess(args);
  expect(exitCode, `${line}: ${err}`).toBe(0);
  return JSON.parse(out);
}

async function setLimits(user: string, requestsPerSecond: number, bytesPerSecond = 0) {
  const rateLimit = { requestsPerSecond, bytesPerSecond };
  await api("root").send("PATCH", `/v1/users/${user}`, JSON.stringify({ rateLimit }));
}

/** Creates a user and its bucket, and returns a restore that deletes all objects but the first. */
async function prepare(user: string, firstBody = "old") {
  await createUser(cluster, user);
  await expect.poll(async () => (await s3(user).put(`/${user}`)).status, POLL).toBe(200);
  await kelp(`bucket set ${user} --history 7d`);
  await s3(user).put(`/${user}/first`, firstBody);
  // Changes in the same millisecond have no time between them.
  const atMs = await delay(5).then(Date.now);
  await delay(5);
  for (let key = 0; key < KEY_COUNT; key++) await s3(user).put(`/${user}/${key}`, "new");
  return { target: `s3://${user}`, atMs, deletesNewer: true, confirm: true };
}

async function waitForEnd(client: S3Caller, id: string) {
  for (;;) {
    const job = JSON.parse((await client.get(`/v1/restores/${id}`)).text);
    if (job.id === undefined || job.report) return job;
  }
}

beforeAll(() => createUser(cluster, "root", "--admin"), 120_000);

test("revoking a stolen key stops its restore, and the review lists the user's restores", async () => {
  const input = await prepare("ann", "x".repeat(1_000));
  const stolen = await kelp("user key create ann");
  const thief = apiClient(cluster.info.dashboard, "", stolen);
  await setLimits("ann", 1, 1);
  await expect.poll(async () => (await thief.get("/v1/account")).status, POLL).toBe(200);
  const { id } = await post(thief, input);
  const other = await post(api("ann"), { ...input, deletesNewer: false, to: "s3://ann-copy" });
  const { review } = await kelp(`user key rm ann ${stolen.accessKey} --compromised --yes`);
  expect(review).toContainEqual(expect.stringMatching(/s3:\/\/ann .*--delete/));
  expect(review).toContainEqual(expect.stringMatching(/s3:\/\/ann-copy.* ann-api/));
  await setLimits("ann", 0);
  expect(await waitForEnd(api("ann"), id)).toMatchObject({ code: "AccessDenied" });
  expect(await countKeys("ann")).toBeGreaterThan(1);
  expect(await waitForEnd(api("ann"), other.id)).toMatchObject({ report: { restored: 1 } });
  const readLog = async () => (await api("root").get("/v1/log/security")).text;
  await expect.poll(readLog, POLL).toContain("history.restore");
});

test("a suspension stops a restore, even if the admin API sees only the resumed user", async () => {
  const input = await prepare("bob");
  await setLimits("bob", 1);
  const { id } = await post(api("bob"), input);
  const pid = await cluster.pidOf("mon.1.admin");
  process.kill(pid, "SIGSTOP");
  try {
    for (const option of ["--suspend", "--no-suspend"]) await kelp(`user set bob ${option}`);
  } finally {
    process.kill(pid, "SIGCONT");
  }
  await setLimits("bob", 0);
  expect(await waitForEnd(api("bob"), id)).toMatchObject({ code: "Cancelled" });
  expect(await countKeys("bob")).toBeGreaterThan(1);
});

test("only its user and admins see and cancel a restore", async () => {
  const input = await prepare("cat");
  await createUser(cluster, "eve");
  await setLimits("cat", 1);
  for (const canceller of ["cat", "root"]) {
    const { id } = await post(api("cat"), input);
    const running = [{ id, userId: "cat", accessKey: "cat-api", deletesNewer: true }];
    await expect.poll(() => listRunning(api(canceller)), POLL).toMatchObject(running);
    expect(await listRunning(api("eve"))).toEqual([]);
    expect((await api("eve").delete(`/v1/restores/${id}`)).status).toBe(404);
    expect((await api(canceller).delete(`/v1/restores/${id}`)).status).toBe(204);
    expect(await waitForEnd(api("cat"), id)).toMatchObject({ code: "Cancelled" });
  }
  await setLimits("cat", 0);
  expect(await countKeys("cat")).toBeGreaterThan(1);
});

test("a corrupt record stops its restore, and does not block a revocation", async () => {
  const input = await prepare("hal");
  await setLimits("hal", 1);
  const { id } = await post(api("hal"), input);
  await expect.poll(() => listRunning(api("hal")), POLL).toMatchObject([{ id }]);
  const auth = `--auth digest:${loginOf(await readKeyring(keyPath(cluster.directory)), "owner")}`;
  await kelp(`znode create ${RUNNING_RESTORES_PATH}/stray junk ${auth}`);
  const { accessKey } = await kelp("user key create hal");
  await kelp(`user key rm hal ${accessKey} --compromised --yes`);
  await kelp(`znode set ${RUNNING_RESTORES_PATH}/${id} junk ${auth}`);
  expect(await waitForEnd(api("hal"), id)).toMatchObject({ code: "Cancelled" });
  expect(await countKeys("hal")).toBeGreaterThan(1);
});

test("signing out stops nothing", async () => {
  const input = await prepare("dan");
  await setLimits("dan", 1);
  const browser = new CookieClient(cluster.info.dashboard);
  await browser.signIn(keyPairOf("dan"));
  const { id } = (await browser.send("POST", "/v1/restores", input)).json;
  expect((await browser.send("DELETE", "/v1/session")).status).toBe(204);
  await setLimits("dan", 0);
  expect(await waitForEnd(api("dan"), id)).toMatchObject({ report: { deleted: KEY_COUNT } });
  await expect.poll(() => listRunning(api("root")), POLL).toEqual([]);
});

test("a user's copy obeys its bandwidth limit, and an operator's does not", async () => {
  const { target, atMs } = await prepare("fay", "x".repeat(1 << 20));
  const copyAs = async (user: string, to: string) =>
    await waitForEnd(api(user), (await post(api(user), { target, atMs, to, confirm: true })).id);
  await setLimits("fay", 0, 256 << 10);
  const startMs = performance.now();
  expect(await copyAs("fay", "s3://fay-own")).toMatchObject({ report: { bytes: 1 << 20 } });
  // The first second's share is a burst.
  expect(performance.now() - startMs).toBeGreaterThanOrEqual(3_000);
  for (const user of ["fay", "root"]) await setLimits(user, 1, 1);
  expect(await copyAs("root", "s3://fay-admin")).toMatchObject({ report: { bytes: 1 << 20 } });
  const line = `restore ${target} --at ${new Date(atMs).toISOString()} --to s3://fay-cli`;
  expect(await kelp(line)).toMatchObject({ bytes: 1 << 20 });
});

test("an admin can suspend its own user, which ends its sessions", async () => {
  await createUser(cluster, "gil", "--admin");
  const browser = new CookieClient(cluster.info.dashboard);
  await browser.signIn(keyPairOf("gil"));
  const suspension = JSON.stringify({ isSuspended: true });
  expect((await api("gil").send("PATCH", "/v1/users/gil", suspension)).status).toBe(200);
  await kelp("user set gil --no-suspend");
  await expect.poll(async () => (await api("gil").get("/v1/account")).status, POLL).toBe(200);
  expect((await browser.send("GET", "/v1/account")).status).toBe(403);
});
