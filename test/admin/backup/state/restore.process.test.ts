import { S3 } from "@aws-sdk/client-s3";
import { beforeAll, expect, test, vi } from "vitest";
import { parseDestination } from "../../../../admin/alerts/destination.ts";
import { updateDestinations } from "../../../../admin/alerts/destination-store.ts";
import { clusterState } from "../../../../admin/backup/state/archive.ts";
import { exportState, readState } from "../../../../admin/backup/state/export.ts";
import { restoreState } from "../../../../admin/backup/state/restore.ts";
import { getProtection } from "../../../../admin/backup/status.ts";
import { createFileSystem } from "../../../../admin/files/file-systems.ts";
import { grantAccess, revokeAccess } from "../../../../admin/s3/bucket-settings.ts";
import { openAccounts, openIndex, putWebhook } from "../../../../admin/s3/gateway.ts";
import { createRemote } from "../../../../admin/s3/remotes.ts";
import { failOver, startReplication } from "../../../../admin/s3/replication.ts";
import { createApiKey, createRgwSeal, createUser, openUsers } from "../../../../admin/s3/users.ts";
import { type CommandContext, withContext } from "../../../../cli/connect/controller.ts";
import { utf8 } from "../../../../cluster/base/bytes.ts";
import { decode, encode } from "../../../../cluster/wire/codec.ts";
import { sealClientSecret, updateProviders } from "../../../../gateway/oidc/provider.ts";
import { readSite } from "../../../../gateway/store/bucket-replication.ts";
import { userPath } from "../../../../gateway/users/user-journal.ts";
import { type LocalCluster, useLocalCluster } from "../../../harness/cluster/local-cluster.ts";

vi.setConfig({ testTimeout: 120_000, hookTimeout: 120_000 });

const SMALL = ["--single", "--monitors", "1", "--osds", "1", "--no-nbd", "--no-nfs"];
const [main, second] = [useLocalCluster(...SMALL), useLocalCluster(...SMALL)];
const POLL = { timeout: 60_000, interval: 200 };
const Bucket = "photos";
const OBJECT = { Bucket, Key: "cat" };
const STAFF = { bucket: Bucket, type: "group", name: "staff" } as const;
const LOCK = {
  ObjectLockEnabled: "Enabled",
  Rule: { DefaultRetention: { Mode: "GOVERNANCE", Days: 1 } },
} as const;
/** Too large for the bucket catalog's copy. */
const TagSet = Array.from({ length: 30 }, (_, at) => ({
  Key: `${at + 10}`,
  Value: "x".repeat(200),
}));

const on = <T>(cluster: LocalCluster, body: (context: CommandContext) => Promise<T>) =>
  withContext({ dir: cluster.directory }, body);
const keyOf = (name: string) => ({ accessKey: name, secretKey: `secret-of-${name}` });
function connect(
  { info }: LocalCluster,
  { accessKey, secretKey }: ReturnType<typeof keyOf> = info.s3,
): S3 {
  const credentials = { accessKeyId: accessKey, secretAccessKey: secretKey };
  return new S3({
    endpoint: info.s3.endpoint,
    region: "us-east-1",
    forcePathStyle: true,
    credentials,
  });
}
const read = (key: ReturnType<typeof keyOf>) =>
  connect(second, key)
    .getObject(OBJECT)
    .then(
      ({ Body }) => Body?.transformToString(),
      ({ name }) => name,
    );

let data: Uint8Array;
let rgwKey: ReturnType<typeof keyOf>;
const restore = (isDryRun = false) =>
  on(second, (context) => restoreState(context, data, { isDryRun }));

