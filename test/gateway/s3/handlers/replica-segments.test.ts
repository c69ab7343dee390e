/** Invariant X42: Swift manifests that arrive through replication. */
import { describe, expect, test } from "vitest";
import { utf8 } from "../../../../cluster/base/bytes.ts";
import { encode } from "../../../../cluster/wire/codec.ts";
import { BUCKET_OWNER_ACL } from "../../../../gateway/s3/handlers/stored-settings.ts";
import { storedTags } from "../../../../gateway/s3/protocol/tagging.ts";
import { CopyReader } from "../../../../gateway/service/object-data.ts";
import {
  encodeVersionRequest,
  type ReplicaVersion,
  replicaHandshake,
  streamHeaders,
} from "../../../../gateway/service/replica-protocol.ts";
import {
  describeSegments,
  hasTooManyValues,
  MAX_STORED_MANIFEST_BYTES,
  parseStoredManifest,
  type Segment,
} from "../../../../gateway/service/static-manifest.ts";
import { storedGrants, userGranteeId } from "../../../../gateway/store/bucket-grants.ts";
import { UNLIMITED_TICKET } from "../../../../gateway/ticket.ts";
import { md5, startContainer, statusOf, tempUrl } from "../../swift/swift-caller.ts";
import { identityPolicyJson, policyJson } from "../access/fixture.ts";
import { ENABLE_VERSIONING } from "./gateway-fixture.ts";

const SITE = { lineage: "first", term: 0, role: "source", tokens: ["secret"] } as const;
const [DENIED, INVALID] = ["403 AccessDenied", "400 InvalidRequest"];
const segmentOf = (key: string) => ({ name: `/box/${key}`, hash: md5(key), bytes: key.length });
const [SHARED, SECRET] = [segmentOf("shared/a"), segmentOf("secret")];

/** Bob may replicate to alice's "bucket", and read the prefix "shared/" of her "box". */
async function start(sender: "alice" | "bob" = "bob") {
  const swift = await startContainer("shared/a", "secret");
  const { fixture, s3, alice } = swift;
  const { buckets } = fixture.gateway;
  const load = (name: string) => buckets.get({ tenant: "", name });
  await s3.put("/bucket");
  await s3.put("/bucket?versioning", ENABLE_VERSIONING);
  await alice.post("", "", { "x-account-meta-temp-url-key": "secret" });
  const bob = { type: "user", name: "bob", granteeId: userGranteeId({ id: "bob" }) } as const;
  const grant = async (name: string, access: "read" | "replicate", prefix: string) =>
    buckets.set(await load(name), "grants", encode(storedGrants, [{ ...bob, access, prefix }]));
  await grant("bucket", "replicate", "");
  await grant("box", "read", "shared/");
  const caller = fixture.caller(sender);
  await caller.post(
    "/bucket?kelp-replica",
    encode(replicaHandshake, { senderId: "a", site: SITE }),
  );
  let sequence = 0;
  const send = async (text: string, fields: Partial<ReplicaVersion>) => {
    sequence += 1;
    const { descriptor, headers } = encodeVersionRequest({
      ...{ id: `0123456789abcdef-${sequence}`, sequence, revision: 0, modifiedAtMs: 1_000 },
      ...{ size: text.length, etag: md5(text), headers: new Map(), tags: [] },
      content: { type: "data" },
      ...fields,
    });
    const all = { ...headers, ...streamHeaders((await load("bucket")).id, SITE) };
    const body = Buffer.concat([descriptor, utf8(text)]);
    return (await caller.put("/bucket/large?kelp-replica", body, all)).outcome;
  };
  return {
    ...{ ...swift, load, send },
    sendStatic: (...segments: Segment[]) =>
      send(JSON.stringify(segments), { largeObject: describeSegments(segments) }),
    sendDynamic: (path: string) => send("", { headers: new Map([["x-object-manifest", path]]) }),
    readAsOwner: () => swift.anonymous.get(tempUrl("GET", "/bucket/large")),
  };
}

test("a sender may name only the segments that it can read", async () => {
  const { fixture, sendStatic, sendDynamic, readAsOwner } = await start();
  // Alice could create a container with either of the last two names later.
  await fixture.caller("bob").put("/bobs");
  for (const path of ["box/secret", "box/shared", "missing/a", "bobs/a"]) {
    expect(await sendStatic(SHARED, { ...SECRET, name: `/${path}` })).toBe(DENIED);
    expect(await sendDynamic(path)).toBe(DENIED);
  }
  expect(await statusOf(readAsOwner())).toBe(404);
  expect(await sendStatic({ ...SHARED, range: "0-4" }, { data: btoa("!") })).toBe("200");
  expect((await readAsOwner()).text).toBe("share!");
  expect(await sendDynamic("box/shared/")).toBe("200");
  expect((await readAsOwner()).text).toBe("shared/a");
});

