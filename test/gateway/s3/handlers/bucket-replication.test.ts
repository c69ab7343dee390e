import { expect, test } from "vitest";
import { assertDefined } from "../../../../cluster/base/assert.ts";
import { Secret } from "../../../../cluster/config/config-value.ts";
import {
  acceptHandshake,
  configureReplication,
  startTerm,
} from "../../../../gateway/service/sites.ts";
import { userGranteeId } from "../../../../gateway/store/bucket-grants.ts";
import {
  findRule,
  readReplication,
  readSite,
} from "../../../../gateway/store/bucket-replication.ts";
import { ENABLE_VERSIONING, startBucket } from "./gateway-fixture.ts";

const PATH = "/bucket?replication";
const DENIED = "403 AccessDenied";
const TAG = "<Tag><Key>k</Key><Value>v</Value></Tag>";
const ALLOW_ALL = { Effect: "Allow", Action: "s3:*", Resource: "*" };
const HIDE = { Effect: "Deny", Action: "s3:GetObject", Resource: "arn:aws:s3:::bucket/a/secret" };

const enabled = (name: string) => `<${name}><Status>Enabled</Status></${name}>`;
const rule = (content = "<Filter><Prefix>a/</Prefix></Filter>", bucket = "copy") =>
  `<Rule><Status>Enabled</Status>${content}<Destination><Bucket>arn:aws:s3:::${bucket}</Bucket></Destination></Rule>`;
const document = (rules: string) =>
  `<ReplicationConfiguration><Role>arn:aws:iam::000000000000:role/away</Role>${rules}</ReplicationConfiguration>`;

async function startSource() {
  const fixture = await startBucket("a/1", "b/1");
  const { buckets, remotes } = fixture.gateway;
  const alice = fixture.caller();
  await alice.put("/bucket?versioning", ENABLE_VERSIONING);
  await remotes.add({
    name: "away",
    url: "http://s3.test",
    region: "us-east-1",
    accessKey: "key",
    secretKey: new Secret("key"),
    grants: ["alice", "bob"].map((name) => ({
      type: "user",
      name,
      granteeId: userGranteeId({ id: name }),
      buckets: "copy*",
    })),
  });
  const load = () => buckets.get({ tenant: "", name: "bucket" });
  return {
    ...{ fixture, alice, load },
    put: async (rules = rule(), caller = alice) =>
      (await caller.put(PATH, document(rules))).outcome,
    read: async () => assertDefined(readReplication(await load()), "the configuration"),
  };
}

test("stores a configuration, which covers existing objects and needs versioning", async () => {
  const { alice, put } = await startSource();
  const statusOf = async (key: string) =>
    (await alice.head(`/bucket/${key}`)).headers["x-amz-replication-status"];
  const suspend = async () =>
    (await alice.put("/bucket?versioning", ENABLE_VERSIONING.replace("Enabled", "Suspended")))
      .outcome;
  expect(await put()).toBe("200");
  expect((await alice.get(PATH)).text).toBe(document(rule()));
  expect([await statusOf("a/1"), await statusOf("b/1")]).toEqual(["PENDING", undefined]);
  expect(await suspend()).toBe("409 InvalidBucketState");
  expect((await alice.delete(PATH)).outcome).toBe("204");
  expect([await statusOf("a/1"), await suspend(), await put()]).toEqual([
    undefined,
    "200",
    "409 InvalidBucketState",
  ]);
});

test("starts a new epoch only for other rules or another target", async () => {
  const { put, read } = await startSource();
  const epochs: number[] = [];
  for (const rules of [rule(""), rule("<ID>renamed</ID>"), rule(), rule(undefined, "copy2")]) {
    await put(rules);
    epochs.push((await read()).epoch);
  }
  expect(epochs.map((epoch) => epochs.indexOf(epoch))).toEqual([0, 0, 2, 3]);
});

test("selects versions by the enabled rule with the highest priority", async () => {
  const { put, read } = await startSource();
  await put(
    rule("<Prefix>a</Prefix>") +
      rule("<Priority>2</Priority><Filter><Prefix>ab</Prefix></Filter>") +
      rule(`<Filter><And><Prefix>c</Prefix>${TAG}</And></Filter>`) +
      rule("<Filter/>").replace("Enabled", "Disabled"),
  );
  const { rules } = await read();
  const select = (tags?: { key: string; value: string }[]) =>
    ["a", "ab", "c", "d"].filter((key) => findRule(rules, key, tags));
  expect([select(), select([]), select([{ key: "k", value: "v" }])]).toEqual([
    ["a"],
    ["a", "ab"],
    ["a", "ab", "c"],
  ]);
});

test.each([
  ["no rules", "", "400 MalformedXML"],
  ["two destinations", rule() + rule("", "copy2"), "400 InvalidRequest"],
  ["a target without a grant", rule("", "backups"), "400 InvalidArgument"],
  ["a path as the target", rule("", "copy/../backups"), "400 InvalidArgument"],
  ["version deletion", rule(enabled("DeleteReplication")), "501 NotImplemented"],
  [
    "tagged delete markers",
    rule(`<Filter>${TAG}</Filter>${enabled("DeleteMarkerReplication")}`),
    "400 InvalidRequest",
  ],
])("rejects %s", async (_, rules, outcome) => {
  const { alice, put } = await startSource();
  expect(await put(rules)).toBe(outcome);
  expect((await alice.get(PATH)).outcome).toBe("404 ReplicationConfigurationNotFoundError");
});

test("does not export objects that the requester cannot read", async () => {
  const { fixture, alice, put } = await startSource();
  const restrict = (...Statement: object[]) =>
    fixture.changeUser("alice", { policy: JSON.stringify({ Statement }) });
  const setPolicy = (statement: object) =>
    alice.put("/bucket?policy", JSON.stringify({ Statement: { Principal: "*", ...statement } }));
  const configure = { ...ALLOW_ALL, Action: "s3:PutReplicationConfiguration" };
  restrict(configure, { ...ALLOW_ALL, Resource: "arn:aws:s3:::bucket/a/*" });
  expect([await put(), await put(rule(""))]).toEqual(["200", DENIED]);
  restrict(ALLOW_ALL, HIDE);
  expect(await put()).toBe(DENIED);
  restrict(ALLOW_ALL);
  await setPolicy(ALLOW_ALL);
  expect(await put(rule(), fixture.caller("bob"))).toBe(DENIED);
  await setPolicy(HIDE);
  // The bucket policy binds only the credentials that cannot replace it.
  expect(await put()).toBe("200");
  restrict(configure, { ...ALLOW_ALL, Action: "s3:Get*" });
  expect(await put()).toBe(DENIED);
});

test("an S3 key cannot end the replication that an operator configured", async () => {
  const { fixture, alice, put, load, read } = await startSource();
  await put();
  await configureReplication(fixture.gateway, await load(), {
    ...(await read()),
    isByOperator: true,
  });
  expect([await put(), (await alice.delete(PATH)).outcome]).toEqual([DENIED, DENIED]);
});

test("a demoted source keeps its target, until it is failed over", async () => {
  const { fixture, alice, put, load } = await startSource();
  await put();
  const old = assertDefined(readSite(await load()), "the role");
  const site = { ...old, term: 1, tokens: ["next", ...old.tokens] };
  await acceptHandshake(fixture.gateway, await load(), { senderId: "other", site });
  expect([(await alice.get(PATH)).outcome, await put()]).toEqual(["200", "409 InvalidBucketState"]);
  await startTerm(fixture.gateway, await load(), "source");
  expect([(await alice.get(PATH)).status, await put()]).toEqual([404, "200"]);
});
