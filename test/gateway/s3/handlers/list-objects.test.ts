import { expect, test } from "vitest";
import { MAX_EMPTY_READS } from "../../../../gateway/s3/handlers/list-objects.ts";
import { ascendingKeys } from "../../store/shard-fixture.ts";
import { ENABLE_VERSIONING, startBucket, startShardedBucket } from "./gateway-fixture.ts";
import type { S3Caller } from "./s3-caller.ts";

const KEYS = ["a", "b/1", "b/2", "b/3", "c", "c/1", "d-1", "d/1", "d/2", "e", "ä", "\u{1f33f}"];
/** Shard boundaries between keys, inside a common prefix, at its end, and around an empty shard. */
const BOUNDARIES = ["b/2", "c/", "d/2", "dd", "de"];

async function startShards() {
  const fixture = await startShardedBucket(...BOUNDARIES);
  const alice = fixture.caller();
  for (const key of KEYS) await alice.put(`/bucket/${encodeURIComponent(key)}`, key);
  return { fixture, alice };
}

async function listAll(alice: S3Caller, query: string): Promise<readonly string[]> {
  const found: string[] = [];
  for (let token = ""; ;) {
    const path = `/bucket?list-type=2&${query}${token && `&continuation-token=${encodeURIComponent(token)}`}`;
    const page = await alice.get(path);
    expect(page.outcome).toBe("200");
    const prefixes = [...page.text.matchAll(/<CommonPrefixes><Prefix>([^<]*)/g)];
    const names = [...page.all("Key"), ...prefixes.map(([, prefix = ""]) => prefix)];
    expect(page.one("KeyCount")).toBe(String(names.length));
    found.push(...names);
    token = page.one("NextContinuationToken");
    expect(page.one("IsTruncated")).toBe(String(token !== ""));
    if (token === "")
      return found.sort((left, right) => Buffer.compare(Buffer.from(left), Buffer.from(right)));
  }
}

test("lists every key and common prefix exactly once across shards", async () => {
  const { alice } = await startShards();
  for (const max of [1, 2, 3, 1_000]) {
    const list = (query: string) => listAll(alice, `max-keys=${max}&${query}`);
    expect(await list("")).toEqual(KEYS);
    expect(await list("delimiter=%2F")).toEqual([
      "a",
      "b/",
      "c",
      "c/",
      "d-1",
      "d/",
      "e",
      "ä",
      "\u{1f33f}",
    ]);
    expect(await list("prefix=b%2F&delimiter=%2F")).toEqual(["b/1", "b/2", "b/3"]);
    expect(await list("prefix=d")).toEqual(["d-1", "d/1", "d/2"]);
    expect(await list("start-after=d%2F1")).toEqual(["d/2", "e", "ä", "\u{1f33f}"]);
    expect(await list("prefix=x")).toEqual([]);
  }
});

test("sets IsTruncated correctly for empty and exactly full pages", async () => {
  const alice = (await startBucket("a", "b")).caller();
  for (const [max, isTruncated] of [
    [0, "false"],
    [1, "true"],
    [2, "false"],
  ] as const) {
    const page = await alice.get(`/bucket?max-keys=${max}`);
    expect([page.all("Key").length, page.one("IsTruncated")]).toEqual([max, isTruncated]);
  }
});

test("resumes a version listing in the middle of a key", async () => {
  const { fixture, alice } = await startShards();
  await alice.put("/bucket?versioning", ENABLE_VERSIONING);
  for (const text of ["2", "3"]) await alice.put("/bucket/b/2", text);
  await alice.delete("/bucket/b/3");
  const whole = await alice.get("/bucket?versions&prefix=b%2F");
  expect(whole.all("Key")).toEqual(["b/1", "b/2", "b/2", "b/2", "b/3", "b/3"]);
  expect(whole.all("IsLatest")).toEqual(["true", "true", "false", "false", "true", "false"]);
  expect(await pagedVersions(alice, "prefix=b%2F")).toEqual(whole.all("VersionId"));
  expect(fixture.errors).toEqual([]);
});

