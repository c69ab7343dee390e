import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { applyDeclaration } from "../../../admin/apply/apply.ts";
import { enableBackups } from "../../../admin/backup/enable.ts";
import { OperationContext } from "../../../admin/core/context.ts";
import { runOperation } from "../../../admin/core/operation.ts";
import { openFileSystems } from "../../../admin/files/file-systems.ts";
import { putDeclaredKey } from "../../../admin/s3/declared-keys.ts";
import { openIndex } from "../../../admin/s3/gateway.ts";
import * as users from "../../../admin/s3/users.ts";
import { openVolumes } from "../../../admin/volumes/volumes.ts";
import { BucketIndex } from "../../../gateway/store/bucket-index.ts";
import { userPath } from "../../../gateway/users/user-journal.ts";
import { startHttp } from "../alerts/receivers.ts";
import { signingClient } from "../api/api-client.ts";
import { type MemoryCluster, parseFile, startMemoryCluster } from "./memory-cluster.ts";

const SECRET = "do-not-show-this";
const ALLOW = { allowsLessProtection: true };
const LESS_PROTECTION = { code: "REJECTED", reason: "LESS_PROTECTION" };
const policyFor = (Action: string) => ({ Statement: { Effect: "Allow", Action, Resource: "*" } });
const keyOf = (accessKey: string, secret = SECRET) => ({ accessKey, secretKey: { env: secret } });

let cluster: MemoryCluster;
beforeAll(async () => {
  cluster = await startMemoryCluster((error) => expect.unreachable(`${error}`));
  await cluster.apply({ users: { owner: { keys: [keyOf("owner")] }, guest: {} } });
});
afterAll(() => cluster.stop());

const s3 = (accessKey: string) =>
  signingClient(cluster.endpoint, accessKey, { accessKey, secretKey: SECRET });
const readKeys = async (user: string) => {
  const { keys } = await runOperation(cluster.context, users.revealUser, { user });
  return keys.map(({ accessKey, secretKey }) => `${accessKey} ${secretKey}`);
};

/** Also declares a new user, which would be the first change. */
async function expectNoChange(file: object, error: object, options = {}) {
  const before = await cluster.print();
  const extended = { ...file, users: { bystander: {}, ...Object(file).users } };
  await expect(cluster.apply(extended, options)).rejects.toMatchObject(error);
  expect(await cluster.print()).toEqual(before);
}

function declareAll(name: string) {
  return {
    users: {
      [name]: { groups: ["staff"], quota: "1GiB", policy: policyFor("s3:*"), keys: [keyOf(name)] },
    },
    buckets: {
      [name]: {
        owner: name,
        versioning: true,
        history: "1h",
        quota: "5MiB",
        grants: [{ group: "staff", access: "read", prefix: "a/" }],
        lifecycle: [{ prefix: "tmp/", days: 3 }],
      },
    },
    volumes: {
      [name]: { size: "1MiB", history: "off", bandwidth: "1MiB", clients: { vm: "write" } },
    },
    fileSystems: { [name]: { clients: ["10.0.0.0/24"], history: "1h", readOnly: true } },
  };
}