test.each([
  { Action: "s3:GetObject", Resource: "arn:aws:s3:::box/shared/a" },
  { Action: "s3:ListBucket", Resource: "arn:aws:s3:::box" },
])("a Deny of $Action refuses a dynamic manifest", async (statement) => {
  const { s3, sendDynamic } = await start();
  await s3.put("/box?policy", policyJson({ Effect: "Deny", ...statement }));
  expect(await sendDynamic("box/shared/")).toBe(DENIED);
});

test("the owner may name any segment, unless a policy restricts it", async () => {
  const { fixture, sendStatic } = await start("alice");
  expect(await sendStatic({ ...SECRET, name: "/later/a", sub_slo: true })).toBe("200");
  fixture.changeUser("alice", { policy: identityPolicyJson({ Resource: "arn:aws:s3:::bucket*" }) });
  expect([await sendStatic(SECRET), await sendStatic({ ...SECRET, name: "/bucket/a" })]).toEqual([
    DENIED,
    "200",
  ]);
});

test("a sender cannot reach a private segment through the owner's manifest", async () => {
  const { alice, sendStatic, sendDynamic, readAsOwner } = await start();
  await alice.put("/box/shared/m?multipart-manifest=put", JSON.stringify([{ path: SECRET.name }]));
  const nested = { name: "/box/shared/m", hash: md5(SECRET.hash), bytes: SECRET.bytes };
  expect(await sendStatic({ ...nested, sub_slo: true })).toBe(DENIED);
  for (const send of [() => sendStatic(nested), () => sendDynamic("box/shared/m")])
    expect([await send(), await statusOf(readAsOwner())]).toEqual(["200", 409]);
  expect((await alice.get("/bucket/large")).text).toBe("secret");
});

const forge = (...segments: Segment[]) =>
  [JSON.stringify(segments), describeSegments(segments)] as const;
const [VALID, DIGEST] = forge(SHARED);

describe.each<readonly [string, string, typeof DIGEST]>([
  ["too many bytes", VALID.padEnd(MAX_STORED_MANIFEST_BYTES + 1), DIGEST],
  ["too many objects", ...forge(...Array(1_001).fill(SHARED))],
  ["too many values", ...forge(...Array(6_000).fill({ data: "YQ==" }))],
  ["a syntax error", "[", DIGEST],
  ["empty segments", "[{},null]", DIGEST],
  ["a wrong size", VALID, { ...DIGEST, size: 1 }],
  ["a container as a segment", ...forge({ ...SHARED, name: "/box/" })],
  ["a range beyond its segment", ...forge({ ...SHARED, range: "0-99" })],
  ["invalid base64", ...forge({ data: "!!!!" })],
])("a manifest with %s", (_, text, largeObject) => {
  test("is refused on receipt", async () => {
    const { send, readAsOwner } = await start("alice");
    expect([await send(text, { largeObject }), await statusOf(readAsOwner())]).toEqual([
      INVALID,
      404,
    ]);
  });

  test("is not used if it is already stored", async () => {
    const { fixture, alice, load } = await start();
    const guard = { boundBucket: await load("box"), ticket: UNLIMITED_TICKET, reauthorize() {} };
    const body = { source: new CopyReader(utf8(text), []), size: text.length };
    await fixture.gateway.objects.put(guard, { key: "m", storageClass: "STANDARD" }, body, () => ({
      ...{ size: text.length, etag: md5(text), tags: encode(storedTags, []), condition: undefined },
      metadata: { headers: new Map() },
      extras: { largeObject },
      resolveAcl: ({ owner }) => ({ owner, acl: BUCKET_OWNER_ACL }),
    }));
    expect(await statusOf(alice.get("/box/m"))).toBe(409);
    expect(await statusOf(alice.delete("/box/m?multipart-manifest=delete"))).toBe(409);
    expect(await statusOf(alice.delete("/box/m"))).toBe(204);
  });
});

test("refuses a manifest in parts, and a dynamic one without a container", async () => {
  const { send, sendDynamic } = await start("alice");
  const content = { type: "upload", uploadId: "a", parts: [] } as const;
  expect(await send("", { largeObject: DIGEST, content })).toBe(INVALID);
  expect(await sendDynamic("/a")).toBe(INVALID);
});

test("accepts as many values as an upload can store, whatever the strings contain", () => {
  const full = {
    ...SHARED,
    range: "0-1",
    sub_slo: true,
    content_type: '",{[\\',
    last_modified: "",
  };
  const [text, digest] = forge(
    ...Array(1_000)
      .fill([full, { data: "YQ==" }])
      .flat(),
  );
  expect(parseStoredManifest(utf8(text), digest)).toHaveLength(2_000);
  expect(hasTooManyValues(utf8(`[${text}]`))).toBe(true);
});