beforeAll(async () => {
  await on(second, async (context) => {
    await createUser.run(context, { name: "sender", ...keyOf("sender") });
    await createUser.run(context, { name: "bob", groups: ["staff"], ...keyOf("stranger") });
  });
  const owner = connect(main);
  await owner.createBucket({ Bucket: "scratch" });
  await owner.createBucket({ Bucket, ObjectLockEnabledForBucket: true });
  await owner.putObject({ ...OBJECT, Body: "meow", ServerSideEncryption: "AES256" });
  await owner.putObjectLockConfiguration({ Bucket, ObjectLockConfiguration: LOCK });
  await owner.putBucketTagging({ Bucket, Tagging: { TagSet } });
  const rule = {
    Status: "Enabled",
    Filter: {},
    NoncurrentVersionExpiration: { NoncurrentDays: 1 },
  } as const;
  await owner.putBucketLifecycleConfiguration({
    Bucket,
    LifecycleConfiguration: { Rules: [rule] },
  });
  await on(main, async (context) => {
    await createUser.run(context, { name: "ann", groups: ["staff"], ...keyOf("ann") });
    await createUser.run(context, { name: "bob", ...keyOf("bob") });
    rgwKey = await createApiKey.run(context, { user: "bob", isRgwAdmin: true });
    await openUsers(context).update("ann", (user) => ({ ...user, managedBy: "bob" }));
    await grantAccess.run(context, { ...STAFF, access: "read" });
    await grantAccess.run(context, { bucket: Bucket, type: "user", name: "bob", access: "write" });
    await updateDestinations(context.session, () => [
      parseDestination({ id: "1", name: "pager", url: "http://127.0.0.1:1" }),
    ]);
    await putWebhook.run(context, {
      name: "hook",
      url: "http://127.0.0.1:1",
      owners: ["bob"],
      token: "token",
    });
    await createFileSystem.run(context, { name: "shared", maxFiles: 77 });
    await (await openAccounts(context)).update("bob", () => new Map([["x-account-meta-a", "b"]]));
    const issuer = "https://id.example.com";
    const groups = {
      groupsClaim: "",
      groupPrefix: "",
      adminGroups: [],
      readOnlyGroups: [],
      userGroups: [],
    };
    const sealedSecret = sealClientSecret(
      context.session.keyring,
      issuer,
      "client secret",
      context.session.machine,
    );
    await updateProviders(context.session.client, () => [
      { name: "id", issuer, audiences: [], scopes: [], sealedSecret, ...groups },
    ]);
    await createRemote.run(context, {
      name: "vault",
      url: second.info.s3.endpoint,
      ...keyOf("sender"),
    });
    await startReplication.run(context, { bucket: Bucket, target: "vault/photos" });
    const exported = await exportState(context);
    expect(exported.omissions).toEqual([]);
    data = exported.data;
  });
});

test("a bucket with an unreadable setting is reported, and does not stop the restore", async () => {
  const state = decode(clusterState, data);
  const buckets = state.buckets.map((bucket) => ({
    ...bucket,
    settings: new Map(bucket.settings).set(bucket.name === Bucket ? "policy" : "cors", utf8("{")),
  }));
  const archive = encode(clusterState, { ...state, buckets });
  const { items } = await on(second, (context) =>
    restoreState(context, archive, { isDryRun: true }),
  );
  expect(items.filter(({ kind }) => kind === "bucket")).toMatchObject(
    buckets.map(({ name }) => ({ name, outcome: "conflict" })),
  );
});

test("the overview tells replicated buckets from others", () =>
  on(main, async (context) => {
    const readBuckets = async () => (await getProtection.run(context, {})).groups[1];
    const items = [
      { name: "scratch", state: "unprotected" },
      { name: Bucket, state: "replicated" },
    ];
    await expect.poll(readBuckets, POLL).toMatchObject({ total: 2, atRisk: 1, items });
    expect(await read(keyOf("sender"))).toBe("meow");
  }));

test("a backup holds no site token, and changes nothing on its own cluster", () =>
  on(main, async (context) => {
    const bucket = await (await openIndex(context)).buckets.get({ tenant: "", name: Bucket });
    expect(Buffer.from(data).includes(readSite(bucket)?.tokens[0] ?? "")).toBe(false);
    const { items } = await restoreState(context, data, { isDryRun: false });
    expect(items.filter(({ outcome }) => outcome !== "unchanged")).toEqual([]);
  }));

test("a dry run predicts the restore, which keeps the local master key and can be repeated", async () => {
  const [ownKey] = (await on(second, readState)).masterKeys;
  const { items } = await restore(true);
  expect(items.filter(({ outcome }) => outcome !== "restored")).toEqual([]);
  expect((await restore()).items).toEqual(items);
  expect((await restore()).items.filter(({ outcome }) => outcome !== "unchanged")).toEqual([]);

  const state = await on(second, readState);
  const [oldKey] = decode(clusterState, data).masterKeys;
  const ids = [oldKey, ownKey].map((key) => ({ id: key?.versions[0]?.id }));
  expect(state).toMatchObject({
    masterKeys: [{ name: "default", versions: ids }],
    webhooks: [{ owners: ["bob-restored"] }],
    providers: [{ secret: "client secret" }],
    remotes: [{ name: "vault" }],
    alerts: [{ name: "pager" }],
    fileSystems: [{ settings: { maxFiles: 77 } }],
    omissions: [],
  });
  expect(state.accounts.filter(({ settings }) => settings.size > 0)).toMatchObject([
    { name: "bob-restored" },
  ]);
});

