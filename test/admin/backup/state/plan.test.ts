/** The decisions of a restore. restore.process.test.ts applies them to real clusters. */
import { describe, expect, test } from "vitest";
import type { ClusterState, SavedBucket } from "../../../../admin/backup/state/archive.ts";
import { BucketPlanner } from "../../../../admin/backup/state/bucket-plan.ts";
import { Identities } from "../../../../admin/backup/state/identities.ts";
import { assertDefined } from "../../../../cluster/base/assert.ts";
import { utf8 } from "../../../../cluster/base/bytes.ts";
import { Secret } from "../../../../cluster/config/config-value.ts";
import { encode } from "../../../../cluster/wire/codec.ts";
import { grantTo, privateAcl } from "../../../../gateway/s3/access/acl.ts";
import { storedAcl } from "../../../../gateway/s3/handlers/stored-settings.ts";
import { readGrants, storedGrants } from "../../../../gateway/store/bucket-grants.ts";
import { readHistory, withHistory } from "../../../../gateway/store/bucket-history.ts";
import { storedSwiftSettings } from "../../../../gateway/store/bucket-quota.ts";
import type { BucketSetting } from "../../../../gateway/store/bucket-record.ts";
import { type Site, storedSite } from "../../../../gateway/store/bucket-replication.ts";
import { readSetting } from "../../../../gateway/store/buckets.ts";
import { READ_ACL } from "../../../../gateway/swift/settings.ts";
import { type NewUser, newUser, type User } from "../../../../gateway/users/user.ts";

const saved = (name: string, fields?: Partial<NewUser>) =>
  newUser({ name, createdMs: 1, ...fields });
const stranger = (name: string, fields?: Partial<NewUser>) =>
  saved(name, { createdMs: 2, ...fields });
const stateOf = (users: User[], buckets: SavedBucket[] = []) =>
  ({ users, buckets, remotes: [], webhooks: [], omissions: [] }) as unknown as ClusterState;
const restoreUsers = (backup: User[], local: User[], ...retired: string[]) =>
  Array.from(
    new Identities(stateOf(backup), stateOf(local), new Set(retired)).people.values(),
    ({ user }) => user,
  );

const keyOf = (accessKey: string, secret = "secret") => ({
  accessKey,
  secretKey: new Secret(secret),
  createdMs: 0,
});
const oldDefault = saved("default", { role: "admin", keys: [keyOf("old")] });
const newDefault = stranger("default", { role: "admin", keys: [keyOf("new")] });

describe("users", () => {
  test("a namesake and its group get unused names, and keep them in the next restore", () => {
    const backup = [
      saved("bob", { groups: ["staff", "ops"] }),
      saved("bob-restored", { createdMs: 3 }),
    ];
    const local = [stranger("bob", { groups: ["staff"] })];
    const restored = restoreUsers(backup, local);
    expect(restored).toMatchObject([
      { id: "bob-restored2", groups: ["staff-restored", "ops"] },
      { id: "bob-restored" },
    ]);
    expect(restoreUsers(backup, [...local, ...restored])).toEqual(restored);
  });

  test("a renamed user is recognized by its original cluster", () => {
    expect(restoreUsers([stranger("bob"), saved("bob-restored")], [saved("bob")])).toMatchObject([
      { id: "bob-restored2" },
      { id: "bob" },
    ]);
  });

  test.each([
    ["the secret", "bob"],
    ["a guess", "bob-restored"],
  ])("the same access key with %s gives the ID %s", (secret, id) => {
    const keys = (text: string) => ({
      keys: [{ accessKey: "K", secretKey: new Secret(text), createdMs: 0 }],
    });
    expect(
      restoreUsers([saved("bob", keys("the secret"))], [stranger("bob", keys(secret))]),
    ).toMatchObject([{ id }]);
  });

  test("a renamed user is suspended if a policy depends on its name", () => {
    const Statement = { Effect: "Deny", Action: "*", Resource: `arn:aws:s3:::\${aws:username}/*` };
    const policy = JSON.stringify({ Version: "2012-10-17", Statement });
    const keys = [{ accessKey: "K", secretKey: new Secret("s"), createdMs: 0, policy }];
    const backup = [
      saved("a", { policy }),
      saved("b", { keys }),
      saved("c"),
      saved("d", { policy }),
    ];
    const restored = restoreUsers(backup, [stranger("a"), stranger("b"), stranger("c")]);
    expect(restored.map(({ isSuspended }) => isSuspended)).toEqual([true, true, false, false]);
  });

  test("an unused default user is replaced only once, so that a revoked key stays revoked", () => {
    const merged = { ...oldDefault, keys: [...newDefault.keys, ...oldDefault.keys] };
    expect(restoreUsers([oldDefault], [newDefault])).toEqual([merged]);
    const revoked = { ...merged, keys: newDefault.keys };
    const { people } = new Identities(stateOf([oldDefault]), stateOf([revoked]), new Set());
    expect(people.get("default")?.existing).toBe(revoked);
  });

  test("a removed user returns suspended, and inherits nothing", () => {
    expect(restoreUsers([saved("bob")], [], "bob")).toMatchObject([
      { id: "bob-restored", isSuspended: true },
    ]);
  });
});