test("creates everything once, prints it, and shows no secret", async () => {
  const receiver = await startHttp();
  const file = {
    ...declareAll("app"),
    remotes: {
      vault: { url: cluster.endpoint, accessKey: { env: "owner" }, secretKey: { env: SECRET } },
    },
    backups: { target: "vault/backups", every: "12h", exclude: ["volume:app"] },
    alerts: { chat: { url: { env: `${receiver.url}/${SECRET}` } } },
  };
  const before = await cluster.print();
  const preview = await cluster.apply(file, { isDryRun: true });
  expect(await cluster.print()).toEqual(before);
  const result = await cluster.apply(file);
  expect(result).toEqual(preview);
  expect(result).toMatchObject({
    changed: true,
    undeclared: expect.arrayContaining(["user guest"]),
  });
  await expect.poll(async () => (await s3("app").put("/app/tmp/a", "a")).status).toBe(200);
  expect((await s3("app").get("/app/tmp/a")).headers).toHaveProperty("x-amz-expiration");
  expect(receiver.requests[0]?.path).toBe(`/${SECRET}`);

  const printed = await cluster.print();
  const { buckets, volumes, fileSystems, backups } = file;
  expect(printed).toMatchObject({ buckets, volumes, fileSystems, backups });
  const recordCount = cluster.records.length;
  expect(await cluster.apply(file)).toMatchObject({ changed: false, changes: [] });
  expect(await cluster.apply(printed)).toMatchObject({ changed: false, undeclared: [] });
  expect(cluster.records).toHaveLength(recordCount);
  expect(JSON.stringify([result, printed, cluster.records])).not.toContain(SECRET);

  await expectNoChange(
    { ...file, alerts: { chat: { url: { env: receiver.url } } } },
    LESS_PROTECTION,
  );
  const moved = { vault: { ...file.remotes.vault, url: "http://127.0.0.1:1" } };
  await expectNoChange({ ...file, remotes: moved }, LESS_PROTECTION);
  for (const weaker of [
    { keep: "7d" },
    { every: "1d" },
    { verifyEvery: "off" },
    { target: "vault/other" },
    { exclude: ["s3://app"] },
    { enabled: false },
  ])
    await expectNoChange({ ...file, backups: weaker }, LESS_PROTECTION);
  await cluster.apply({ backups: { verifyEvery: "off" } }, ALLOW);
  expect(await cluster.apply({ backups: { verifyEvery: "90d" } })).toMatchObject({ changed: true });

  await cluster.apply({ backups: { enabled: false } }, ALLOW);
  expect(await cluster.apply(await cluster.print())).toMatchObject({ changed: false });
  expect(await cluster.apply({ backups: { keep: "40d" } })).toMatchObject({
    changed: false,
    skipped: [expect.stringContaining("backups")],
  });
  await cluster.apply({ backups: { enabled: true, target: "vault/locked", lock: true } }, ALLOW);
  expect(await cluster.print()).toMatchObject({ backups: { enabled: true, lock: true } });
  await expectNoChange({ backups: { lock: false } }, LESS_PROTECTION);
  // The operation drops the lock if the remote no longer enforces it.
  const { run } = enableBackups;
  const spy = vi.spyOn(enableBackups, "run").mockImplementationOnce(async (...args) => ({
    ...(await run(...args)),
    isLocked: undefined,
  }));
  onTestFinished(() => spy.mockRestore());
  await expect(cluster.apply({ backups: { keep: "40d" } })).rejects.toMatchObject({
    code: "REJECTED",
  });
  await cluster.apply({ backups: { enabled: false } }, ALLOW);
});

test("A23: a repeated run completes a change that did not reach the index shards", async () => {
  const grants = [{ user: "guest", access: "write" }];
  await cluster.apply({ buckets: { halfway: { owner: "owner", grants } } });
  const file = { buckets: { halfway: { owner: "owner", grants: [] } } };
  const spy = vi.spyOn(BucketIndex.prototype, "configure").mockImplementation(async (settings) => {
    if (settings.generation > 1) throw new Error("killed");
  });
  await expect(cluster.apply(file).finally(() => spy.mockRestore())).rejects.toThrow("killed");
  const { buckets } = await openIndex(cluster.context);
  const { index, generation } = await buckets.get({ tenant: "", name: "halfway" });
  const readGenerations = () => Array.fromAsync(index.shards(), ({ header }) => header.generation);
  await cluster.apply(file, { isDryRun: true });
  expect(await readGenerations()).toEqual([generation - 1]);
  expect(await cluster.apply(file)).toMatchObject({ changed: false });
  expect(await readGenerations()).toEqual([generation]);
});

test("A23: a run that stops after any change can be repeated without a flag", async () => {
  const file = declareAll("killed");
  const { changes } = await cluster.apply(file, { isDryRun: true });
  const onChange = () => {
    throw new Error("killed");
  };
  for (const _ of changes)
    await expect(cluster.apply(file, { onChange })).rejects.toThrow("killed");
  expect(await cluster.apply(file)).toMatchObject({ changed: false });
});

test("leaves omitted fields alone, and revokes what a declared list omits", async () => {
  await cluster.apply(declareAll("lists"));
  const bare = { users: { lists: {} }, volumes: { lists: {} }, fileSystems: { lists: {} } };
  const shared = { owner: "lists", grants: [{ user: "owner", access: "read" }] };
  expect(await cluster.apply({ ...bare, buckets: { lists: { owner: "lists" } } })).toMatchObject({
    changed: false,
  });
  await cluster.apply({ buckets: { lists: shared } });
  await expect.poll(async () => (await s3("owner").get("/lists")).status).toBe(200);
  const emptied = {
    buckets: { lists: { owner: "lists", grants: [] } },
    volumes: { lists: { clients: {} } },
    fileSystems: { lists: { clients: [] } },
  };
  await cluster.apply(emptied);
  await expect.poll(async () => (await s3("owner").get("/lists")).status).toBe(403);
  const printed = await cluster.print();
  expect(printed).toMatchObject(emptied);
  expect(printed).not.toHaveProperty("volumes.lists.clients.vm");
  expect(printed).toHaveProperty("buckets.lists.quota", "5MiB");
});