async function pagedVersions(alice: S3Caller, query: string): Promise<readonly string[]> {
  const found: string[] = [];
  for (let after = ""; ;) {
    const page = await alice.get(`/bucket?versions&${query}&max-keys=1${after}`);
    found.push(...page.all("VersionId"));
    if (page.one("IsTruncated") === "false") return found;
    const [key, version] = [page.one("NextKeyMarker"), page.one("NextVersionIdMarker")];
    after = `&key-marker=${encodeURIComponent(key)}&version-id-marker=${version}`;
  }
}

test("resumes after the null version, even if it has been deleted", async () => {
  const alice = (await startBucket("key", "other")).caller();
  await alice.put("/bucket?versioning", ENABLE_VERSIONING);
  const { versionId } = await alice.put("/bucket/key", "2");
  await alice.put("/bucket?versioning", ENABLE_VERSIONING.replace("Enabled", "Suspended"));
  await alice.put("/bucket/key", "3");
  expect(await pagedVersions(alice, "")).toEqual(["null", versionId, "null"]);
  await alice.delete("/bucket/key?versionId=null");
  const rest = await alice.get("/bucket?versions&key-marker=key&version-id-marker=null");
  expect(rest.all("VersionId")).toEqual([versionId, "null"]);
});

test("omits a common prefix whose keys are all deleted", async () => {
  const alice = (await startBucket()).caller();
  await alice.put("/bucket?versioning", ENABLE_VERSIONING);
  await alice.put("/bucket/folder/file", "text");
  await alice.delete("/bucket/folder/file");
  expect(await listAll(alice, "")).toEqual([]);
  expect(await listAll(alice, "delimiter=%2F")).toEqual([]);
  await alice.put("/bucket/folder/other", "text");
  expect(await listAll(alice, "delimiter=%2F")).toEqual(["folder/"]);
});

test.each(["a", "in/folder/key", "z"])(
  "the marker %s does not reveal a key that the prefix and delimiter exclude",
  async (key) => {
    const alice = (await startBucket(key)).caller();
    await alice.post(`/bucket/${key}?uploads`);
    const marker = encodeURIComponent(key);
    for (const query of [
      "versions&version-id-marker=000fffffffffffff",
      "uploads&upload-id-marker=0",
    ]) {
      const page = await alice.get(
        `/bucket?${query}&prefix=in%2F&delimiter=%2F&key-marker=${marker}`,
      );
      expect([page.outcome, page.all("Key")]).toEqual(["200", []]);
    }
  },
);

test("a long run of delete markers ends a page early, if the client can resume there", async () => {
  const keys = ascendingKeys(MAX_EMPTY_READS + 1).map((key) => `dir/${key}`);
  const fixture = await startShardedBucket(...keys.slice(1));
  const alice = fixture.caller();
  const live = keys.pop();
  await alice.put("/bucket?versioning", ENABLE_VERSIONING);
  for (const key of keys) await alice.delete(`/bucket/${key}`);
  await alice.put(`/bucket/${live}`);
  const list = async (query: string, caller = alice) => {
    const page = await caller.get(`/bucket?${query}`);
    return [page.one("IsTruncated"), ...page.all("Key")];
  };
  expect(await list("list-type=2")).toEqual(["true"]);
  expect(await listAll(alice, "max-keys=1")).toEqual([live]);
  expect(await listAll(alice, "delimiter=%2F")).toEqual(["dir/"]);
  expect(await list("list-type=2&prefix=dir%2Fk10")).toEqual(["false"]);
  expect(await list("max-keys=1")).toEqual(["false", live]);
  const Statement = { Effect: "Allow", Principal: "*", Action: "s3:ListBucket", Resource: "*" };
  await alice.put("/bucket?policy", JSON.stringify({ Statement }));
  expect(await list("list-type=2", fixture.caller("bob"))).toEqual(["false", live]);
});
