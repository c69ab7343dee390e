import { describe, expect, test } from "vitest";
import type { LifecycleRule } from "../../../../gateway/s3/protocol/lifecycle.ts";
import {
  expirationHeader,
  isUploadExpired,
  isVersionExpired,
  type LifecycleVersion,
} from "../../../../gateway/s3/protocol/lifecycle-action.ts";
import { DAY_MS } from "../../../../gateway/s3/protocol/timestamp.ts";

const BEGIN = Date.parse("2026-12-23T10:30:00Z");
/** A day of ten seconds, as ceph/s3-tests has it. */
const SHORT_DAY = 10_000;

const rule = (given: Partial<LifecycleRule>): LifecycleRule => ({
  id: "rule 1",
  isEnabled: true,
  filter: { tags: [] },
  hasOldForm: false,
  removesDeleteMarkers: false,
  ...given,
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

/** After so many short days. */
function isExpiredAfter(
  days: number,
  given: Partial<LifecycleRule>,
  version: LifecycleVersion = CURRENT,
) {
  const clock = { nowMs: BEGIN + days * SHORT_DAY, dayMs: SHORT_DAY };
  return isVersionExpired([rule(given)], version, clock);
}

describe("the current version", () => {
  test("is deleted when its days are over, or its date is there", () => {
    expect(isExpiredAfter(4.9, { expirationDays: 5 })).toBe(false);
    expect(isExpiredAfter(5, { expirationDays: 5 })).toBe(true);
    expect(isExpiredAfter(0, { expirationMs: BEGIN + 1 })).toBe(false);
    expect(isExpiredAfter(0, { expirationMs: BEGIN })).toBe(true);
  });

  test("stays if the rule is disabled or about others", () => {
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
  ])("fits the filter %j: %s", (filter, fits) => {
    const isExpired = isExpiredAfter(1, { expirationDays: 1, filter: { tags: [], ...filter } });
    expect(isExpired).toBe(fits);
  });

  test("goes at midnight, with real days", () => {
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
  test("is removed once it hides nothing: at once, or when its days are over", () => {
    const hiding = { ...MARKER, isOnly: false };
    expect(isExpiredAfter(0, { removesDeleteMarkers: true }, MARKER)).toBe(true);
    expect(isExpiredAfter(0, { removesDeleteMarkers: true }, hiding)).toBe(false);
    expect(isExpiredAfter(4, { expirationDays: 5 }, MARKER)).toBe(false);
    expect(isExpiredAfter(5, { expirationDays: 5 }, MARKER)).toBe(true);
    expect(isExpiredAfter(5, { expirationDays: 5 }, hiding)).toBe(false);
  });

  test("has neither tags nor a size that a rule could mean", () => {
    const filters = [{ tags: CURRENT.tags }, { tags: [], sizeLessThan: 9 }];
    for (const filter of filters) {
      expect(isExpiredAfter(5, { expirationDays: 1, filter }, MARKER)).toBe(false);
    }
  });
});

test("noncurrent versions are removed so long after they were replaced, but for the newest", () => {
  const given = { noncurrentDays: 1, noncurrentKept: 5 };
  expect(isExpiredAfter(0.9, given, noncurrent(5))).toBe(false);
  expect(isExpiredAfter(1, given, noncurrent(5))).toBe(true);
  expect(isExpiredAfter(9, given, noncurrent(4))).toBe(false);
  expect(isExpiredAfter(9, { expirationDays: 1 }, noncurrent(5))).toBe(false);
});

test("uploads that were never completed end", () => {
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

test("clients hear of the first rule that will end an object, in real days", () => {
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
