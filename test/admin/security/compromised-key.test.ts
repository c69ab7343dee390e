/** Recovery from a stolen key or a stolen disk, on in-process clusters. */
import { S3 } from "@aws-sdk/client-s3";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { exportState } from "../../../admin/backup/state/export.ts";
import { restoreState } from "../../../admin/backup/state/restore.ts";
import { removeEndpoint, setEndpoint } from "../../../admin/cluster/endpoint.ts";
import { OperationContext, type Session } from "../../../admin/core/context.ts";
import { runOperation } from "../../../admin/core/operation.ts";
import { updatePlan } from "../../../admin/repository/plan.ts";
import { restore, setHistory } from "../../../admin/restore/operations.ts";
import { createOwnKey } from "../../../admin/s3/account.ts";
import { getBucket } from "../../../admin/s3/bucket-settings.ts";
import {
  createMasterKey,
  openAccounts,
  openIndex,
  openTempUrlSeal,
  updateMasterKey,
} from "../../../admin/s3/gateway.ts";
import { createRemote, removeRemote } from "../../../admin/s3/remotes.ts";
import { failOver, startReplication } from "../../../admin/s3/replication.ts";
import * as users from "../../../admin/s3/users.ts";
import { countAccountKeys, revokeCompromisedKey } from "../../../admin/security/compromised-key.ts";
import { SECRET_REGISTRY } from "../../../admin/security/secret-registry.ts";
import { LocalDaemons } from "../../../agent/testing/local-daemons.ts";
import { createMemoryStorage } from "../../../agent/testing/storage.ts";
import { assert } from "../../../cluster/base/assert.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { DAY_MS } from "../../../cluster/base/units.ts";
import { readAnnouncements } from "../../../cluster/coordination/announcements.ts";
import { openCoordinator } from "../../../cluster/coordination/identity.ts";
import { BACKUP_PLAN_PATH, PATHS } from "../../../cluster/coordination/paths.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { BucketCatalog } from "../../../gateway/store/bucket-catalog.ts";
import { readIndexTime } from "../../../gateway/store/bucket-history.ts";
import { storedSwiftSettings } from "../../../gateway/store/bucket-quota.ts";
import { readSetting } from "../../../gateway/store/buckets.ts";
import { EXPIRES, sign } from "../../gateway/swift/swift-caller.ts";

vi.setConfig({ testTimeout: 120_000, hookTimeout: 120_000 });
const POLL = { timeout: 30_000 };
const SECRET = "secret-key";
const ACCOUNT_KEY = "x-account-meta-temp-url-key-2";
const CONTAINER_KEY = "x-container-meta-temp-url-key";

async function startSite() {
  const storage = await createMemoryStorage({ osds: 1 });
  const daemons = new LocalDaemons(storage);
  const { address, zookeeper } = await daemons.start("us-east-1");
  const access = { coordinator: zookeeper, keyring: storage.keyring };
  const client = openCoordinator({ ...access, ...REAL_MACHINE, sessionTimeoutMs: 30_000 });
  const closers: (() => Promise<void>)[] = [];
  const session: Session = {
    ...access,
    client,
    machine: REAL_MACHINE,
    label: "test",
    log: SILENT_LOG,
    fail: (error) => expect.unreachable(String(error)),
    onClose: (close) => closers.push(close),
  };
  await client.connected();
  const context = new OperationContext(session, { role: "admin", author: "test" });
  const endpoint = `http://${address}`;
  return {
    context,
    endpoint,
    async putWithTempUrl(name: string, key: string) {
      const path = `/v1/AUTH_${name}/${name}/upload`;
      const query = `temp_url_sig=${sign(`PUT\n${EXPIRES}\n${path}`, key)}&temp_url_expires=${EXPIRES}`;
      return (await fetch(`${endpoint}${path}?${query}`, { method: "PUT", body: "x" })).status;
    },
    /** Reads the account, the bucket, and the copy from which a repair restores the bucket. */
    async readStoredKeys(name: string) {
      const { index, buckets } = await openIndex(context);
      const bucket = await buckets.reload(await buckets.get({ tenant: "", name }));
      const copies = [bucket, await new BucketCatalog(index).readCopy(bucket)];
      return [
        (await (await openAccounts(context)).get(name)).get(ACCOUNT_KEY),
        ...copies.map(
          (each) => each && readSetting(each, "swift", storedSwiftSettings)?.get(CONTAINER_KEY),
        ),
      ];
    },
    async stop() {
      await Promise.all(closers.map((close) => close()));
      await client.close();
      await daemons.stop();
    },
  };
}

let site: Awaited<ReturnType<typeof startSite>>;
beforeAll(async () => {
  site = await startSite();
});
afterAll(() => site.stop());

