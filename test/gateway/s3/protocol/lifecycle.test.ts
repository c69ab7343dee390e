import { describe, expect, test } from "vitest";
import {
  expirationHeader,
  isUploadExpired,
  isVersionExpired,
  type LifecycleRule,
  type LifecycleVersion,
} from "../../../../gateway/s3/protocol/lifecycle.ts";
import { DAY_MS } from "../../../../gateway/s3/protocol/timestamp.ts";

const BEGIN = Date.parse("2026-12-23T10:30:00Z");
/** The length of a lifecycle day in ceph/s3-tests: ten seconds. */
const SHORT_DAY = 10_000;

const rule = (overrides: Partial<LifecycleRule>): LifecycleRule => ({
  id: "rule 1",
  isEnabled: true,
  filter: { tags: [] },
  hasOldForm: false,
  removesDeleteMarkers: false,
  ...overrides,
});

const CURRENT: LifecycleVersion = {
  key: "a/b",
  size: 1000,
  tags: [{ key: "k", value: "v" }],
  modifiedMs: BEGIN,
  isDeleteMarker: false,
  isOnly: true,
};
const MARKER = { ...CURRENT, size: 0, tags: [], isDeleteMarker: true };
const noncurrent = (newerCount: number) => ({
  ...CURRENT,
  isOnly: false,
  noncurrent: { sinceMs: BEGIN, newerCount },
});

/** `days` is in units of SHORT_DAY. */
function isExpiredAfter(
  days: number,
  overrides: Partial<LifecycleRule>,
  version: LifecycleVersion = CURRENT,
) {
  const clock = { nowMs: BEGIN + days * SHORT_DAY, dayMs: SHORT_DAY };
  return isVersionExpired([rule(overrides)], version, clock);
}

describe("the current version", () => {
  test("expires after the rule's Days or on its Date", () => {
    expect(isExpiredAfter(4.9, { expirationDays: 5 })).toBe(false);
    expect(isExpiredAfter(5, { expirationDays: 5 })).toBe(true);
    expect(isExpiredAfter(0, { expirationMs: BEGIN + 1 })).toBe(false);
    expect(isExpiredAfter(0, { expirationMs: BEGIN })).toBe(true);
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
    [
      {
        prefix: "a/",
        tags: [
          { key: "k", value: "v" },
          { key: "l", value: "v" },
        ],
      },
      false,
    ],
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
    const hiding = { ...MARKER, isOnly: false };
    expect(isExpiredAfter(0, { removesDeleteMarkers: true }, MARKER)).toBe(true);
    expect(isExpiredAfter(0, { removesDeleteMarkers: true }, hiding)).toBe(false);
    expect(isExpiredAfter(4, { expirationDays: 5 }, MARKER)).toBe(false);
    expect(isExpiredAfter(5, { expirationDays: 5 }, MARKER)).toBe(true);
    expect(isExpiredAfter(5, { expirationDays: 5 }, hiding)).toBe(false);
  });

  test("does not match tag or size filters", () => {
    const filters = [{ tags: CURRENT.tags }, { tags: [], sizeLessThan: 9 }];
    for (const filter of filters) {
      expect(isExpiredAfter(5, { expirationDays: 1, filter }, MARKER)).toBe(false);
    }
  });
});

test("noncurrent versions expire after NoncurrentDays, except for the NewerNoncurrentVersions newest", () => {
  const overrides = { noncurrentDays: 1, noncurrentKept: 5 };
  expect(isExpiredAfter(0.9, overrides, noncurrent(5))).toBe(false);
  expect(isExpiredAfter(1, overrides, noncurrent(5))).toBe(true);
  expect(isExpiredAfter(9, overrides, noncurrent(4))).toBe(false);
  expect(isExpiredAfter(9, { expirationDays: 1 }, noncurrent(5))).toBe(false);
});

test("incomplete multipart uploads expire", () => {
  const upload = { key: "a/b", initiatedMs: BEGIN };
  const isExpired = (days: number, prefix: string) =>
    isUploadExpired([rule({ abortDays: 2, filter: { prefix, tags: [] } })], upload, {
      nowMs: BEGIN + days * SHORT_DAY,
      dayMs: SHORT_DAY,
    });
  expect([isExpired(1.9, "a/"), isExpired(2, "a/"), isExpired(2, "b/")]).toEqual([
    false,
    true,
    false,
  ]);
});

test("x-amz-expiration names the earliest rule and uses 24-hour days", () => {
  const rules = [
    rule({ id: "later", expirationMs: Date.parse("2026-12-26T00:00:00Z") }),
    rule({ expirationDays: 1 }),
    rule({ id: "off", expirationDays: 1, isEnabled: false }),
  ];
  expect(expirationHeader(rules, CURRENT)).toBe(
    'expiry-date="Fri, 25 Dec 2026 00:00:00 GMT", rule-id="rule%201"',
  );
  expect(expirationHeader([rule({ noncurrentDays: 1 })], CURRENT)).toBeUndefined();
});
