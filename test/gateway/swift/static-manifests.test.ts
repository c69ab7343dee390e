import { expect, test } from "vitest";
import { logIn, md5, startContainer, statusOf } from "./swift-caller.ts";

/** The content of box/large is "one", "!" and "wo". */
async function startLargeObject() {
  const started = await startContainer("one", "two");
  await started.alice.put("/box/empty");
  const segments = [
    { path: "box/one" },
    { data: btoa("!") },
    { path: "box/two", range: "1-" },
    { path: "box/empty" },
  ];
  await started.alice.put("/box/large?multipart-manifest=put", JSON.stringify(segments));
  return started;
}

test.each([
  [1, "one", "0-2"],
  [2, "!", "3-3"],
  [3, "wo", "4-5"],
])("reads and copies part %i", async (number, text, range) => {
  const { alice } = await startLargeObject();
  const headers = {
    "content-range": `bytes ${range}/6`,
    "x-parts-count": "3",
    "x-manifest-etag": md5((await alice.get("/box/large?multipart-manifest=get")).text),
  };
  const query = `?part-number=${number}`;
  expect(await alice.get(`/box/large${query}`)).toMatchObject({ status: 206, headers, text });
  expect(await alice.head(`/box/large${query}`)).toMatchObject({ status: 206, headers });
  await alice.put(`/box/copy${query}`, "", { "x-copy-from": "box/large" });
  expect(await alice.get(`/box/copy${query}`)).toMatchObject({ status: 200, text });
});

test("refuses an invalid part number, and a write to a part", async () => {
  const { alice } = await startLargeObject();
  const part = "/box/large?part-number=";
  const attempts = [
    alice.get(`${part}0`),
    alice.get(`${part}x`),
    alice.get(`${part}1`, { range: "bytes=0-1" }),
    alice.put(`${part}1`, "new"),
    alice.delete(`${part}1`),
  ];
  expect(await Promise.all(attempts.map(statusOf))).toEqual(attempts.map(() => 400));
  expect(await statusOf(alice.put(`${part}4`, "", { "x-copy-from": "box/large" }))).toBe(416);
  const headers = { "content-range": "bytes */6", "x-parts-count": "3" };
  expect(await alice.get(`${part}4`)).toMatchObject({ status: 416, headers });
  expect((await alice.head(`${part}4`)).headers).toMatchObject({
    "content-length": "0",
    "last-modified": expect.any(String),
  });
});

test("a manifest is copied to another account only if its segments are there", async () => {
  const { fixture, alice } = await startLargeObject();
  fixture.changeUser("bob", { id: "other$bob", tenant: "other" });
  await alice.post("/box", "", { "x-container-read": ".r:*" });
  const bob = await logIn(fixture.gateway, "bob", { account: "AUTH_other$bob" });
  await bob.put("/box");
  const source = { "x-copy-from": "box/large", "x-copy-from-account": "AUTH_alice" };
  const copy = () => statusOf(bob.put("/box/large?multipart-manifest=get", "", source));
  expect(await copy()).toBe(400);
  for (const text of ["one", "two", ""]) await bob.put(`/box/${text || "empty"}`, text);
  expect(await copy()).toBe(201);
  expect((await bob.get("/box/large")).text).toBe("one!wo");
});

test("G13: copying a manifest needs access to its segments, none of which may be nested", async () => {
  const { alice, bob } = await startLargeObject();
  await alice.put("/shared", "", { "x-container-read": "bob", "x-container-write": "bob" });
  await alice.put("/shared/flat?multipart-manifest=put", '[{"path":"box/one"}]');
  await alice.put("/shared/nested?multipart-manifest=put", '[{"path":"shared/flat"}]');
  const copy = (key: string) =>
    statusOf(
      bob.put("/shared/copy?multipart-manifest=get", "", { "x-copy-from": `shared/${key}` }),
    );
  expect(await statusOf(bob.get("/shared/flat"))).toBe(409);
  expect([await copy("flat"), await copy("nested")]).toEqual([400, 403]);
  await alice.post("/box", "", { "x-container-read": "bob" });
  expect(await copy("flat")).toBe(201);
});
