import { randomBytes } from "node:crypto";
import { expect, test } from "vitest";
import { Secret } from "../../../cluster/config/config-value.ts";
import {
  allowsTarget,
  findForeignGrant,
  type RemoteSettings,
} from "../../../gateway/remotes/remote.ts";
import { RemoteStore } from "../../../gateway/remotes/remote-store.ts";
import { groupGranteeId, userGranteeId } from "../../../gateway/store/bucket-grants.ts";
import { startFixture } from "../s3/handlers/gateway-fixture.ts";
import { INDEX_POOL } from "../store/fake-cluster.ts";

const ANN = { id: "ann", createdMs: 1 };
const BOB = { id: "bob", groups: ["lab"] };
const GRANT = { type: "user", name: "ann", granteeId: userGranteeId(ANN), buckets: "ann" } as const;
const SETTINGS: RemoteSettings = {
  name: "far",
  url: "https://example.com",
  region: "us-east-1",
  accessKey: "key",
  secretKey: new Secret("hidden"),
  grants: [
    GRANT,
    { type: "group", name: "lab", granteeId: groupGranteeId("lab"), buckets: "lab-*" },
  ],
};

test.each([
  [ANN, "ann", true],
  [ANN, "anna", false],
  [ANN, "lab-1", false],
  [{ ...ANN, createdMs: 2 }, "ann", false],
  [BOB, "lab-1", true],
  [BOB, "ann", false],
  [BOB, "lab-1/../backups", false],
  [BOB, "lab-1:backups", false],
])("%j may replicate to %s: %s", (user, bucket, isAllowed) => {
  expect(allowsTarget({ id: "1", ...SETTINGS }, user, bucket)).toBe(isAllowed);
});

test.each([
  ["ann", "ann", undefined],
  ["an", "ann", "ann"],
  ["bob", "lab-1", "lab"],
  ["bob", "other", undefined],
])("%s shares the target %s with %s", (owner, bucket, name) => {
  expect(findForeignGrant(SETTINGS, owner, bucket)?.name).toBe(name);
});

test.each<Partial<RemoteSettings>>([
  { name: "a/b" },
  { url: "https://example.com/bucket" },
  { url: "https://key:hidden@example.com" },
  { ca: "not PEM" },
  { accessKey: "a\r\nb" },
  { grants: [{ ...GRANT, buckets: "*" }] },
])("rejects %j", async (change) => {
  const { remotes } = startFixture().gateway;
  await expect(remotes.add({ ...SETTINGS, ...change })).rejects.toMatchObject({ code: "INVALID" });
  expect(await remotes.list()).toEqual([]);
});

test("reseals remotes, which webhooks do not see", async () => {
  const { gateway, cluster } = startFixture();
  const index = { client: gateway.client, pool: INDEX_POOL, marker: cluster.marker };
  const open = (...secrets: [Buffer, ...Buffer[]]) => new RemoteStore(index, secrets, randomBytes);
  const [old, next] = [randomBytes(32), randomBytes(32)];
  await open(old).add(SETTINGS);
  expect(await open(old).add(SETTINGS)).toBeUndefined();
  await open(next, old).reseal();
  expect((await open(next).get("far"))?.secretKey.reveal()).toBe("hidden");
  await expect(open(old).get("far")).rejects.toMatchObject({ code: "CONFIG_INVALID" });
  expect(await gateway.webhooks.list()).toBeUndefined();
});

test("a gateway can neither read nor redirect a hidden key, also after a rotation", async () => {
  const { gateway, cluster } = startFixture();
  const index = { client: gateway.client, pool: INDEX_POOL, marker: cluster.marker };
  const [shared, old, next] = [randomBytes(32), randomBytes(32), randomBytes(32)];
  const open = (secrets?: [Buffer, ...Buffer[]]) =>
    new RemoteStore(index, [shared], randomBytes, secrets);
  await open([old]).add({ ...SETTINGS, isKeyHidden: true });
  await open([next, old]).reseal();
  expect((await open([next]).get("far"))?.secretKey.reveal()).toBe("hidden");
  expect((await open().get("far"))?.secretKey.reveal()).toMatch(/^[\da-f]{68}$/);
  await open().update("far", (remote) => ({ ...remote, url: "https://example.org" }));
  await expect(open([next]).get("far")).rejects.toMatchObject({ code: "CONFIG_INVALID" });
});
