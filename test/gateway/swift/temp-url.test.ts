import { createHmac } from "node:crypto";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import {
  EXPIRES,
  FORM_TYPE,
  formBody,
  linesOf,
  sign,
  startContainer,
  statusOf,
  swiftCaller,
  tempUrl,
} from "./swift-caller.ts";

const BOX = "/v1/AUTH_alice/box";

async function startWithKey(scope = "account") {
  const started = await startContainer("a", "dir/b");
  const header = `x-${scope}-meta-temp-url-key-2`;
  const setKey = (key: string) =>
    started.alice.post(scope === "account" ? "/" : "/box", "", { [header]: key });
  await setKey("secret");
  return { ...started, setKey };
}

describe("TempURL", () => {
  test("allows only the signed method, path and time", async () => {
    const { alice, anonymous, fixture } = await startWithKey();
    await alice.post("/box/a", "", { "x-object-meta-a": "1", "x-object-meta-public-b": "2" });
    const url = tempUrl("GET", "/box/a");
    const { text, headers } = await anonymous.get(`${url}&filename=%22x%0A`);
    expect([text, headers["x-object-meta-a"], headers["x-object-meta-public-b"]]).toEqual([
      "a",
      undefined,
      "2",
    ]);
    expect(headers["content-disposition"]).toBe(
      `attachment; filename="%22x%0A"; filename*=UTF-8''%22x%0A`,
    );
    expect(await statusOf(anonymous.head(url))).toBe(200);
    const invalid = [
      anonymous.put(url, "x"),
      anonymous.get(url.replace("/a?", "/dir/b?")),
      anonymous.get(`${url}0`),
      anonymous.get(tempUrl("GET", "/box/a", "wrong")),
      anonymous.get(tempUrl("GET", "/box")),
    ];
    expect(await Promise.all(invalid.map(statusOf))).toEqual(invalid.map(() => 401));
    fixture.clock.advance(EXPIRES * 1_000 - fixture.clock.wallMs());
    expect(await statusOf(anonymous.get(url))).toBe(401);
  });

  test("refuses a path whose line breaks could hide other signed lines", async () => {
    const { anonymous } = await startWithKey();
    const key = `planted\nGET\n${EXPIRES}\n${BOX}/a`;
    // The application has signed a GET of "a", with an address range that a visitor has supplied.
    const signature = sign(`ip=127.0.0.1\nPUT\n${EXPIRES}\n${BOX}/${key}`, "secret");
    const query = `temp_url_sig=${signature}&temp_url_expires=${EXPIRES}&temp_url_ip_range=127.0.0.1`;
    expect(await statusOf(anonymous.put(`/box/${encodeURI(key)}?${query}`, "x"))).toBe(401);
  });

  test("accepts all digests and encodings, prefixes and address ranges", async () => {
    const { anonymous } = await startWithKey();
    const get = (key: string, signature: string, more = "", expires: string | number = EXPIRES) =>
      statusOf(
        anonymous.get(`/box/${key}?temp_url_sig=${signature}&temp_url_expires=${expires}${more}`),
      );
    const text = `GET\n${EXPIRES}\n${BOX}/a`;
    expect(await get("a", sign(text, "secret", "sha1"), "", "2096-10-02T07:06:40Z")).toBe(200);
    const base64 = createHmac("sha512", "secret").update(text).digest("base64url");
    expect([await get("a", `sha512:${base64}`), await get("a", `sha1:${base64}`)]).toEqual([
      200, 401,
    ]);
    const prefixed = sign(`GET\n${EXPIRES}\nprefix:${BOX}/dir/`, "secret");
    expect(await get("dir/b", prefixed, "&temp_url_prefix=dir/")).toBe(200);
    expect(await get("a", prefixed, "&temp_url_prefix=dir/")).toBe(401);
    const from = (range: string) =>
      get("a", sign(`ip=${range}\n${text}`, "secret"), `&temp_url_ip_range=${range}`);
    expect([await from("0.0.0.0/0"), await from("203.0.113.9")]).toEqual([200, 401]);
  });

  test("G13: a signature reaches no other object, version or container", async () => {
    const { alice, anonymous } = await startWithKey("container");
    const put = tempUrl("PUT", "/box/new");
    expect(await statusOf(anonymous.put(put, "", { "x-copy-from": "box/a" }))).toBe(400);
    expect(await statusOf(anonymous.put(put, "", { "x-object-manifest": "box/a" }))).toBe(400);
    expect(
      await statusOf(anonymous.put(`${put}&multipart-manifest=put`, '[{"path":"box/a"}]')),
    ).toBe(400);
    expect(await statusOf(anonymous.delete(`${tempUrl("DELETE", "/box/a")}&version-id=null`))).toBe(
      400,
    );
    await alice.put("/vault");
    await alice.put("/vault/a", "classified");
    await alice.put("/box/large", "", { "x-object-manifest": "vault/" });
    expect(await statusOf(anonymous.get(tempUrl("GET", "/box/large")))).toBe(401);
  });

  test.each(["account", "container"])("G13: removing the %s key ends an upload", async (scope) => {
    const { fixture, alice, anonymous, setKey } = await startWithKey(scope);
    expect(await statusOf(anonymous.put(tempUrl("PUT", "/box/a"), "new"))).toBe(201);
    const slow = swiftCaller(fixture.gateway, {
      account: "AUTH_alice",
      beforeBody: () => setKey(""),
    });
    expect(await statusOf(slow.put(tempUrl("PUT", "/box/a"), "late"))).toBe(401);
    expect((await alice.get("/box/a")).text).toBe("new");
  });

  test("stops working when the account's owner is suspended", async () => {
    const { fixture, anonymous } = await startWithKey();
    fixture.changeUser("alice", { isSuspended: true });
    expect(await statusOf(anonymous.get(tempUrl("GET", "/box/a")))).toBe(403);
  });
});

