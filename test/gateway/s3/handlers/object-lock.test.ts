import { describe, expect, test } from "vitest";
import { indexClass } from "../../../../client/class/bucket-index/index-class.ts";
import { ROLES } from "../../../../cluster/base/principal.ts";
import { type OsdMessage, osdRegistry } from "../../../../osd/pg/message/peer-messages.ts";
import { exactTime } from "../../../osd/op/fake-object.ts";
import {
  DAY_MS,
  ENABLE_VERSIONING,
  type GatewayFixture,
  startBucket,
  startFixture,
} from "./gateway-fixture.ts";
import { startOnePartUpload } from "./s3-caller.ts";

const BYPASS = { "x-amz-bypass-governance-retention": "true" };
const HOLD = { "x-amz-object-lock-legal-hold": "ON" };
const DENIED = "403 AccessDenied";

function day(days: number): string {
  return new Date(Date.UTC(2026, 0, 1) + days * DAY_MS).toISOString();
}

function retain(mode: string, days: number) {
  return { "x-amz-object-lock-mode": mode, "x-amz-object-lock-retain-until-date": day(days) };
}

function retentionXml(mode: string, days: number): string {
  return `<Retention><Mode>${mode}</Mode><RetainUntilDate>${day(days)}</RetainUntilDate></Retention>`;
}

function configurationXml(retention?: string): string {
  const rule =
    retention === undefined ? "" : `<Rule><DefaultRetention>${retention}</DefaultRetention></Rule>`;
  return `<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>${rule}</ObjectLockConfiguration>`;
}

function holdXml(status: string): string {
  return `<LegalHold><Status>${status}</Status></LegalHold>`;
}

/** Starts a bucket with object lock and one version, which `path` addresses. */
async function start(headers: Record<string, string> = {}) {
  const fixture = startFixture();
  const alice = fixture.caller();
  await alice.put("/bucket", "", { "x-amz-bucket-object-lock-enabled": "true" });
  const { versionId } = await alice.put("/bucket/key", "data", headers);
  return { fixture, alice, versionId, path: `/bucket/key?versionId=${versionId}` };
}

async function allowBob(fixture: GatewayFixture, Action: readonly string[], Condition = {}) {
  const Principal = { AWS: "arn:aws:iam:::user/bob" };
  const Statement = [
    { Effect: "Allow", Principal, Action, Resource: "arn:aws:s3:::bucket/*", Condition },
  ];
  const response = await fixture
    .caller()
    .put("/bucket?policy", JSON.stringify({ Version: "2012-10-17", Statement }));
  expect(response.outcome).toBe("204");
  return fixture.caller("bob");
}