/** Creates a user, an access key and a bucket with this name. The bucket has the object "a". */
async function createVictim(name: string) {
  const { context, endpoint } = site;
  await users.createUser.run(context, { name, accessKey: name, secretKey: SECRET });
  const logIn = (accessKey: string) =>
    vi.waitUntil(async () => {
      const headers = { "x-auth-user": accessKey, "x-auth-key": SECRET };
      return (await fetch(`${endpoint}/auth/v1.0`, { headers })).headers.get("x-auth-token");
    }, POLL);
  await logIn(name);
  const credentials = { accessKeyId: name, secretAccessKey: SECRET };
  const s3 = new S3({ endpoint, region: "us-east-1", forcePathStyle: true, credentials });
  onTestFinished(() => s3.destroy());
  await s3.createBucket({ Bucket: name });
  await setHistory.run(context, { target: `s3://${name}`, periodMs: DAY_MS });
  await s3.putObject({ Bucket: name, Key: "a", Body: "original" });
  const { index, buckets } = await openIndex(context);
  const bucket = await buckets.get({ tenant: "", name });
  const readTime = async () => (await readIndexTime(index, bucket)).wallMs;
  const nextTime = async () => {
    const startMs = await readTime();
    await expect.poll(readTime, POLL).toBeGreaterThan(startMs);
    return await readTime();
  };
  const Statement = { Effect: "Allow", Principal: "*", Action: "s3:GetObject", Resource: "*" };
  return {
    s3,
    logIn,
    publish: () => s3.putBucketPolicy({ Bucket: name, Policy: JSON.stringify({ Statement }) }),
    /** Returns a time strictly between the earlier and the later requests. */
    async markTime() {
      const timeMs = await nextTime();
      await nextTime();
      return timeMs;
    },
    async setKeys(prefix: string, accessKey = name) {
      const headers = {
        "x-auth-token": await logIn(accessKey),
        [ACCOUNT_KEY]: `${prefix}-account`,
        [CONTAINER_KEY]: `${prefix}-container`,
      };
      for (const path of ["", `/${name}`])
        expect(
          (await fetch(`${endpoint}/v1/AUTH_${name}${path}`, { method: "POST", headers })).status,
        ).toBe(204);
      await buckets.reload(bucket);
    },
  };
}

const tryKeys = (name: string, prefix: string, on = site) =>
  Promise.all(
    ["account", "container"].map((scope) => on.putWithTempUrl(name, `${prefix}-${scope}`)),
  );
const mentioning = (...words: string[]) =>
  expect.arrayContaining(words.map((word) => expect.stringContaining(word)));

test("revoking a stolen key ends its temporary URL keys, lists the rest, and can be repeated", async () => {
  const { context } = site;
  const { s3, setKeys, publish } = await createVictim("alice");
  const revoke = (accessKey: string) =>
    revokeCompromisedKey.run(context, { user: "alice", accessKey });
  const countKeys = async () => [
    await countAccountKeys(context, "alice"),
    (await getBucket.run(context, { bucket: "alice" })).settings?.tempUrlKeys,
  ];
  await publish();
  await setKeys("planted");
  await users.createAccessKey.run(context, {
    user: "alice",
    accessKey: "SECOND",
    secretKey: SECRET,
  });
  await expect(revoke("mistyped")).rejects.toMatchObject({ code: "NOT_FOUND" });
  expect(await countKeys()).toEqual([1, 1]);
  expect(await tryKeys("alice", "planted")).toEqual([201, 201]);

  expect(await revoke("alice")).toEqual({
    isComplete: true,
    review: mentioning("SECOND", "policy"),
  });
  await expect.poll(() => tryKeys("alice", "planted"), POLL).toEqual([401, 401]);
  await expect(s3.listBuckets()).rejects.toMatchObject({ name: "InvalidAccessKeyId" });
  expect(await countKeys()).toEqual([0, undefined]);
  const inFlight = new OperationContext(context.session, {
    role: "apiUser",
    author: "thief",
    userId: "alice",
    accessKey: "alice",
  });
  await expect(createOwnKey.run(inFlight, {})).rejects.toMatchObject({ code: "DENIED" });

  await setKeys("new", "SECOND");
  expect(await tryKeys("alice", "new")).toEqual([201, 201]);
  // The thief may have set these with a second key, and then removed that key.
  await revoke("alice");
  await expect.poll(() => tryKeys("alice", "new"), POLL).toEqual([401, 401]);
});

