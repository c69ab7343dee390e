import { describe, expect, test } from "vitest";
import { advertiseBuild, type DaemonBuild } from "../../../cluster/map/build.ts";
import { ALL_FEATURES } from "../../../cluster/map/features.ts";
import type { OsdInfo } from "../../../cluster/map/osd-info.ts";
import type { ControllerSettings } from "../../../controller/core/controller-state.ts";
import { FEATURE_SETTLE_MS } from "../../../controller/core/upgrades.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";
import { ControllerHarness, SETTINGS } from "./controller-harness.ts";

const OLD = "0.1.0";
const gateway = (version: string | undefined): DaemonBuild[] => [
  { kind: "gateway", name: "gateway.a", version },
];
const UPGRADED = gateway(advertiseBuild());
const ENABLE = { type: "featureEnable", feature: "pg-split" } as const;

/** A cluster without features whose OSDs are upgraded, except for the overrides of osd.0. */
function start(osd0: Partial<OsdInfo> = {}, settings: Partial<ControllerSettings> = {}) {
  const map = buildOsdMap(
    { racks: 1, hosts: 3, osds: 1 },
    {
      osd: (osd) => ({ version: advertiseBuild(), ...(osd === 0 && osd0) }),
      edit: (built) => ({ ...built, features: new Set() }),
    },
  );
  return new ControllerHarness({ elected: { map }, settings });
}

/** Reports the same survey at the start and the end of the period. */
function surveyFor(
  harness: ControllerHarness,
  daemons: DaemonBuild[] | undefined,
  ms = FEATURE_SETTLE_MS,
): void {
  harness.step({ type: "buildsSurveyed", daemons });
  harness.nowMs += ms;
  harness.step({ type: "buildsSurveyed", daemons });
  harness.publishAll();
}

test("enables the features once every daemon has supported them for a while", () => {
  const harness = start();
  surveyFor(harness, UPGRADED, FEATURE_SETTLE_MS / 2);
  surveyFor(harness, gateway(OLD), 0);
  surveyFor(harness, UPGRADED, FEATURE_SETTLE_MS / 2);
  expect(harness.map.features.size).toBe(0);
  surveyFor(harness, UPGRADED, FEATURE_SETTLE_MS / 2);
  expect(harness.map.features).toEqual(ALL_FEATURES);
  expect(harness.events).toContainEqual(expect.stringContaining("enabled feature pg-split"));
});

describe("a feature is held back", () => {
  test.each<[string, Partial<OsdInfo>, DaemonBuild[] | undefined, string]>([
    ["by an old OSD that is down", { version: OLD, up: false }, UPGRADED, "osd.0"],
    ["by an old gateway", {}, gateway(OLD), "gateway.a"],
    ["by a daemon whose build is unknown", {}, gateway(undefined), "gateway.a"],
    ["by a build with other features", {}, gateway("0.2.0+wire.4-5.other"), "gateway.a"],
    ["by a failed survey", {}, undefined, "try again"],
  ])("%s", (_, osd0, daemons, reason) => {
    const harness = start(osd0);
    surveyFor(harness, daemons);
    expect(harness.execute(ENABLE)).toMatchObject({ message: expect.stringContaining(reason) });
    harness.publishAll();
    expect(harness.map.features.size).toBe(0);
  });

  test("by the setting, until an operator enables it", () => {
    const harness = start({}, { autoEnableFeatures: false });
    surveyFor(harness, UPGRADED);
    expect(harness.map.features.size).toBe(0);
    harness.sendCommand(ENABLE);
    harness.publishAll();
    expect([...harness.map.features]).toEqual(["pg-split"]);
  });
});

test("a destroyed OSD does not hold a feature back", () => {
  const harness = start({ version: OLD, up: false, destroyed: true });
  surveyFor(harness, UPGRADED);
  expect(harness.map.features).toEqual(ALL_FEATURES);
});

test("rejects an unknown feature", () => {
  expect(start().execute({ ...ENABLE, feature: "teleport" })).toMatchObject({ code: "NOT_FOUND" });
});

test("reports mixed builds only once they have persisted", () => {
  const harness = start();
  const findCheck = () => {
    harness.advance(1_000);
    return harness.term.health.checks.find(({ code }) => code === "DAEMON_OLD_VERSION");
  };
  surveyFor(harness, gateway(OLD), SETTINGS.mixedVersionsDelay / 2);
  expect(findCheck()).toBeUndefined();
  surveyFor(harness, gateway(OLD), SETTINGS.mixedVersionsDelay / 2);
  expect(findCheck()?.details).toContain("0.1.0: 1 daemon, such as gateway.a");
  surveyFor(harness, gateway(undefined), 0);
  expect(findCheck()).toBeUndefined();
});
