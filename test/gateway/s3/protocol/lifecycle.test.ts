import { describe, expect, test } from "vitest";
import { DAY_MS } from "../../../../cluster/base/units.ts";
import { decode, encode } from "../../../../cluster/wire/codec.ts";
import {
  expirationHeader,
  isUploadExpired,
  isVersionExpired,
  type LifecycleRule,
  type LifecycleVersion,
  lifecycleRules,
} from "../../../../gateway/s3/protocol/lifecycle.ts";
import { lifecycleXml, readLifecycle } from "../../../../gateway/s3/protocol/lifecycle-xml.ts";
import { expectXml, withCode } from "./fixture.ts";

const START_MS = Date.parse("2026-12-23T10:30:00Z");
/** The length of a lifecycle day in ceph/s3-tests: ten seconds. */
const SHORT_DAY = 10_000;

const rule = (overrides: Partial<LifecycleRule>): LifecycleRule => ({
  id: "rule 1",
  isEnabled: true,
  filter: { tags: [] },
  hasLegacyPrefix: false,
  removesDeleteMarkers: false,
  ...overrides,
});

const CURRENT: LifecycleVersion = {
  key: "a/b",
  size: 1000,
  tags: [{ key: "k", value: "v" }],
  modifiedAtMs: START_MS,
  isDeleteMarker: false,
  isOnlyVersion: true,
};
const MARKER = { ...CURRENT, size: 0, tags: [], isDeleteMarker: true };
const noncurrent = (newerCount: number) => ({
  ...CURRENT,
  isOnlyVersion: false,
  noncurrent: { replacedAtMs: START_MS, newerCount },
});

/** `days` is in units of SHORT_DAY. */
function isExpiredAfter(
  days: number,
  overrides: Partial<LifecycleRule>,
  version: LifecycleVersion = CURRENT,
) {
  const clock = { nowMs: START_MS + days * SHORT_DAY, dayMs: SHORT_DAY };
  return isVersionExpired([rule(overrides)], version, clock);
}

describe("the current version", () => {
  test("expires after the rule's Days or on its Date", () => {
    expect(isExpiredAfter(4.9, { expirationDays: 5 })).toBe(false);
    expect(isExpiredAfter(5, { expirationDays: 5 })).toBe(true);
    expect(isExpiredAfter(0, { expiresAtMs: START_MS + 1 })).toBe(false);
    expect(isExpiredAfter(0, { expiresAtMs: START_MS })).toBe(true);
  });

  test("is kept if the rule is disabled or has no expiration", () => {
    expect(isExpiredAfter(9, { expirationDays: 1, isEnabled: false })).toBe(false);
    expect(isExpiredAfter(9, { noncurrentDays: 1, abortDays: 1, removesDeleteMarkers: true })).toBe(
      false,
    );
  });

  test.each([
    [{ prefix: "a/" }, true],
    [{ prefix: "b/" }, false],
    [{ tags: [{ key: "k", value: "v" }] }, true],
    [{ tags: [{ key: "k", value: "w" }] }, false],
    [{ prefix: "a/", tags: [...CURRENT.tags, { key: "l", value: "v" }] }, false],
    [{ sizeGreaterThan: 999, sizeLessThan: 1001 }, true],
    [{ sizeGreaterThan: 1000 }, false],
    [{ sizeLessThan: 1000 }, false],
  ])("matches the filter %j: %s", (filter, matches) => {
    const isExpired = isExpiredAfter(1, { expirationDays: 1, filter: { tags: [], ...filter } });
    expect(isExpired).toBe(matches);
  });

  test("expires at midnight UTC with 24-hour days", () => {
    const at = (time: string) =>
      isVersionExpired([rule({ expirationDays: 3 })], CURRENT, {
        nowMs: Date.parse(time),
        dayMs: DAY_MS,
      });
    expect(at("2026-12-26T23:59:59Z")).toBe(false);
    expect(at("2026-12-27T00:00:00Z")).toBe(true);
  });
});

