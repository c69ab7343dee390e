/** The history of buckets in the CLI and the admin API. Each test has its own buckets. */
import { setTimeout as delay } from "node:timers/promises";
import { beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { OperationContext } from "../../../admin/core/context.ts";
import { runOperation } from "../../../admin/core/operation.ts";
import type { HistoryEntry } from "../../../admin/history/provider.ts";
import { purgeHistory, restore, setHistory } from "../../../admin/restore/operations.ts";
import { EXIT_CODE } from "../../../cli/args/errors.ts";
import { withContext } from "../../../cli/connect/controller.ts";
import { runProgram } from "../../../cli/program.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import { BucketRestore } from "../../../gateway/history/restore.ts";
import { runInProcess } from "../../cli/kelp-command.ts";
import type { S3Caller } from "../../gateway/s3/handlers/s3-caller.ts";
import { useLocalCluster } from "../../harness/cluster/local-cluster.ts";
import { apiClient, createUser, signingClient } from "../api/api-client.ts";

const cluster = useLocalCluster("--monitors", "1", "--osds", "1", "--no-nbd", "--no-nfs");
const POLL = { timeout: 30_000 };

const run = (line: string) => runInProcess([...line.split(" "), "--dir", cluster.info.dir]);
const api = (user: string) => apiClient(cluster.info.dashboard, user);
const s3 = (user = "ann") => signingClient(cluster.info.s3.endpoint, user);
const iso = (wallMs: number) => new Date(wallMs).toISOString();
const json = async (line: string) => JSON.parse(await kelp(`${line} --json`));

async function kelp(line: string): Promise<string> {
  const { out, err, exitCode } = await run(line);
  expect(exitCode, `${line}: ${err}`).toBe(0);
  return out;
}

/** Gateways cache a bucket's record for a second. */
const expectText = (path: string, text: string, user?: string) =>
  expect.poll(async () => (await s3(user).get(path)).text, POLL).toBe(text);
const listKeys = async (bucket: string) => (await s3().get(`/${bucket}`)).all("Key");

/** Returns a time between the previous and the next request. */
async function mark(): Promise<number> {
  const wallMs = await delay(5).then(Date.now);
  return await delay(5, wallMs);
}

/** Creates a bucket with history, and returns a time at which its keys contained "old". */
async function fill(bucket: string, keys = ["a"], user = "ann"): Promise<number> {
  await expect.poll(async () => (await s3(user).put(`/${bucket}`)).status, POLL).toBe(200);
  await kelp(`bucket set ${bucket} --history 7d`);
  for (const key of keys) expect((await s3(user).put(`/${bucket}/${key}`, "old")).status).toBe(200);
  return await mark();
}

async function destroy(bucket: string, user = "ann"): Promise<void> {
  await s3(user).delete(`/${bucket}/a`);
  expect((await s3(user).delete(`/${bucket}`)).status).toBe(204);
}

/** Returns the finished job, or the error. */
async function restoreAs(client: S3Caller, input: object) {
  let job = JSON.parse((await client.post("/v1/restores", JSON.stringify(input))).text);
  while (job.id && !job.report) job = JSON.parse((await client.get(`/v1/restores/${job.id}`)).text);
  return job;
}

async function browseAs(client: S3Caller, target: string, atMs: number, after = "") {
  const query = new URLSearchParams({ target, atMs: `${atMs}`, after });
  return JSON.parse((await client.get(`/v1/history/entries?${query}`)).text);
}

async function readTimelineAs(client: S3Caller, target: string) {
  const query = new URLSearchParams({ target });
  return JSON.parse((await client.get(`/v1/history/timeline?${query}`)).text);
}

async function expectRefusal(client: S3Caller, target: string, atMs: number, code: string) {
  expect(await browseAs(client, target, atMs)).toMatchObject({ code });
  expect(await restoreAs(client, { target, atMs })).toMatchObject({ code });
}

/** Runs the command that some output suggests. */
const runPrinted = (text: string) => kelp(/^ {2}kelp (.*)$/m.exec(text)?.[1] ?? "");

beforeAll(async () => {
  await createUser(cluster, "root", "--admin");
  for (const name of ["ann", "bob"]) await createUser(cluster, name);
}, 120_000);

describe("kelp restore", () => {
  test("accepts each listed time, previews, and prints a command that undoes it", async () => {
    const atMs = await fill("times", ["dir/a"]);
    await s3().put("/times/dir/a", "newer");
    await mark();
    await s3().delete("/times/dir/a");
    await s3().put("/times/dir/b", "added");
    const times = (await kelp("history s3://times/dir/a")).match(/^\S+Z/gm) ?? [];
    expect(times).toHaveLength(3);
    const line = `restore s3://times/dir/ --at ${iso(atMs)} --delete`;
    expect(await json(`${line} --dry-run`)).toMatchObject({ restored: 1, deleted: 1 });
    expect(await listKeys("times")).toEqual(["dir/b"]);
    const output = await kelp(line);
    expect(await listKeys("times")).toEqual(["dir/a"]);
    await runPrinted(output);
    expect(await listKeys("times")).toEqual(["dir/b"]);
    for (const [index, text] of ["old", "newer"].entries()) {
      await kelp(`restore s3://times/dir/a --at ${times[index]}`);
      await expectText("/times/dir/a", text);
    }
    await kelp(`restore s3://times/dir/a --at ${times[2]} --delete`);
    expect(await listKeys("times")).toEqual(["dir/b"]);
  });

  test("prints a command that resumes it", async () => {
    const atMs = await fill("resumed", ["dir/a"]);
    const spy = vi.spyOn(restore, "run");
    onTestFinished(() => spy.mockRestore());
    spy.mockRejectedValueOnce(new OperationError("INTERRUPTED", "interrupted"));
    await runPrinted(
      (await run(`restore s3://resumed/dir/ --at ${iso(atMs)} --to s3://made/x`)).err,
    );
    await expectText("/made/x/a", "old");
    const settings = { historyMs: 7 * 86_400_000 };
    expect(await json("bucket info made")).toMatchObject({ owner: "ann", settings });
  });

  test("changes nothing after bad input, and fails if an object does", async () => {
    const atMs = await fill("input", ["dir/a"]);
    const at = `--at ${iso(atMs)}`;
    for (const [line, exitCode] of [
      [`input ${at}`, EXIT_CODE.usage],
      ["s3://input", EXIT_CODE.usage],
      [`s3://input --at ${iso(atMs + 3_600_000)}`, EXIT_CODE.usage],
      [`s3://input ${at} --to volume:never`, EXIT_CODE.usage],
      [`s3://input ${at} --to s3://NEVER`, EXIT_CODE.usage],
      [`s3://input ${at} --to s3://never/${"x".repeat(1_022)}`, EXIT_CODE.usage],
      [`s3://input ${at} --to s3://never --dry-run`, EXIT_CODE.ok],
      ["s3://input --at yesterday --to s3://never", EXIT_CODE.rejected],
      [`s3://input/dir ${at} --delete`, EXIT_CODE.rejected],
      [`s3://input/typo/ ${at} --to s3://input/dir/ --delete`, EXIT_CODE.rejected],
    ] as const)
      expect((await run(`restore ${line}`)).exitCode, line).toBe(exitCode);
    expect(await listKeys("input")).toEqual(["dir/a"]);
    expect((await s3().get("/never")).status).toBe(404);
    await fill("sealed", []);
    const rule = `<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>
      <SSEAlgorithm>AES256</SSEAlgorithm>
    </ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>`;
    await s3().put("/sealed?encryption", rule);
    const { out, exitCode } = await run(`restore s3://input ${at} --to s3://sealed --json`);
    expect([JSON.parse(out).failed, exitCode]).toEqual([1, EXIT_CODE.failure]);
  });

  test("finds the right one of two buckets with the same name", async () => {
    const firstMs = await fill("twice");
    await destroy("twice");
    await fill("twice", []);
    await s3().put("/twice/a", "second");
    const secondMs = await mark();
    await destroy("twice");
    await kelp(`restore s3://twice --at ${iso(firstMs)}`);
    await expectText("/twice/a", "old");
    await kelp(`restore s3://twice --at ${iso(secondMs)}`);
    await expectText("/twice/a", "second");
    expect((await json("history purge s3://twice --before now --yes")).bytes).toBeGreaterThan(0);
    await kelp("history purge s3://twice --yes");
    const subjects = JSON.parse((await api("ann").get("/v1/history?kind=bucket&name=twice")).text);
    expect(subjects).toMatchObject([{ bytes: 0 }]);
    await expectText("/twice/a", "second");
  });

  test("restores a version by the ID that the s3 commands use", async () => {
    const owner = signingClient(cluster.info.s3.endpoint, "default", cluster.info.s3);
    await owner.put("/versions");
    await kelp("bucket set versions --history 1d --versioning");
    for (const text of ["one", "three"]) await owner.put("/versions/a", text);
    const [, { versionId }] = await json("s3 ls versions --versions");
    const source = `s3://versions/a --version-id ${versionId}`;
    await kelp(`s3 cp ${source} s3://versions/b`);
    const shared = await (await fetch(await kelp(`s3 share ${source}`))).text();
    const copies = [await kelp(`s3 cat ${source}`), await kelp("s3 cat versions/b"), shared];
    expect(copies).toEqual(["one", "one", "one"]);
    await kelp(`s3 rm ${source}`);
    const entries: HistoryEntry[] = await json("history s3://versions/a");
    expect(entries.filter((each) => each.isNoncurrent)).toMatchObject([{ versionId }]);
    await kelp(`restore ${source}`);
    expect(await kelp("s3 cat versions/a")).toBe("one");
  });
});

describe("the admin API", () => {
  test("lists a past folder in pages", async () => {
    const names = Array.from({ length: 99 }, (_, index) => `d/${100 + index}`);
    const atMs = await fill("pages", [...names, "d/x/1", "d/x/2", "d/y", "d/z", "e"]);
    await s3().delete("/pages/d/y");
    for (const key of ["d/z", "d/zz"]) await s3().put(`/pages/${key}`, "newer");
    const { entries, next } = await browseAs(api("ann"), "s3://pages/d/", atMs);
    expect(entries).toEqual([...names.map((key) => ({ key, size: 3 })), { key: "d/x/" }]);
    expect(await browseAs(api("ann"), "s3://pages/d/", atMs, next)).toEqual({
      entries: [
        { key: "d/y", size: 3, change: "deleted" },
        { key: "d/z", size: 3, change: "changed" },
      ],
    });
  });

  test("offers the times that undo an overwrite and a deletion", async () => {
    const target = "s3://timeline/a";
    await fill("timeline", ["a", "b"]);
    await s3().put("/timeline/a", "newer");
    await mark();
    await s3().delete("/timeline/a");
    const { points, isComplete } = await readTimelineAs(api("ann"), target);
    expect([points.length, isComplete]).toEqual([2, true]);
    for (const [index, text] of ["newer", "old"].entries()) {
      await restoreAs(api("ann"), { target, atMs: points[index].atMs, confirm: true });
      await expectText("/timeline/a", text);
    }
  });

  test("applies a quota that was set after its first restore", async () => {
    await createUser(cluster, "cat");
    const input = { target: "s3://quota/a", atMs: await fill("quota", ["a"], "cat") };
    const copyTo = (key: string) => restoreAs(api("cat"), { ...input, to: `s3://quota/${key}` });
    expect(await copyTo("b")).toMatchObject({ report: { restored: 1 } });
    await kelp("user set cat --max-objects 2");
    expect(await copyTo("c")).toMatchObject({ code: "QuotaExceeded" });
  });

  test("bounds a user's restores, which outlast their requests", async () => {
    const body = JSON.stringify({ target: "s3://slow", atMs: await fill("slow") });
    await s3().delete("/slow/a");
    const pid = await cluster.pidOf("osd.0");
    process.kill(pid, "SIGSTOP");
    const requests = Array.from({ length: 5 }, () => api("ann").post("/v1/restores", body));
    const responses = await Promise.all(requests).finally(() => process.kill(pid, "SIGCONT"));
    expect(responses.map(({ status }) => status).sort()).toEqual([202, 202, 202, 202, 429]);
    for (const { text } of responses.filter(({ status }) => status === 202)) {
      const read = async () => (await api("ann").get(`/v1/restores/${JSON.parse(text).id}`)).text;
      await expect.poll(read, POLL).toContain('"report"');
    }
    await expectText("/slow/a", "old");
  });
});

describe("authorization", () => {
  test("only the owner and admins read or restore", async () => {
    const [target, atMs] = ["s3://private", await fill("private")];
    await kelp("bucket grant private --user bob --write");
    const rootS3Key = signingClient(cluster.info.dashboard, "root");
    const expectNoAccess = async (client: S3Caller, target: string, code: string) => {
      await expectRefusal(client, target, atMs, code);
      expect(await readTimelineAs(client, target)).toMatchObject({ code });
    };
    for (const client of [api("bob"), rootS3Key]) await expectNoAccess(client, target, "NOT_FOUND");
    const scopedKey = await json("user key create ann --bucket private");
    await createUser(cluster, "viewer", "--role", "read-only");
    const key = { accessKey: "csi", secretKey: "s".repeat(32) };
    await kelp(`user provisioner csi --access-key csi --secret-key ${key.secretKey}`);
    const provisioner = apiClient(cluster.info.dashboard, "", key);
    await expect.poll(async () => (await provisioner.get("/v1/session")).status, POLL).toBe(200);
    for (const client of [
      apiClient(cluster.info.dashboard, "", scopedKey),
      api("viewer"),
      provisioner,
    ])
      await expectNoAccess(client, target, "AccessDenied");
    for (const other of ["volume:web", "fs:shared"])
      await expectNoAccess(api("ann"), other, "AccessDenied");
    for (const user of ["ann", "root"]) {
      const { id, report } = await restoreAs(api(user), { target, atMs, confirm: true });
      expect(report).toMatchObject({ usedMs: atMs });
      expect((await rootS3Key.get(`/v1/restores/${id}`)).status).toBe(404);
    }
  });

  test("a later owner of the name neither sees nor receives the history", async () => {
    const [target, atMs] = ["s3://taken", await fill("taken")];
    await destroy("taken");
    await fill("taken", [], "bob");
    await expectRefusal(api("bob"), target, atMs, "BEFORE_HISTORY");
    expect((await api("bob").get("/v1/history?kind=bucket")).text).not.toContain("removedAtMs");
    const refusal = { code: "EXISTS" };
    expect(await restoreAs(api("root"), { target, atMs })).toMatchObject(refusal);
    expect(await restoreAs(api("ann"), { target, atMs, to: target })).toMatchObject(refusal);
    await restoreAs(api("ann"), { target, atMs, to: "s3://rescued" });
    await expectText("/rescued/a", "old");
  });

  test("a restore into another owner's bucket needs a confirmation that names both", async () => {
    const [target, to, atMs] = ["s3://payroll", "s3://payroll-old", await fill("payroll")];
    const input = { target, to, atMs };
    await createUser(cluster, "eve");
    await fill("payroll-old", [], "bob");
    const { exitCode, err } = await run(`restore ${target} --at ${iso(atMs)} --to ${to}`);
    expect([exitCode, err]).toEqual([EXIT_CODE.rejected, expect.stringMatching(/ann .* bob/)]);
    expect(await restoreAs(api("root"), input)).toMatchObject({ code: "UNCONFIRMED" });

    // The destination changes hands while the question is open.
    const questions: string[] = [];
    const line = `restore ${target} --at ${iso(atMs)} --to ${to} --dir ${cluster.info.dir}`;
    const answered = runProgram("0", line.split(" "), async (question) => {
      if (questions.push(question) > 1) return false;
      await destroy("payroll-old", "bob");
      await fill("payroll-old", [], "eve");
      return true;
    });
    await expect(answered).rejects.toMatchObject({ code: "REJECTED" });
    expect(questions[1]).toMatch(/ann .* eve/);
    const confirm = (shownWarnings?: string) =>
      restoreAs(api("root"), { ...input, confirm: true, shownWarnings });
    expect(await confirm(questions[0])).toMatchObject({ code: "UNCONFIRMED" });
    expect((await s3("eve").get("/payroll-old/a")).status).toBe(404);
    expect(await confirm(questions[1])).toMatchObject({ report: { restored: 1 } });
  });

  test.each(["created", "replaced"])(
    "a destination that is %s after the check receives nothing",
    async (change) => {
      const [name, atMs] = [`race-${change}`, await fill(`source-${change}`)];
      if (change === "replaced") await fill(name, []);
      const { survey } = BucketRestore.prototype;
      const spy = vi.spyOn(BucketRestore.prototype, "survey");
      onTestFinished(() => spy.mockRestore());
      spy.mockImplementationOnce(async function (this: BucketRestore) {
        if (change === "replaced") await destroy(name);
        await fill(name, [], "bob");
        return await survey.call(this);
      });
      const line = `restore s3://source-${change} --at ${iso(atMs)} --to s3://${name} --yes`;
      expect((await run(line)).exitCode).not.toBe(EXIT_CODE.ok);
      expect(spy).toHaveBeenCalledOnce();
      expect((await s3("bob").get(`/${name}/a`)).status).toBe(404);
    },
  );

  test("a timeline has only the newest 100 times", async () => {
    const atMs = await fill("busy");
    for (let count = 0; count < 101; count++) await s3().put("/busy/a", `${await mark()}`);
    const { points, isComplete } = await readTimelineAs(api("ann"), "s3://busy/a");
    expect([points.length, isComplete]).toEqual([100, false]);
    expect(points[0].atMs).toBeGreaterThan(points.at(-1).atMs);
    expect(points.at(-1).atMs).toBeGreaterThan(atMs);
  });

  test("a later user with the same ID inherits no history", async () => {
    await createUser(cluster, "dan");
    await fill("gone", ["a"], "dan");
    const atMs = await fill("inherited", ["a"], "dan");
    await destroy("gone", "dan");
    await s3("dan").delete("/inherited/a");
    await kelp("user rm dan --yes");
    await createUser(cluster, "dan", "--reuse-id");
    for (const target of ["s3://gone", "s3://inherited"])
      await expectRefusal(api("dan"), target, atMs, "NOT_FOUND");
    expect((await readTimelineAs(api("dan"), "s3://inherited")).points).toEqual([]);
    expect((await readTimelineAs(api("root"), "s3://inherited")).points).toHaveLength(1);
    const byId = { target: "s3://inherited/a", versionId: "null" };
    expect(await restoreAs(api("dan"), byId)).toMatchObject({ code: "NOT_FOUND" });
    expect(await restoreAs(api("root"), byId)).toMatchObject({ report: { restored: 1 } });
  });

  test("erasing needs the operator and a confirmation, and is audited first", async () => {
    const target = "s3://erased";
    await fill("erased", ["secret", "other"]);
    const put = async (user: string, periodMs: number) =>
      (await api(user).put("/v1/history", JSON.stringify({ target, periodMs }))).status;
    const statuses = [await put("ann", 1e9), await put("root", 1e9), await put("root", 0)];
    expect(statuses).toEqual([403, 204, 403]);
    for (const line of [
      "bucket set erased --history 1d",
      `history purge ${target}`,
      `history purge ${target}/typo --yes`,
    ])
      expect((await run(line)).exitCode, line).toBe(EXIT_CODE.rejected);
    expect((await json(`history purge ${target} --before yesterday --yes`)).bytes).toBe(0);
    expect(await json(`history ${target}`)).toHaveLength(2);
    const records: string[] = [];
    await withContext({ dir: cluster.info.dir, yes: true }, async ({ session, caller }) => {
      const [signal, onAudit] = [AbortSignal.abort("stop"), (text: string) => records.push(text)];
      const context = new OperationContext(session, { ...caller, signal, onAudit });
      await expect(
        runOperation(context, purgeHistory, { target: `${target}/secret` }),
      ).rejects.toBe("stop");
      expect(await json(`history ${target}`)).toMatchObject([{ path: "other" }]);
      await expect(runOperation(context, setHistory, { target, periodMs: 0 })).rejects.toBe("stop");
    });
    expect(records).toEqual([expect.stringContaining(target), expect.stringContaining(target)]);
    expect(records.join()).not.toContain("secret");
    expect(await json(`history ${target}`)).toEqual([]);
  });
});

test("the lost index shard of a deleted bucket is an error until it is repaired", async () => {
  const atMs = await fill("shardless");
  const { "x-kelp-bucket-id": id } = (await s3().head("/shardless")).headers;
  await destroy("shardless");
  await kelp(`object rm gateway.index index.${id}.0`);
  const purge = "history purge s3://shardless --yes";
  for (const line of [
    "history s3://shardless",
    `restore s3://shardless --at ${iso(atMs)}`,
    "history purge s3://shardless/a --yes",
    purge,
  ])
    expect((await run(line)).exitCode, line).toBe(EXIT_CODE.failure);
  await run("check --repair --yes");
  await kelp(purge);
});