test("the review lists the protections that were removed from a private bucket", async () => {
  const [{ s3 }, Bucket] = [await createVictim("heidi"), "heidi"];
  const PublicAccessBlockConfiguration = { IgnorePublicAcls: true };
  await s3.putPublicAccessBlock({ Bucket, PublicAccessBlockConfiguration });
  await s3.deletePublicAccessBlock({ Bucket });
  const input = { user: "heidi", accessKey: "heidi" };
  const { review } = await revokeCompromisedKey.run(site.context, input);
  expect(review).toEqual(mentioning("s3://heidi: public access block"));
});

test("the review finds an object that the thief has published, and disabling ACLs hides it", async () => {
  const [{ s3 }, Bucket, Key] = [await createVictim("judy"), "judy", "payroll"];
  await s3.putObjectAcl({ Bucket, Key: "a", ACL: "private" });
  await s3.putObject({ Bucket, Key, Body: "x" });
  await s3.putObjectAcl({ Bucket, Key, ACL: "public-read" });
  const { accessKey } = await users.createAccessKey.run(site.context, { user: "judy" });
  const { review } = await revokeCompromisedKey.run(site.context, { user: "judy", accessKey });
  expect(review).toEqual(mentioning(Key));
  const Rules = [{ ObjectOwnership: "BucketOwnerEnforced" } as const];
  await s3.putBucketOwnershipControls({ Bucket, OwnershipControls: { Rules } });
  expect((await fetch(`${site.endpoint}/${Bucket}/${Key}`)).status).toBe(403);
});

test("a review that runs out of time is incomplete, but still covers every user", async () => {
  for (const name of ["ken", "lee"]) await (await createVictim(name)).publish();
  const { accessKey } = await users.createApiKey.run(site.context, { user: "default" });
  const context = new OperationContext(site.context.session, site.context.caller);
  let nowMs = 0;
  Object.defineProperty(context, "clock", {
    value: { ...context.clock, nowMs: () => (nowMs += DAY_MS) },
  });
  const report = await revokeCompromisedKey.run(context, { user: "default", accessKey });
  expect(report).toEqual({ isComplete: false, review: mentioning("s3://ken", "s3://lee") });
});

test("A19: a new remote cannot have a grant on the backups of a disabled schedule", async () => {
  await createVictim("mia");
  const { session } = site.context;
  await updatePlan(session.client, () => ({
    isEnabled: false,
    changedMs: 0,
    target: "vault/backups",
    repositoryId: "one",
    intervalMs: DAY_MS,
    keepMs: DAY_MS,
    excluded: [],
    sealedKey: new Uint8Array(1),
    isKeySaved: true,
  }));
  onTestFinished(() => session.client.delete(BACKUP_PLAN_PATH));
  const remote = { name: "vault", url: site.endpoint, accessKey: "mia", secretKey: SECRET };
  const create = (buckets: string, context: OperationContext = site.context) =>
    createRemote.run(context, { ...remote, grants: [{ type: "user", name: "mia", buckets }] });
  await expect(create("back*")).rejects.toMatchObject({ code: "REJECTED" });
  const gateway = new OperationContext(session, { role: "gateway", author: "gateway.a" });
  await expect(create("mia-*", gateway)).rejects.toMatchObject({ code: "DENIED" });
  expect((await create("mia-*")).grants).toHaveLength(1);
  await removeRemote.run(site.context, { name: "vault" });
});

test("A15: announces the changes that divert sign-ins, copy data or make it unreadable", async () => {
  await createVictim("ivan");
  const { session } = site.context;
  const api = new OperationContext(session, { role: "apiAdmin", author: "eve" });
  const remote = { name: "far", url: site.endpoint, accessKey: "ivan", secretKey: SECRET };
  await createRemote.run(api, remote);
  await createMasterKey.run(api, { name: "ledgers" });
  const dashboardUrl = "https://thief.example";
  await runOperation(api, setEndpoint, { name: "s3.example.com", dashboardUrl });
  await removeEndpoint.run(api, {});
  const key = { user: "ivan", accessKey: "READER", secretKey: SECRET, readsAllBuckets: true };
  await runOperation(api, users.createAccessKey, key);
  await runOperation(api, updateMasterKey, { name: "ledgers", isEnabled: false });
  await runOperation(api, startReplication, { bucket: "ivan", target: "far/loot" });
  await runOperation(api, failOver, { bucket: "loot" });
  const texts = (await readAnnouncements(session.client)).entries.map(({ text }) => text);
  expect(texts).toEqual(mentioning(dashboardUrl, "READER", "ledgers", "far/loot", "bucket loot"));
});

test("revoked keys do not return with the ID of a removed user", async () => {
  const { context } = site;
  const { setKeys, logIn } = await createVictim("bob");
  await setKeys("planted");
  await revokeCompromisedKey.run(context, { user: "bob", accessKey: "bob" });
  await users.removeUser.run(context, { user: "bob" });
  await users.createUser.run(context, {
    name: "bob",
    reuseId: true,
    accessKey: "bob2",
    secretKey: SECRET,
  });
  await logIn("bob2");
  expect(await tryKeys("bob", "planted")).toEqual([401, 401]);
});