describe("G12: a locked version", () => {
  test.each([
    ["compliance retention", retain("COMPLIANCE", 9), BYPASS],
    ["governance retention", retain("GOVERNANCE", 9), {}],
    ["a legal hold", HOLD, BYPASS],
  ])("with %s survives every kind of deletion", async (_, lock, bypass) => {
    const { fixture, alice, versionId, path } = await start(lock);
    expect((await alice.delete(path, bypass)).outcome).toBe(DENIED);
    const batch = `<Delete><Object><Key>key</Key><VersionId>${versionId}</VersionId></Object></Delete>`;
    expect((await alice.post("/bucket?delete", batch, bypass)).one("Code")).toBe("AccessDenied");
    await alice.put("/bucket/key", "newer");
    await alice.delete("/bucket/key");
    const rule =
      "<Filter/><Status>Enabled</Status><NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>";
    await alice.put(
      "/bucket?lifecycle",
      `<LifecycleConfiguration><Rule>${rule}</Rule></LifecycleConfiguration>`,
    );
    fixture.clock.advance(3 * DAY_MS);
    expect(await fixture.runLifecycle()).toEqual([]);
    expect((await alice.get("/bucket?versions")).all("Size")).toEqual(["4"]);
    expect((await alice.delete("/bucket")).outcome).toBe("409 BucketNotEmpty");
    expect((await alice.get(path)).text).toBe("data");
  });

  test("is released only when both clocks have passed the date", async () => {
    const { fixture, alice, path } = await start(retain("COMPLIANCE", 2));
    fixture.cluster.skewMs = 3 * DAY_MS;
    expect((await alice.delete(path)).outcome).toBe(DENIED);
    fixture.clock.advance(3 * DAY_MS);
    fixture.cluster.skewMs = -3 * DAY_MS;
    expect((await alice.delete(path)).outcome).toBe(DENIED);
    fixture.cluster.skewMs = 0;
    expect((await alice.delete(path)).outcome).toBe("204");
  });

  test.each([
    ["a second host disagrees", { earliestMs: Date.parse(day(0)) }],
    ["no second host has responded", { isConfirmed: false }],
  ])("outlasts a clock that the gateway and the OSD share if %s", async (_, time) => {
    const { fixture, alice, path } = await start(retain("COMPLIANCE", 30));
    fixture.clock.advance(60 * DAY_MS);
    fixture.cluster.readTime = (wallMs) => ({ ...exactTime(wallMs), ...time });
    expect((await alice.delete(path)).outcome).toBe(DENIED);
    expect((await alice.put(`${path}&retention`, retentionXml("GOVERNANCE", 61))).outcome).toBe(
      DENIED,
    );
  });

  test.each([
    ["behind", { wallMs: Date.parse(day(60)) }],
    ["ahead", { earliestMs: Date.parse(day(-60)) }],
    ["unconfirmed", { isConfirmed: false }],
  ])("gets no default retention from a clock that is %s", async (_, time) => {
    const { fixture, alice } = await start();
    await alice.put(
      "/bucket?object-lock",
      configurationXml("<Mode>COMPLIANCE</Mode><Days>30</Days>"),
    );
    fixture.cluster.readTime = (wallMs) => ({ ...exactTime(wallMs), ...time });
    expect((await alice.put("/bucket/default", "data")).outcome).toBe("503 ServiceUnavailable");
    expect((await alice.put("/bucket/dated", "data", retain("COMPLIANCE", 90))).outcome).toBe(
      "200",
    );
  });

  test("survives a delete that was sent before its legal hold", async () => {
    const { fixture, alice, path } = await start();
    const other = fixture.newGatewayCaller();
    fixture.gateway.client.before("remove", () => other.put(`${path}&legal-hold`, holdXml("ON")));
    expect((await alice.delete(path)).outcome).toBe(DENIED);
    await alice.put(`${path}&legal-hold`, holdXml("OFF"));
    expect((await alice.delete(path)).outcome).toBe("204");
  });

  test.each([
    ["COMPLIANCE", retentionXml("COMPLIANCE", 3), {}, "200"],
    ["COMPLIANCE", retentionXml("COMPLIANCE", 1), BYPASS, DENIED],
    ["COMPLIANCE", retentionXml("GOVERNANCE", 3), BYPASS, DENIED],
    ["COMPLIANCE", "<Retention/>", BYPASS, DENIED],
    ["GOVERNANCE", retentionXml("GOVERNANCE", 1), {}, DENIED],
    ["GOVERNANCE", retentionXml("GOVERNANCE", 1), BYPASS, "200"],
    ["GOVERNANCE", "<Retention/>", BYPASS, "200"],
  ])("in %s mode accepts only stronger retention: %s %j", async (mode, xml, headers, outcome) => {
    const { alice, path } = await start(retain(mode, 2));
    expect((await alice.put(`${path}&retention`, xml, headers)).outcome).toBe(outcome);
  });

  test("keeps its lock when it becomes noncurrent, current again, and gets new tags", async () => {
    const { alice, path } = await start({ ...retain("GOVERNANCE", 2), ...HOLD });
    const marker = await alice.delete("/bucket/key");
    await alice.delete(`${path}&tagging`);
    await alice.delete(`/bucket/key?versionId=${marker.versionId}`);
    expect((await alice.head("/bucket/key")).headers).toMatchObject({
      ...retain("GOVERNANCE", 2),
      ...HOLD,
    });
    expect((await alice.get("/bucket/key?retention")).one("RetainUntilDate")).toBe(day(2));
    expect((await alice.get("/bucket/key?legal-hold")).one("Status")).toBe("ON");
    expect((await alice.get("/bucket")).all("Key")).toEqual(["key"]);
  });
});