describe("a delete marker", () => {
  test("expires only if it is the last version, immediately or after the rule's Days", () => {
    const overOlderVersions = { ...MARKER, isOnlyVersion: false };
    expect(isExpiredAfter(0, { removesDeleteMarkers: true }, MARKER)).toBe(true);
    expect(isExpiredAfter(0, { removesDeleteMarkers: true }, overOlderVersions)).toBe(false);
    expect(isExpiredAfter(4, { expirationDays: 5 }, MARKER)).toBe(false);
    expect(isExpiredAfter(5, { expirationDays: 5 }, MARKER)).toBe(true);
    expect(isExpiredAfter(5, { expirationDays: 5 }, overOlderVersions)).toBe(false);
  });

  test("does not match tag or size filters", () => {
    const filters = [{ tags: CURRENT.tags }, { tags: [], sizeLessThan: 9 }];
    for (const filter of filters) {
      expect(isExpiredAfter(5, { expirationDays: 1, filter }, MARKER)).toBe(false);
    }
  });
});

test("noncurrent versions expire after NoncurrentDays, unless NewerNoncurrentVersions retains them", () => {
  const overrides = { noncurrentDays: 1, retainedVersions: 5 };
  expect(isExpiredAfter(0.9, overrides, noncurrent(5))).toBe(false);
  expect(isExpiredAfter(1, overrides, noncurrent(5))).toBe(true);
  expect(isExpiredAfter(9, overrides, noncurrent(4))).toBe(false);
  expect(isExpiredAfter(9, { expirationDays: 1 }, noncurrent(5))).toBe(false);
});

test("incomplete multipart uploads expire", () => {
  const upload = { key: "a/b", initiatedAtMs: START_MS };
  const isExpired = (days: number, prefix: string) =>
    isUploadExpired([rule({ abortDays: 2, filter: { prefix, tags: [] } })], upload, {
      nowMs: START_MS + days * SHORT_DAY,
      dayMs: SHORT_DAY,
    });
  expect(isExpired(1.9, "a/")).toBe(false);
  expect(isExpired(2, "a/")).toBe(true);
  expect(isExpired(2, "b/")).toBe(false);
});

test("x-amz-expiration names the earliest rule and uses 24-hour days", () => {
  const rules = [
    rule({ id: "later", expiresAtMs: Date.parse("2026-12-26T00:00:00Z") }),
    rule({ expirationDays: 1 }),
    rule({ id: "off", expirationDays: 1, isEnabled: false }),
  ];
  expect(expirationHeader(rules, CURRENT)).toBe(
    'expiry-date="Fri, 25 Dec 2026 00:00:00 GMT", rule-id="rule%201"',
  );
  expect(expirationHeader([rule({ noncurrentDays: 1 })], CURRENT)).toBeUndefined();
});

const bodyOf = (...rules: readonly string[]) =>
  `<LifecycleConfiguration xmlns="x">${rules.map((rule) => `<Rule>${rule}</Rule>`).join("")}</LifecycleConfiguration>`;
const ENABLED = "<Status>Enabled</Status>";
const DAYS = "<Expiration><Days>1</Days></Expiration>";
const PREFIX = "<Prefix>a/</Prefix>";
const TAG = "<Tag><Key>k</Key><Value>v</Value></Tag>";

describe("round-trips through XML and the codec", () => {
  test.each([
    ["with a top-level prefix", `<ID>1</ID>${PREFIX}${ENABLED}${DAYS}`],
    ["with an empty filter", `<ID>1</ID><Filter></Filter><Status>Disabled</Status>${DAYS}`],
    ["with one condition", `<ID>1</ID><Filter><Prefix></Prefix></Filter>${ENABLED}${DAYS}`],
    [
      "with several conditions",
      `<ID>1</ID>
       <Filter><And>
         ${PREFIX}${TAG}
         <ObjectSizeGreaterThan>0</ObjectSizeGreaterThan><ObjectSizeLessThan>9</ObjectSizeLessThan>
       </And></Filter>
       ${ENABLED}
       <Expiration><Date>2017-09-27T00:00:00.000Z</Date></Expiration>
       <NoncurrentVersionExpiration>
         <NoncurrentDays>2</NoncurrentDays><NewerNoncurrentVersions>5</NewerNoncurrentVersions>
       </NoncurrentVersionExpiration>`,
    ],
    [
      "that removes delete markers and uploads",
      `<ID>1</ID><Filter></Filter>${ENABLED}
       <Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>
       <AbortIncompleteMultipartUpload>
         <DaysAfterInitiation>2</DaysAfterInitiation>
       </AbortIncompleteMultipartUpload>`,
    ],
  ])("a rule %s", (_, rule) => {
    const rules = readLifecycle(bodyOf(rule));
    expectXml(lifecycleXml(rules), bodyOf(rule).replace('xmlns="x"', "xmlns"));
    const stored = decode(lifecycleRules, encode(lifecycleRules, rules));
    expect(lifecycleXml(stored)).toEqual(lifecycleXml(rules));
  });
});