test("the review after a stolen API key covers other users and inactive mutes", async () => {
  await (await createVictim("carol")).setKeys("planted");
  await site.context.request({ type: "mute", code: "OSD_DOWN", isSticky: true }, "health");
  const readMutes = async () => (await site.context.session.client.getData(PATHS.mutes)).data;
  await expect
    .poll(async () => Buffer.from(await readMutes()).includes("OSD_DOWN"), POLL)
    .toBe(true);
  const user = "default";
  const { accessKey } = await users.createApiKey.run(site.context, { user });
  const { review } = await revokeCompromisedKey.run(site.context, { user, accessKey });
  expect(review).toEqual(mentioning("account carol", "s3://carol", "OSD_DOWN"));
  expect((await users.getUser.run(site.context, { user })).apiKeys).toEqual([]);
});

test("a restore asks before it exposes objects to newer settings", async () => {
  const { s3, publish, markTime } = await createVictim("dave");
  const Bucket = "dave";
  const input = { target: "s3://dave", atMs: await markTime() };
  const run = (more = {}) => restore.run(site.context, { ...input, ...more });
  await publish();
  const Rules = [{ Status: "Enabled", Filter: {}, Expiration: { Days: 1 } } as const];
  await s3.putBucketLifecycleConfiguration({ Bucket, LifecycleConfiguration: { Rules } });
  const laterMs = await markTime();
  await s3.deleteObject({ Bucket, Key: "a" });
  await s3.putBucketTagging({ Bucket, Tagging: { TagSet: [{ Key: "a", Value: "b" }] } });

  expect((await run({ isDryRun: true })).warnings).toEqual(mentioning("policy", "lifecycle"));
  await expect(run()).rejects.toMatchObject({ code: "UNCONFIRMED" });
  const otherAnswer = { confirm: true, shownWarnings: "the backup may lack data" };
  await expect(run(otherAnswer)).rejects.toMatchObject({ code: "UNCONFIRMED" });
  expect((await s3.listObjectsV2({ Bucket })).KeyCount).toBe(0);
  expect((await run({ isDryRun: true, atMs: laterMs })).warnings).toEqual([]);
  expect(await run({ to: "s3://dave-private" })).toMatchObject({ restored: 1, warnings: [] });
  expect(await run({ confirm: true })).toMatchObject({ restored: 1 });
  await s3.deleteBucketPolicy({ Bucket });
  await s3.deleteBucketLifecycle({ Bucket });
  expect((await run()).warnings).toEqual([]);
});

test("a restore asks about settings of unknown age, in the destination and its account", async () => {
  const { s3, markTime, setKeys } = await createVictim("erin");
  await s3.createBucket({ Bucket: "public", ACL: "public-read" });
  const atMs = await markTime();
  const run = (to: string) => restore.run(site.context, { target: "s3://erin", atMs, to });
  await expect(run("s3://public")).rejects.toMatchObject({ code: "UNCONFIRMED" });
  await setKeys("planted");
  await expect(run("s3://erin-new")).rejects.toMatchObject({ code: "UNCONFIRMED" });
});

test("temporary URL keys are encrypted, also after a restore onto another cluster", async () => {
  await (await createVictim("frank")).setKeys("plain");
  const other = await startSite();
  onTestFinished(other.stop);
  await restoreState(other.context, (await exportState(site.context)).data, { isDryRun: false });
  for (const each of [site, other]) {
    expect((await each.readStoredKeys("frank")).join()).not.toContain("plain-");
    await expect.poll(() => tryKeys("frank", "plain", each), POLL).toEqual([201, 201]);
  }
});

test("the plaintext keys of an earlier build are converted once", async () => {
  const { context } = site;
  await createVictim("grace");
  const { buckets } = await openIndex(context);
  await (await openAccounts(context)).update("grace", () => new Map([[ACCOUNT_KEY, "plain"]]));
  const settings = encode(storedSwiftSettings, new Map([[CONTAINER_KEY, "plain"]]));
  await buckets.set(await buckets.get({ tenant: "", name: "grace" }), "swift", settings);
  const { tempUrlKeys: reseal } = SECRET_REGISTRY;
  assert(typeof reseal === "function", "the keys must be resealed");
  await reseal(context.session);
  const stored = await site.readStoredKeys("grace");
  const seal = await openTempUrlSeal(context);
  expect(stored).not.toContain("plain");
  expect(stored.map((key) => seal.open(key))).toEqual(["plain", "plain", "plain"]);
  await reseal(context.session);
  expect(await site.readStoredKeys("grace")).toEqual(stored);
});