test("prints no lifecycle that a file cannot express, and keeps it", async () => {
  await cluster.apply({ buckets: { tagged: { owner: "owner" } } });
  const filter = "<Filter><Tag><Key>a</Key><Value>b</Value></Tag></Filter>";
  const rule = `<Rule>${filter}<Status>Enabled</Status><Expiration><Days>1</Days></Expiration></Rule>`;
  const xml = `<LifecycleConfiguration>${rule}</LifecycleConfiguration>`;
  await expect.poll(async () => (await s3("owner").put("/tagged?lifecycle", xml)).status).toBe(200);
  expect(await cluster.apply(await cluster.print())).toMatchObject({ changed: false });
  const wider = { buckets: { tagged: { owner: "owner", lifecycle: [{ days: 1 }] } } };
  await expectNoChange(wider, LESS_PROTECTION);
});

describe("with existing data", () => {
  beforeAll(async () => {
    await cluster.apply(declareAll("old"));
    await cluster.apply({ users: { gone: {} }, volumes: { old: { history: "1h" } } });
    await runOperation(cluster.context, users.removeUser, { user: "gone" });
    await runOperation(cluster.context, users.createUser, { name: "hand", accessKey: "by-hand" });
    const { volumes } = await openVolumes(cluster.context);
    await cluster.apply({ volumes: { claim: { size: "1MiB" } } });
    await volumes.catalog.update({ name: "claim" }, (volume) => ({ ...volume, owner: "csi" }));
    const { fileSystems } = await openFileSystems(cluster.context);
    await fileSystems.create("claim", { provisioner: "csi" });
    await cluster.apply({ users: { managed: {} }, buckets: { claim: { owner: "managed" } } });
    await users
      .openUsers(cluster.context)
      .update("managed", (user) => ({ ...user, managedBy: "old" }));
  });

  test("does not print what a provisioner manages", async () => {
    const printed = await cluster.print();
    for (const path of ["users.managed", "buckets.claim", "volumes.claim", "fileSystems.claim"])
      expect(printed).not.toHaveProperty(path);
  });

  const bucket = (fields: object) => ({ buckets: { old: { owner: "old", ...fields } } });

  test.each<[string, object]>([
    ["a smaller volume", { volumes: { old: { size: "512K" } } }],
    ["another owner's bucket", bucket({ owner: "guest", grants: [] })],
    ["a managed user's bucket", { buckets: { claim: { owner: "managed", grants: [] } } }],
    ["a new bucket of a managed user", { buckets: { extra: { owner: "managed" } } }],
    ["a provisioner's volume", { volumes: { claim: { size: "2M" } } }],
    ["a provisioner's file system", { fileSystems: { claim: { clients: [] } } }],
    ["another user's key", { users: { guest: { keys: [keyOf("by-hand")] } } }],
    ["another user's ID", { users: { thief: { id: "old" } } }],
    ["a removed user", { users: { gone: {} } }],
    ["a short secret", { users: { guest: { keys: [keyOf("short", "short")] } } }],
    ["a new key without a secret", { users: { guest: { keys: [{ accessKey: "new" }] } } }],
    ["an invalid policy", { users: { guest: { policy: { Statement: 1 } } } }],
    ["an invalid bucket name", { buckets: { A_B: { owner: "old" } } }],
    ["a second name of a bucket", { buckets: { ":old": { owner: "old" } } }],
    ["an unknown grantee", bucket({ grants: [{ user: "nobody", access: "read" }] })],
    ["an invalid client", { fileSystems: { old: { clients: ["everyone"] } } }],
    ["an unknown remote", { backups: { enabled: true, target: "nowhere/backups" } }],
    ["an invalid alert", { alerts: { mail: { url: { env: SECRET } } } }],
  ])("A23: refuses %s, even with the flag", (_, file) =>
    expectNoChange(file, { code: "REJECTED", message: expect.not.stringContaining(SECRET) }, ALLOW),
  );

  test.each<[string, object]>([
    ["suspended versioning", bucket({ versioning: false })],
    ["sooner expiry", bucket({ lifecycle: [{ prefix: "tmp/", days: 2 }] })],
    ["wider expiry", bucket({ lifecycle: [{ prefix: "tmp", days: 3 }] })],
    ["expiry of versions", bucket({ lifecycle: [{ prefix: "tmp/", versionDays: 9 }] })],
    ["a bucket's shorter history", bucket({ history: "30m" })],
    ["a volume's shorter history", { volumes: { old: { history: "off" } } }],
    ["a file system's shorter history", { fileSystems: { old: { history: "30m" } } }],
    ["a file system for everyone", { fileSystems: { old: { clients: ["0.0.0.0/0"] } } }],
    ["all of IPv4 as an IPv6 range", { fileSystems: { old: { clients: ["::/64"] } } }],
    ["a writable file system", { fileSystems: { old: { readOnly: false } } }],
    ["another policy", { users: { old: { policy: policyFor("s3:GetObject") } } }],
    ["a higher role", { users: { guest: { role: "admin" } } }],
  ])("A23: needs the flag for %s", async (_, file) => {
    await expectNoChange(file, LESS_PROTECTION);
    expect(await cluster.apply(file, ALLOW)).toMatchObject({ changed: true });
    expect(await cluster.apply(file)).toMatchObject({ changed: false });
  });

  test("needs no flag for later or narrower expiry, or for none", async () => {
    const apply = (lifecycle: object[]) =>
      cluster.apply({ buckets: { later: { owner: "old", lifecycle } } });
    for (const rules of [[{ days: 3 }], [{ days: 4 }], [{ prefix: "a", days: 4 }], []])
      expect(await apply(rules)).toMatchObject({ changed: true });
  });
});