describe("FormPOST", () => {
  function form(
    files: Record<string, string>,
    { redirect = "", expires = EXPIRES, key = "secret" } = {},
  ) {
    const signature = sign(`${BOX}/up/\n${redirect}\n4\n2\n${expires}`, key);
    const limits = { max_file_size: "4", max_file_count: "2", expires: String(expires) };
    return formBody({ redirect, ...limits, signature }, files);
  }

  test("stores the files under the signed prefix, and redirects", async () => {
    const { alice, anonymous } = await startWithKey();
    const body = form({ x: "1", "": "", y: "22" }, { redirect: "http://a.test/?q" });
    const { headers } = await anonymous.post("/box/up/", body, FORM_TYPE);
    expect(headers).toMatchObject({ location: "http://a.test/?q&status=201&message=" });
    expect(await linesOf(alice.get("/box?prefix=up"))).toEqual(["up/x", "up/y"]);
    expect((await alice.get("/box/up/y")).text).toBe("22");
  });

  test("refuses a path that hides the start of the redirect", async () => {
    const { anonymous } = await startWithKey();
    const signature = sign(`${BOX}/up/\na\nb\n4\n2\n${EXPIRES}`, "secret");
    const limits = { max_file_size: "4", max_file_count: "2", expires: String(EXPIRES) };
    const body = formBody({ redirect: "b", ...limits, signature }, { x: "1" });
    expect(await statusOf(anonymous.post("/box/up/%0Aa", body, FORM_TYPE))).toBe(400);
  });

  test.each([
    ["a wrong signature", form({ x: "1" }, { key: "wrong" }), 401, []],
    ["an expired form", form({ x: "1" }, { expires: 0 }), 401, []],
    ["a redirect that hides the end of the path", form({ x: "1" }, { redirect: "a/\n" }), 400, []],
    ["a large file", form({ x: "12345" }), 413, []],
    ["a truncated form", form({ x: "1234" }).slice(0, -18), 400, []],
    ["a truncated second file", form({ x: "1", y: "1234" }).slice(0, -18), 400, ["up/x"]],
    ["too many files", form({ x: "", y: "", z: "" }), 400, ["up/x", "up/y"]],
  ])("rejects %s", async (_, body, status, stored) => {
    const { alice, anonymous } = await startWithKey();
    expect(await statusOf(anonymous.post("/box/up/", body, FORM_TYPE))).toBe(status);
    expect(await linesOf(alice.get("/box?prefix=up"))).toEqual(stored);
  });
});

test.each(["account", "container"])(
  "a new epoch revokes the %s key that a stale gateway sets later",
  async (scope) => {
    const { fixture, alice, anonymous, setKey } = await startWithKey(scope);
    const { users } = fixture.gateway;
    const cached = assertDefined(users.byId("alice"), "alice");
    const status = (key: string) => statusOf(anonymous.get(tempUrl("GET", "/box/a", key)));
    const path = scope === "account" ? "/" : "/box";
    const current = { ...cached, tempUrlEpoch: "new" };
    const byId = vi.spyOn(users, "byId").mockReturnValue(current);
    onTestFinished(() => byId.mockRestore());
    expect(await status("secret")).toBe(401);
    await setKey("replacement");
    expect(await status("replacement")).toBe(200);

    byId.mockReturnValue(cached);
    expect(Object.values((await alice.head(path)).headers)).not.toContain("replacement");
    await setKey("planted");
    byId.mockReturnValue(current);
    expect(await status("planted")).toBe(401);
    await alice.post(path, "", { [`x-${scope}-meta-color`]: "red" });
    expect(await status("planted")).toBe(401);
  },
);