describe("default retention", () => {
  const TWO_DAYS = configurationXml("<Mode>COMPLIANCE</Mode><Days>2</Days>");

  test("G12: applies on a gateway that has cached the bucket without it", async () => {
    const { fixture, alice } = await start();
    await fixture.newGatewayCaller().put("/bucket?object-lock", TWO_DAYS);
    await alice.put("/bucket/new", "data");
    expect((await alice.head("/bucket/new")).headers).toMatchObject(retain("COMPLIANCE", 2));
  });

  test("applies to copies and multipart uploads, unless they have their own", async () => {
    const { alice } = await start(HOLD);
    await alice.put(
      "/bucket?object-lock",
      configurationXml("<Mode>GOVERNANCE</Mode><Years>1</Years>"),
    );
    await alice.put("/bucket/copy", "", { "x-amz-copy-source": "bucket/key" });
    const { headers } = await alice.head("/bucket/copy");
    expect(headers).toMatchObject(retain("GOVERNANCE", 365));
    expect(headers).not.toMatchObject(HOLD);
    const upload = await startOnePartUpload(alice, "/bucket/parts", {
      headers: retain("COMPLIANCE", 2),
    });
    await alice.post(upload.path, upload.completion);
    expect((await alice.head("/bucket/parts")).headers).toMatchObject(retain("COMPLIANCE", 2));
  });
});

describe("permissions", () => {
  test("bypassing governance retention needs its own action", async () => {
    const { fixture, path } = await start(retain("GOVERNANCE", 2));
    const bob = await allowBob(fixture, ["s3:DeleteObjectVersion"]);
    expect((await bob.delete(path, BYPASS)).outcome).toBe(DENIED);
    await allowBob(fixture, ["s3:DeleteObjectVersion", "s3:BypassGovernanceRetention"]);
    expect((await bob.delete(path)).outcome).toBe(DENIED);
    expect((await bob.delete(path, BYPASS)).outcome).toBe("204");
  });

  test("a writer can neither set nor see a lock without the lock actions", async () => {
    const { fixture } = await start(HOLD);
    const bob = await allowBob(fixture, ["s3:PutObject", "s3:GetObject"]);
    expect((await bob.put("/bucket/b", "", retain("COMPLIANCE", 2))).outcome).toBe(DENIED);
    expect((await bob.put("/bucket/b", "", HOLD)).outcome).toBe(DENIED);
    const { status, headers } = await bob.head("/bucket/key");
    expect([status, headers["x-amz-object-lock-legal-hold"]]).toEqual([200, undefined]);
  });

  test("conditions test the retention in the body, and not the headers", async () => {
    const { fixture, path } = await start();
    const condition = { NumericLessThanEquals: { "s3:object-lock-remaining-retention-days": 10 } };
    const bob = await allowBob(fixture, ["s3:PutObjectRetention"], condition);
    const put = (days: number) =>
      bob.put(`${path}&retention`, retentionXml("COMPLIANCE", days), retain("COMPLIANCE", 1));
    expect([(await put(11)).outcome, (await put(10)).outcome]).toEqual([DENIED, "200"]);
  });
});

describe("the bucket", () => {
  test("needs versioning before and after object lock is enabled", async () => {
    const alice = (await startBucket("key")).caller();
    expect((await alice.put("/bucket/b", "", HOLD)).outcome).toBe("400 InvalidRequest");
    expect((await alice.put("/bucket/key?legal-hold", holdXml("ON"))).outcome).toBe(
      "400 InvalidRequest",
    );
    expect(
      (await alice.put("/bucket", "", { "x-amz-bucket-object-lock-enabled": "true" })).status,
    ).toBe(409);
    expect((await alice.put("/bucket?object-lock", configurationXml())).outcome).toBe(
      "409 InvalidBucketState",
    );
    await alice.put("/bucket?versioning", ENABLE_VERSIONING);
    expect((await alice.put("/bucket?object-lock", configurationXml())).outcome).toBe("200");
    const suspend = ENABLE_VERSIONING.replace("Enabled", "Suspended");
    expect((await alice.put("/bucket?versioning", suspend)).outcome).toBe("409 InvalidBucketState");
    await alice.put("/bucket/key?legal-hold", holdXml("ON"));
    expect((await alice.delete("/bucket/key?versionId=null")).outcome).toBe(DENIED);
  });
});