describe("A22: access that an operator has withdrawn", () => {
  const declare = (name: string, secret = SECRET) => ({
    users: { [name]: { keys: [keyOf(name, secret)] } },
  });
  const revoke = (user: string) =>
    runOperation(cluster.context, users.removeAccessKey, { user, accessKey: user });

  test("a key stays revoked, even if its run was killed at once", async () => {
    await cluster.apply({ users: { amy: {} } });
    const { run } = putDeclaredKey;
    const spy = vi.spyOn(putDeclaredKey, "run").mockImplementationOnce(async (...args) => {
      await run(...args);
      throw new Error("killed");
    });
    onTestFinished(() => spy.mockRestore());
    await expect(cluster.apply(declare("amy"))).rejects.toThrow("killed");
    await revoke("amy");
    for (const secret of [SECRET, "another-secret"]) {
      const result = await cluster.apply(declare("amy", secret));
      expect(result).toMatchObject({ changed: false, skipped: [expect.stringContaining("amy")] });
    }
    // A concurrent run may have planned the key before it was revoked.
    const input = { user: "amy", accessKey: "amy", secretKey: SECRET, isNew: true };
    await expect(runOperation(cluster.context, putDeclaredKey, input)).rejects.toMatchObject({
      code: "EXISTS",
    });
    expect(await readKeys("amy")).toEqual([]);
  });

  test("a key that existed before it was declared stays revoked", async () => {
    const input = { name: "bob", accessKey: "bob", secretKey: SECRET };
    await runOperation(cluster.context, users.createUser, input);
    expect(await cluster.apply(declare("bob"))).toMatchObject({ changed: false });
    await revoke("bob");
    await cluster.apply(declare("bob"));
    expect(await readKeys("bob")).toEqual([]);
  });

  test("a secret can be replaced, but does not come back", async () => {
    for (const secret of [SECRET, "second-secret", SECRET])
      await cluster.apply(declare("cy", secret));
    expect(await readKeys("cy")).toEqual(["cy second-secret"]);
  });

  test("a user stays suspended", async () => {
    await cluster.apply({ users: { dan: { suspended: true } } });
    await cluster.apply({ users: { dan: { suspended: false, quota: "1GiB" } } });
    expect(await cluster.print()).toHaveProperty("users.dan", {
      suspended: true,
      quota: "1GiB",
      keys: [],
    });
  });
});

test("stores no marker, and so no key, before the feature release-0-4", async () => {
  const map = { ...(await cluster.context.map()), features: new Set<never>() };
  const spy = vi.spyOn(OperationContext.prototype, "map").mockResolvedValue(map);
  onTestFinished(() => spy.mockRestore());
  await expectNoChange({ users: { guest: { keys: [keyOf("early")] } } }, { code: "REJECTED" });
});

test("A23: an unreadable user is an error, and not absent", async () => {
  const { client } = cluster.context.session;
  const { data } = await client.getData(userPath("guest"));
  await client.setData(userPath("guest"), new Uint8Array(40));
  onTestFinished(async () => void (await client.setData(userPath("guest"), data)));
  await expect(cluster.apply({ users: { guest: {} } }, { isDryRun: true })).rejects.toThrow(
    "guest",
  );
  await expect(cluster.print()).rejects.toThrow("guest");
});

test("A23: a catalog that does not respond is an error, and not empty", async () => {
  const { fileSystems } = await openFileSystems(cluster.context);
  const spy = vi
    .spyOn(Object.getPrototypeOf(fileSystems), "list")
    .mockReturnValue(new Promise(() => {}));
  onTestFinished(() => spy.mockRestore());
  const { session, caller } = cluster.context;
  const context = new OperationContext({ ...session, timeoutMs: 500 }, caller);
  await expect(applyDeclaration(context, parseFile({}))).rejects.toMatchObject({ code: "TIMEOUT" });
});

test("only an admin credential may apply a file", async () => {
  const context = new OperationContext(cluster.context.session, { role: "gateway", author: "eve" });
  await expect(applyDeclaration(context, parseFile({}))).rejects.toMatchObject({ code: "DENIED" });
});