test("an RGW admin key works with the new cluster key, and a namesake does not manage its users", () =>
  on(second, async (context) => {
    const users = openUsers(context);
    expect(await users.get("ann")).toMatchObject({ managedBy: "bob-restored" });
    const [{ rgwSecret } = {}] = (await users.get("bob-restored")).apiKeys;
    expect(rgwSecret).not.toBe(rgwKey.secretKey);
    expect(createRgwSeal(context.session.keyring, context.session.machine).open(rgwSecret)).toBe(
      rgwKey.secretKey,
    );
  }));

test("the old site keeps sending until the failover, and the new one sends nothing", async () => {
  await connect(main).putObject({ ...OBJECT, Body: "purr" });
  await expect.poll(() => read(main.info.s3), POLL).toBe("purr");
  const view = await on(second, (context) => failOver.run(context, { bucket: Bucket }));
  expect([view.role, view.target]).toEqual(["source", undefined]);
});

test("the original keys have their rights, and namesakes have none", async () => {
  const write = (name: string) =>
    connect(second, keyOf(name))
      .putObject({ ...OBJECT, Body: name })
      .then(
        () => "ok",
        ({ name }) => name,
      );
  await expect.poll(() => write("bob"), POLL).toBe("ok");
  for (const name of ["ann", "stranger", "sender"]) expect(await write(name)).toBe("AccessDenied");
  for (const key of [main.info.s3, second.info.s3, keyOf("ann")])
    expect(await read(key)).toBe("bob");
  expect(await read(keyOf("stranger"))).toBe("AccessDenied");

  const owner = connect(second, main.info.s3);
  expect((await owner.listBuckets()).Buckets).toEqual((await connect(main).listBuckets()).Buckets);
  expect(await owner.getBucketTagging({ Bucket })).toMatchObject({ TagSet });
  expect((await owner.getObjectLockConfiguration({ Bucket })).ObjectLockConfiguration).toEqual(
    LOCK,
  );
  expect((await owner.getBucketLifecycleConfiguration({ Bucket })).Rules).toMatchObject([
    { Status: "Disabled" },
  ]);
  const { Versions = [] } = await owner.listObjectVersions({ Bucket });
  const acl = await owner.getObjectAcl({ ...OBJECT, VersionId: Versions.at(-1)?.VersionId });
  expect(acl.Owner?.ID).toBe("default");
  await second.kelp("check");
});

test("another restore reports a revoked key and grant, and leaves them revoked", async () => {
  await on(second, async (context) => {
    await revokeAccess.run(context, { ...STAFF, name: "staff-restored" });
    await openUsers(context).update("bob-restored", (user) => ({ ...user, keys: [] }));
  });
  expect((await restore()).items.filter(({ outcome }) => outcome !== "unchanged")).toMatchObject([
    { name: "bob", outcome: "conflict" },
    { name: Bucket, outcome: "conflict" },
  ]);
  await expect.poll(() => read(keyOf("ann")), POLL).toBe("AccessDenied");
  expect(await read(keyOf("bob"))).toBe("InvalidAccessKeyId");
});

test("a bucket whose settings do not fit is an omission, or an error for a restore", async () => {
  const owner = connect(main);
  const tags = Array.from({ length: 50 }, (_, at) => ({ Key: `${at}`, Value: "x".repeat(250) }));
  await owner.putBucketTagging({ Bucket: "scratch", Tagging: { TagSet: tags } });
  const { buckets, omissions } = await on(main, (context) => readState(context, 3_000, "omit"));
  expect(buckets.map(({ name }) => name)).toContain(Bucket);
  expect(omissions).toEqual([expect.stringContaining("scratch")]);
  const complete = on(main, (context) => readState(context, 3_000));
  await expect(complete).rejects.toMatchObject({ code: "REJECTED" });
});

test("each damaged record is an omission, which the restore reports too", async () => {
  const exported = await on(main, async (context) => {
    const { client, pool } = (await openIndex(context)).index;
    const corrupt = (object: string, key: string) =>
      client.operate({ pool, object }, [
        { type: "setOmapValues", entries: [{ key: utf8(key), value: utf8("junk") }] },
      ]);
    await context.session.client.setData(userPath("ann"), utf8("junk"));
    await client.operate({ pool, object: "bucket.scratch" }, [{ type: "remove" }]);
    await corrupt("bucket.photos", "cors");
    await corrupt("keystore", "default");
    await corrupt("webhooks", "whook");
    return await exportState(context);
  });
  for (const name of ["user ann", "scratch", "photos", "key default", "webhook hook"])
    expect(exported.omissions.join()).toContain(name);
  data = exported.data;
  expect(decode(clusterState, data).users).toMatchObject([{ name: "bob" }, { name: "default" }]);
  expect((await restore(true)).omissions).toEqual(exported.omissions);
});