test.each([
  [
    "/bucket?object-lock",
    configurationXml("<Mode>COMPLIANCE</Mode><Days>0</Days>"),
    {},
    "InvalidRetentionPeriod",
  ],
  [
    "/bucket?object-lock",
    configurationXml("<Mode>COMPLIANCE</Mode><Years>101</Years>"),
    {},
    "InvalidRetentionPeriod",
  ],
  [
    "/bucket?object-lock",
    configurationXml("<Mode>COMPLIANCE</Mode><Days>1</Days><Years>1</Years>"),
    {},
    "MalformedXML",
  ],
  ["/bucket/key?retention", retentionXml("COMPLIANCE", -1), {}, "InvalidArgument"],
  ["/bucket/key?retention", retentionXml("compliance", 1), {}, "MalformedXML"],
  ["/bucket/key?legal-hold", holdXml("on"), {}, "MalformedXML"],
  ["/bucket/key", "", { "x-amz-object-lock-mode": "COMPLIANCE" }, "InvalidArgument"],
  ["/bucket/key", "", { "x-amz-object-lock-retain-until-date": day(1) }, "InvalidArgument"],
  ["/bucket/key", "", { "x-amz-object-lock-legal-hold": "yes" }, "InvalidArgument"],
])("rejects PUT %s %s %j", async (path, body, headers, code) => {
  const { alice } = await start();
  expect((await alice.put(path, body, headers)).outcome).toBe(`400 ${code}`);
});

describe("G52: the maximum retention", () => {
  const byDefault = (days: number) =>
    configurationXml(`<Mode>COMPLIANCE</Mode><Days>${days}</Days>`);

  test.each([
    [10, "200"],
    [11, "400 InvalidRetentionPeriod"],
  ])("answers requests for %i days with %s", async (days, expected) => {
    const { fixture, alice } = await start();
    fixture.maxRetentionMs = 10 * DAY_MS;
    const lock = retain("COMPLIANCE", days);
    const responses = [
      await alice.put("/bucket/new", "data", lock),
      await alice.put("/bucket/copy", "", { "x-amz-copy-source": "bucket/key", ...lock }),
      await alice.post("/bucket/parts?uploads", "", lock),
      await alice.put("/bucket/key?retention", retentionXml("COMPLIANCE", days)),
      await alice.put("/bucket?object-lock", byDefault(days)),
    ];
    expect(responses.map(({ outcome }) => outcome)).toEqual(responses.map(() => expected));
  });

  test("cuts an earlier default, but no existing lock", async () => {
    const { fixture, alice, path } = await start(retain("COMPLIANCE", 50));
    await alice.put("/bucket?object-lock", byDefault(50));
    fixture.maxRetentionMs = 10 * DAY_MS;
    await alice.put("/bucket/new", "data");
    expect((await alice.get("/bucket/new?retention")).one("RetainUntilDate")).toBe(day(10));
    fixture.clock.advance(20 * DAY_MS);
    expect((await alice.delete(path)).outcome).toBe(DENIED);
  });
});

test("G12: an OSD lets only the role of the cluster key destroy a locked version", () => {
  const steps = [{ type: "stat" }, { ...indexClass.destroyVersion, type: "call" }];
  const request = { type: "operate", object: "shard", steps } as unknown as OsdMessage;
  const principal = { name: "a", pools: [], keyId: "", isSelfIssued: false };
  expect(ROLES.filter((role) => osdRegistry.permits({ role, ...principal }, request))).toEqual([
    "monitor",
  ]);
});
