import { expect, test } from "vitest";
import { EMPTY_BYTES, utf8 } from "../../../cluster/base/bytes.ts";
import { Secret } from "../../../cluster/config/config-value.ts";
import { omapEntriesOf, operateOrThrow } from "../../../gateway/store/operation.ts";
import { MAX_WEBHOOKS, type WebhookSettings } from "../../../gateway/webhooks/webhook.ts";
import { startFixture } from "../s3/handlers/gateway-fixture.ts";
import { INDEX_POOL } from "../store/fake-cluster.ts";

const HOOK = { name: "hook", url: "https://example.com/hidden", owners: ["*"] };

test("a name is taken once, and only a replacement keeps the ID", async () => {
  const { webhooks } = startFixture().gateway;
  const [added, ...others] = (await Promise.all([webhooks.add(HOOK), webhooks.add(HOOK)])).filter(
    Boolean,
  );
  expect(others).toEqual([]);
  await webhooks.replace({ ...HOOK, url: "http://other" });
  expect(await webhooks.list()).toEqual([{ webhook: { ...added, url: "http://other" } }]);
  expect([await webhooks.remove("hook"), await webhooks.remove("hook")]).toEqual([true, false]);
  expect(await webhooks.replace(HOOK)).toBeUndefined();
  expect((await webhooks.add(HOOK))?.id).not.toBe(added?.id);
});

test("an OSD can neither read a webhook nor substitute another", async () => {
  const { webhooks, client } = startFixture().gateway;
  await webhooks.add({ ...HOOK, token: new Secret("hidden") });
  const address = { pool: INDEX_POOL, object: "webhooks" };
  const read = { type: "getRange", from: EMPTY_BYTES, limit: 1 } as const;
  const value =
    omapEntriesOf((await operateOrThrow(client, address, [read])).results[0])[0]?.value ??
    EMPTY_BYTES;
  expect(Buffer.from(value).includes("hidden")).toBe(false);
  expect((await webhooks.get("hook"))?.webhook.token?.reveal()).toBe("hidden");
  for (const forged of [value, value.subarray(0, 5)]) {
    const entries = [{ key: utf8("wother"), value: forged }];
    await operateOrThrow(client, address, [{ type: "setOmapValues", entries }]);
    await expect(webhooks.get("other")).rejects.toThrow("cannot decrypt webhook other");
  }
  expect(await webhooks.remove("other")).toBe(true);
});

test.each<[Partial<WebhookSettings>, string]>([
  [{ name: "a:b" }, "invalid webhook name"],
  [{ url: "file:///etc/passwd" }, "http:// or https://"],
  [{ url: "example.com" }, "http:// or https://"],
  [{ url: "http://user:password@example.com" }, "user name or password"],
  [{ owners: [] }, "1 to 100 bucket owners"],
  [{ owners: ["a*"] }, "invalid owner"],
  [{ token: new Secret("a\r\nb: c") }, "the token must be"],
  [{ signingSecret: new Secret("whsec_c2hvcnQ=") }, "the signing secret must be"],
  [{ ca: "text" }, "PEM certificates"],
  [{ ca: "text", url: "http://example.com" }, "only to an https:// URL"],
])("rejects %j", async (settings, message) => {
  const { webhooks } = startFixture().gateway;
  await expect(webhooks.add({ ...HOOK, ...settings })).rejects.toThrow(message);
  expect(await webhooks.list()).toBeUndefined();
});

test("limits the number of webhooks", async () => {
  const { webhooks } = startFixture().gateway;
  const names = Array.from({ length: MAX_WEBHOOKS }, (_, index) => `hook${index}`);
  await Promise.all(names.map((name) => webhooks.add({ ...HOOK, name })));
  await expect(webhooks.add(HOOK)).rejects.toThrow("at most 100 webhooks");
});