describe("buckets", () => {
  function bucket(
    id: string,
    owner: string,
    settings: Partial<Record<BucketSetting, Uint8Array>> = {},
  ): SavedBucket {
    const all = Object.entries({ acl: encode(storedAcl, privateAcl(owner)), ...settings });
    const record = {
      id,
      owner,
      createdMs: id.length,
      versioning: "enabled",
      generation: 0,
    } as const;
    return {
      tenant: "",
      name: "photos",
      record,
      settings: new Map(all) as SavedBucket["settings"],
    };
  }
  const site = (role: Site["role"], token = "secret") => ({
    site: encode(storedSite, { lineage: "original", term: 0, role, tokens: [token] }),
  });
  const grants = (...ids: string[]) =>
    encode(
      storedGrants,
      ids.map(
        (id) =>
          ({
            type: "user",
            name: id,
            granteeId: `user:${id}:1`,
            access: "read",
            prefix: "",
          }) as const,
      ),
    );
  const replica = bucket("copy", "eve", site("replica"));

  /** Both clusters have a bob. The lost one had removed its eve. */
  function plan(original: SavedBucket, ...buckets: SavedBucket[]) {
    const local = stateOf([stranger("bob"), stranger("eve")], buckets);
    const identities = new Identities(stateOf([saved("ann"), saved("bob")]), local, new Set());
    return new BucketPlanner(
      { ...local, identities, webhookIds: [], storageClasses: [] },
      stateOf([]),
    ).plan(original);
  }

  test.each([
    [1, 5],
    [9, 9],
  ])("a replica keeps the longer history period: %i gives %i", (periodMs, expected) => {
    const holds = new Map([["restore", { fromMs: 0, untilMs: 1 }]]);
    const original = withHistory(bucket("original", "ann", site("source")), { periodMs, holds });
    const { change } = plan(original, withHistory(replica, { periodMs: 5 }));
    expect(change && readHistory(change)).toEqual({ periodMs: expected, holds: new Map() });
  });

  test("no grant or ACL reaches a stranger", () => {
    const acl = encode(storedAcl, {
      owner: "ann",
      grants: [grantTo("bob", "READ"), grantTo("eve", "READ")],
    });
    const swift = encode(storedSwiftSettings, new Map([[READ_ACL, "bob,AUTH_eve,AUTH_ann,.r:*"]]));
    const change = assertDefined(
      plan(bucket("original", "ann", { acl, swift, grants: grants("bob", "eve") })).change,
      "a change",
    );
    expect(readGrants(change)).toMatchObject([{ granteeId: "user:bob-restored:1" }]);
    expect(readSetting(change, "acl", storedAcl)?.grants).toEqual([
      grantTo("bob-restored", "READ"),
    ]);
    expect(readSetting(change, "swift", storedSwiftSettings)?.get(READ_ACL)).toBe("AUTH_ann,.r:*");
  });

  test.each([
    [true, { Principal: "*" }],
    [true, { Principal: { AWS: "arn:aws:iam:::user/ann" } }],
    [false, { Principal: { AWS: "arn:aws:iam:::user/bob" } }],
    [false, { NotPrincipal: { AWS: "eve" } }],
    [false, { Principal: { CanonicalUser: "removed" } }],
    [false, { Principal: "*", Condition: { StringLike: { "aws:username": "b*" } } }],
  ])("restoring a policy and the grants is %s for %j", (isKept, fields) => {
    const Statement = {
      Effect: "Deny",
      Action: "s3:GetObject",
      Resource: "arn:aws:s3:::photos/*",
      ...fields,
    };
    const policy = utf8(JSON.stringify({ Statement }));
    const { change } = plan(bucket("original", "ann", { policy, grants: grants("bob") }));
    expect([change?.settings.has("policy"), change?.settings.has("grants")]).toEqual([
      isKept,
      isKept,
    ]);
  });

  test.each([
    ["a bucket", { buckets: [bucket("own", "default")] }],
    ["a grant", { buckets: [bucket("other", "eve", { grants: grants("default") })] }],
    ["a remote", { remotes: [{ grants: [{ type: "user", name: "default" }] }] }],
    ["a webhook", { webhooks: [{ owners: ["default"] }] }],
    ["a group", { users: [{ ...newDefault, groups: ["staff"] }] }],
    ["a second key", { users: [{ ...newDefault, keys: [keyOf("new"), keyOf("app")] }] }],
    ["perhaps a damaged bucket", { omissions: ["bucket own"] }],
  ])("a default user in use is a stranger: it has %s", (_, fields) => {
    const local = { ...stateOf([newDefault]), ...fields } as ClusterState;
    expect(new Identities(stateOf([oldDefault]), local, new Set()).mapId("default")).toBe(
      "default-restored",
    );
  });

  test.each([
    ["default", "default", "other"],
    ["default-restored", "ann", "other"],
    ["default-restored", "default", "new"],
  ])(
    "default is %s if the local one has a replica of %s, sent with the %s key",
    (id, owner, key) => {
      const backup = {
        ...stateOf([oldDefault], [bucket("original", owner, site("source"))]),
        remotes: [{ ...keyOf(key), grants: [] }],
      } as unknown as ClusterState;
      const local = stateOf([newDefault], [bucket("copy", "default", site("replica"))]);
      expect(new Identities(backup, local, new Set()).mapId("default")).toBe(id);
    },
  );

  describe("a backup from before the replication", () => {
    const original = bucket("original", "ann");
    function copyOf(owner: string, ...senders: string[]) {
      const granted = readGrants(bucket("", "", { grants: grants(...senders) }));
      const replicate = granted.map((grant) => ({ ...grant, access: "replicate" }) as const);
      return bucket("copy", owner, { ...site("replica"), grants: encode(storedGrants, replicate) });
    }
    function plannerFor(copy: SavedBucket, buckets = [original], allowed: object[] = []) {
      const local = stateOf(
        [
          newDefault,
          saved("home", { keys: [keyOf("home")] }),
          saved("eve", { keys: [keyOf("other", "guess")] }),
        ],
        [copy],
      );
      const remotes = ["home", "other"].map((key) => ({ ...keyOf(key), grants: allowed }));
      const backup = { ...stateOf([saved("ann")], buckets), remotes } as unknown as ClusterState;
      const identities = new Identities(backup, local, new Set());
      return new BucketPlanner(
        { ...local, identities, webhookIds: [], storageClasses: [] },
        backup,
      );
    }

    test.each([
      ["ann", "home", []],
      ["ann", "default", ["home"]],
      [undefined, "default", []],
      [undefined, "default", ["home", "eve"]],
      [undefined, "eve", ["home"]],
    ])("gives %s the replica with the owner %s and the senders %j", (expected, owner, senders) => {
      expect(plannerFor(copyOf(owner, ...senders)).plan(original).change?.owner).toBe(expected);
    });

    test("leaves a replica of another bucket, or one that another user could have sent", () => {
      expect(plannerFor(copyOf("home")).plan(bucket("other", "ann")).outcome).toBe("conflict");
      const allowed = [{ granteeId: "user:bob:1", buckets: "pho*" }];
      expect(plannerFor(copyOf("home"), [original], allowed).plan(original).outcome).toBe(
        "conflict",
      );
    });

    test("reports a replica whose bucket it lacks", () => {
      expect([...plannerFor(copyOf("home")).listNewerReplicas()]).toEqual([]);
      expect([...plannerFor(copyOf("home"), []).listNewerReplicas()]).toMatchObject([
        { name: "photos" },
      ]);
    });
  });

  test("a backup with the token transfers the replica", () => {
    const { change } = plan(bucket("original", "bob", site("source")), replica);
    expect(change).toMatchObject({ owner: "bob-restored", replica });
    expect(change?.settings.has("site")).toBe(false);
  });

  describe("a replica with another name", () => {
    const renamed = { ...replica, name: "copy" };
    const policyWith = (Effect: string, field: string, paths: string[], extra = {}) =>
      JSON.stringify({
        Version: "2012-10-17",
        Statement: {
          Effect,
          Action: "s3:*",
          [field]: paths.map((path) => `arn:aws:s3:::${path}`),
          ...extra,
        },
      });
    function isTransferred(ann: User, ...users: User[]): boolean {
      const local = stateOf(users, [renamed]);
      const identities = new Identities(stateOf([ann]), local, new Set());
      const planner = new BucketPlanner(
        {
          ...local,
          identities,
          webhookIds: [],
          storageClasses: [],
        },
        stateOf([]),
      );
      return planner.plan(bucket("original", "ann", site("source"))).change !== undefined;
    }

    test.each([
      [false, "Deny", "Resource", ["photos/secret/*"]],
      [false, "Deny", "Resource", ["pho*"]],
      [false, "Deny", "Resource", ["photos/*", "copy/a/*"]],
      [false, "Deny", "Resource", [`\${aws:username}/*`]],
      [false, "Allow", "NotResource", ["photos/*"]],
      [false, "Allow", "Resource", ["co*"]],
      [true, "Deny", "Resource", ["photos/a/*", "copy/a/*"]],
      [true, "Deny", "Resource", ["*/secret", "photos2/*"]],
      [true, "Allow", "Resource", ["photos/*", "*"]],
    ])("is transferred: %s, with %s %s %j", (expected, effect, field, paths) => {
      const policy = policyWith(effect, field, paths);
      const keys = [{ accessKey: "K", secretKey: new Secret("s"), createdMs: 0, policy }];
      expect(isTransferred(saved("ann", { policy }))).toBe(expected);
      expect(isTransferred(saved("ann", { keys }))).toBe(expected);
      // The operator has removed the key after the first restore.
      expect(isTransferred(saved("ann", { keys }), saved("ann"))).toBe(true);
    });

    test("gets no grants if a Deny in the bucket policy stops matching", () => {
      const policy = utf8(policyWith("Deny", "Resource", ["*tos/*"], { Principal: "*" }));
      const { change } = plan(
        bucket("original", "ann", { ...site("source"), policy, grants: grants("bob") }),
        renamed,
      );
      expect(readGrants(assertDefined(change, "a change"))).toMatchObject([{ name: "eve" }]);
    });
  });

  test.each([
    ["an unrelated bucket", bucket("original", "bob"), [bucket("other", "bob")]],
    ["a backup without a token", bucket("original", "ann"), [replica]],
    ["a forged lineage", bucket("forged", "ann", site("source", "guess")), [replica]],
    [
      "a replica's backup",
      bucket("other", "ann", site("replica")),
      [bucket("copy", "eve", site("source"))],
    ],
    [
      "the original bucket",
      bucket("copy", "ann", site("source")),
      [bucket("original", "eve", site("replica"))],
    ],
    ["a removed owner", bucket("original", "eve"), []],
  ])("nothing changes for %s", (_, original, local) => {
    const { outcome, change } = plan(original, ...local);
    expect(change).toBeUndefined();
    expect(["conflict", "skipped"]).toContain(outcome);
  });
});
