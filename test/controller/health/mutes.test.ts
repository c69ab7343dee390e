import { describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import type { HealthCheck, HealthStatus } from "../../../cluster/message/query.ts";
import { healthCheck } from "../../../controller/health/health-codes.ts";
import {
  buildHealthReport,
  expireMutes,
  formatMutes,
  MAX_MUTES,
  type Mute,
  parseMutes,
  withMute,
  withoutMute,
} from "../../../controller/health/mutes.ts";

function check(
  count: number,
  severity: HealthStatus = "HEALTH_WARN",
  code = "OSD_DOWN",
): HealthCheck {
  return { ...healthCheck("OSD_DOWN", { summary: "", count, details: [] }), code, severity };
}

const REQUEST = { code: "OSD_DOWN", untilWallMs: undefined, isSticky: false };

/** A mute that was set when the check had a count of 2. */
function muted(overrides: Partial<Mute> = {}): readonly Mute[] {
  return assertDefined(withMute([], { ...REQUEST, ...overrides }, [check(2)]), "a mute");
}

describe("a mute", () => {
  test.each<[string, Partial<Mute>, readonly HealthCheck[], number, boolean]>([
    ["stays while the check is unchanged", {}, [check(2)], 0, true],
    ["stays while the check improves", {}, [check(1)], 0, true],
    ["ends when the count grows", {}, [check(3)], 0, false],
    ["ends when the severity rises", {}, [check(2, "HEALTH_ERR")], 0, false],
    ["ends when the check clears", {}, [], 0, false],
    ["ends when it expires", { untilWallMs: 100 }, [check(2)], 100, false],
    ["stays until it expires", { untilWallMs: 100 }, [check(2)], 99, true],
    ["that is sticky stays when the check gets worse", { isSticky: true }, [check(9)], 0, true],
    ["that is sticky stays when the check clears", { isSticky: true }, [], 0, true],
    ["that is sticky ends when it expires", { isSticky: true, untilWallMs: 5 }, [], 5, false],
  ])("%s", (_, overrides, checks, wallMs, isKept) => {
    expect(expireMutes(muted(overrides), checks, wallMs).length).toBe(Number(isKept));
  });

  test("ends when the count exceeds its lowest value since muting", () => {
    const better = expireMutes(muted(), [check(1)], 0);
    expect(expireMutes(better, [check(2)], 0)).toEqual([]);
  });

  test("that is set in advance records the check's count when the check is raised", () => {
    const early = withMute([], REQUEST, []) ?? [];
    const waiting = expireMutes(early, [], 0);
    expect(waiting).toBe(early);
    const raised = expireMutes(waiting, [check(5)], 0);
    expect(raised).toMatchObject([{ count: 5 }]);
    expect(expireMutes(raised, [check(6)], 0)).toEqual([]);
  });

  test("array is reused if no mute changed", () => {
    const mutes = muted();
    expect(expireMutes(mutes, [check(2)], 0)).toBe(mutes);
  });

  test("replaces one with the same code, and can be removed", () => {
    const again = withMute(muted(), { ...REQUEST, isSticky: true }, []) ?? [];
    expect(again).toMatchObject([{ isSticky: true }]);
    expect(withoutMute(again, "OSD_DOWN")).toEqual([]);
    expect(withoutMute(again, "OSD_FULL")).toEqual(again);
  });

  test("is rejected if there are too many", () => {
    let mutes: readonly Mute[] = [];
    for (let at = 0; at < MAX_MUTES; at++) {
      mutes = withMute(mutes, { ...REQUEST, code: `CODE_${at}` }, []) ?? [];
    }
    expect(mutes.length).toBe(MAX_MUTES);
    expect(withMute(mutes, { ...REQUEST, code: "ONE_MORE" }, [])).toBeUndefined();
    expect(withMute(mutes, { ...REQUEST, code: "CODE_3" }, [])?.length).toBe(MAX_MUTES);
  });
});

describe("a health report", () => {
  const err = check(1, "HEALTH_ERR", "OSD_FULL");
  test.each<[string, readonly HealthCheck[], readonly Mute[], HealthStatus]>([
    ["without checks", [], [], "HEALTH_OK"],
    ["with a warning", [check(1)], [], "HEALTH_WARN"],
    ["with an error after a warning", [check(1), err], [], "HEALTH_ERR"],
    ["with an error before a warning", [err, check(1)], [], "HEALTH_ERR"],
    ["with only a muted warning", [check(1)], muted(), "HEALTH_OK"],
    ["with a muted warning and an error", [check(1), err], muted(), "HEALTH_ERR"],
  ])("%s has the right status", (_, checks, mutes, status) => {
    expect(buildHealthReport(checks, mutes).status).toBe(status);
  });

  test("still lists muted checks", () => {
    expect(
      buildHealthReport([check(1), err], muted()).checks.map(({ isMuted }) => isMuted),
    ).toEqual([true, false]);
  });
});

describe("serialized mutes", () => {
  test("round-trip", () => {
    const mutes = [
      ...muted({ untilWallMs: 7 }),
      ...(withMute([], { ...REQUEST, code: "X" }, []) ?? []),
    ];
    expect(parseMutes(formatMutes(mutes))).toEqual(mutes);
    expect(parseMutes("[]")).toEqual([]);
  });

  test.each([
    "",
    "{}",
    "[null]",
    "[1]",
    '[{"code":1,"isSticky":true}]',
    '[{"code":"A"}]',
    '[{"code":"A","isSticky":true,"untilWallMs":"soon"}]',
    '[{"code":"A","isSticky":true,"count":"2"}]',
    '[{"code":"A","isSticky":true,"severity":"BAD"}]',
    JSON.stringify(Array.from({ length: MAX_MUTES + 1 }, () => ({ code: "A", isSticky: true }))),
  ])("reject %j", (text) => {
    expect(parseMutes(text)).toBeUndefined();
  });
});