test("generates a unique ID for a rule without one", () => {
  const nameless = `${PREFIX}${ENABLED}${DAYS}`;
  const rules = readLifecycle(bodyOf(nameless, `<ID>rule-1</ID>${nameless}`, nameless));
  expect(rules.map(({ id }) => id)).toEqual(["rule-2", "rule-1", "rule-3"]);
});

test("combines sibling conditions with those inside And, and keeps the order of tags", () => {
  const inner = "<And><Prefix>a</Prefix><Tag><Key>b</Key><Value></Value></Tag></And>";
  const [rule] = readLifecycle(bodyOf(`<Filter>${PREFIX}${TAG}${inner}</Filter>${ENABLED}${DAYS}`));
  expect(rule?.filter).toMatchObject({
    prefix: "a/",
    tags: [
      { key: "k", value: "v" },
      { key: "b", value: "" },
    ],
  });
});

const expiration = (content: string) => `${PREFIX}${ENABLED}<Expiration>${content}</Expiration>`;
const marker = "<ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker>";
const abort =
  "<AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload>";
const transition = (date: string) =>
  `${PREFIX}${ENABLED}${DAYS}<Transition><Date>${date}</Date><StorageClass>GLACIER</StorageClass></Transition>`;

test.each([
  ["no rules", "MalformedXML", bodyOf()],
  ["no status", "MalformedXML", bodyOf(`${PREFIX}${DAYS}`)],
  ["a lowercase status", "MalformedXML", bodyOf(`${PREFIX}<Status>enabled</Status>${DAYS}`)],
  ["neither filter nor prefix", "MalformedXML", bodyOf(`${ENABLED}${DAYS}`)],
  ["both filter and prefix", "MalformedXML", bodyOf(`${PREFIX}<Filter/>${ENABLED}${DAYS}`)],
  ["no action", "InvalidRequest", bodyOf(`${PREFIX}${ENABLED}`)],
  ["an empty expiration", "MalformedXML", bodyOf(expiration(""))],
  ["two kinds of expiration", "MalformedXML", bodyOf(expiration(`<Days>1</Days>${marker}`))],
  ["zero days", "InvalidArgument", bodyOf(expiration("<Days>0</Days>"))],
  ["negative days", "InvalidArgument", bodyOf(expiration("<Days>-1</Days>"))],
  ["a malformed date", "MalformedXML", bodyOf(expiration("<Date>20200101</Date>"))],
  // This is what boto3 sends for 20200101.
  [
    "a date that is not at midnight",
    "InvalidArgument",
    bodyOf(expiration("<Date>1970-08-22T19:08:21Z</Date>")),
  ],
  ["a long ID", "InvalidArgument", bodyOf(`<ID>${"a".repeat(256)}</ID>${PREFIX}${ENABLED}${DAYS}`)],
  [
    "a duplicate ID",
    "InvalidArgument",
    bodyOf(...new Array(2).fill(`<ID>a</ID>${PREFIX}${ENABLED}${DAYS}`)),
  ],
  [
    "an upload abort with a tag filter",
    "InvalidRequest",
    bodyOf(`<Filter>${TAG}</Filter>${ENABLED}${abort}`),
  ],
  [
    "a transition that is not at midnight",
    "InvalidArgument",
    bodyOf(transition("1970-08-22T19:08:21Z")),
  ],
  [
    "a transition with days and a date",
    "MalformedXML",
    bodyOf(transition("2022-09-27").replace("<Date>", "<Days>1</Days><Date>")),
  ],
])("rejects %s with %s", (_, code, body) => {
  expect(() => readLifecycle(body)).toThrow(withCode(code));
});
