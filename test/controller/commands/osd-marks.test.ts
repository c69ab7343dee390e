import { describe, expect, test } from "vitest";
import { epoch, type OsdId, osdId } from "../../../cluster/base/ids.ts";
import type { OsdInfo } from "../../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import type { Command } from "../../../cluster/message/command.ts";
import { MAP, osds, runCommand, runNoOp, runRejected } from "./fixture.ts";

const ONE = 0x10000;
const ids: OsdId[] = osds(3);
const [osd] = osds(3) as [OsdId];

function withInfo(map: OsdMap, changes: Partial<OsdInfo>): OsdMap {
  const info = map.osds.get(osd) as OsdInfo;
  return { ...map, osds: new Map(map.osds).set(osd, { ...info, ...changes }) };
}

const reweight = (map: OsdMap) => map.reweights.get(osd);
const info = (map: OsdMap) => map.osds.get(osd);

describe("marking OSDs", () => {
  test("is idempotent", () => {
    const cases: [Command, string, string][] = [
      [{ type: "osdOut", osds: ids }, "osd.3 marked out", "osd.3 is already out"],
      [{ type: "osdDown", osds: ids }, "osd.3 marked down", "osd.3 is already down"],
      [
        { type: "osdReweight", osd, weight: 0.5 },
        "reweighted osd.3 to 0.5",
        "osd.3 is already reweighted to 0.5",
      ],
      [
        { type: "osdPrimaryAffinity", osd, affinity: 0 },
        "set primary affinity of osd.3 to 0",
        "osd.3 is already at primary affinity 0",
      ],
    ];
    for (const [command, description, again] of cases) {
      const marked = runCommand(MAP, command);
      expect(marked.description).toBe(description);
      expect(marked.map).not.toBe(MAP);
      expect(runNoOp(marked.map, command)).toBe(again);
    }
    expect(runNoOp(MAP, { type: "osdIn", osds: osds(3, 4) })).toBe("osd.3, osd.4 are already in");
  });

  test("applies to all listed OSDs or to none", () => {
    const { map, description } = runCommand(MAP, { type: "osdOut", osds: osds(1, 2, 1) });
    expect(description).toBe("osd.1, osd.2 marked out");
    expect([...map.reweights].filter(([, { weight }]) => weight === 0).map(([id]) => id)).toEqual([
      1, 2,
    ]);
    expect(runRejected(MAP, { type: "osdOut", osds: osds(1, 77) })).toEqual({
      code: "NOT_FOUND",
      message: expect.stringMatching(/^osd\.77 .*OSDs: osd\.0, .*osd\.7$/),
    });
    expect(runRejected(MAP, { type: "osdOut", osds: [] }).message).toBe("no OSD specified");
  });

  test("down sets down_at to the pending epoch and keeps the nonce", () => {
    const { map } = runCommand(MAP, { type: "osdDown", osds: ids });
    expect(info(map)).toEqual({ ...info(MAP), up: false, downAt: epoch(MAP.epoch + 1) });
    expect(map.reweights).toEqual(MAP.reweights);
  });

  test("down is deferred if the OSD boots in the pending epoch", () => {
    const booting = withInfo(MAP, { upFrom: epoch(MAP.epoch + 1) });
    expect(runRejected(booting, { type: "osdDown", osds: ids })).toEqual({
      code: "LATER",
      message: expect.stringContaining("osd.3"),
    });
  });
});

describe("an OSD's reweight", () => {
  test("is restored by osd in after an automatic mark-out", () => {
    const out = runCommand(MAP, { type: "osdOut", osds: ids }).map;
    const autoOut = withInfo(out, { weightBeforeOut: ONE / 4 });
    const { map } = runCommand(autoOut, { type: "osdIn", osds: ids });
    expect(reweight(map)?.weight).toBe(ONE / 4);
    expect(info(map)?.weightBeforeOut).toBeUndefined();
  });

  test("is set to 1 by osd in after a manual mark-out", () => {
    const out = runCommand(MAP, { type: "osdOut", osds: ids }).map;
    expect(reweight(runCommand(out, { type: "osdIn", osds: ids }).map)?.weight).toBe(ONE);
  });

  test("is not changed by a boot once an operator has set it", () => {
    const autoOut = withInfo(runCommand(MAP, { type: "osdOut", osds: ids }).map, {
      weightBeforeOut: ONE,
      isNew: true,
    });
    const { map } = runCommand(autoOut, { type: "osdOut", osds: ids });
    expect(info(map)).toMatchObject({ weightBeforeOut: undefined, isNew: false });
    expect(reweight(map)?.weight).toBe(0);
  });

  test("is truncated to 16 fractional bits, as in Ceph", () => {
    const storedWeight = (weight: number) =>
      reweight(runCommand(MAP, { type: "osdReweight", osd, weight }).map)?.weight;
    expect([0, 0.3, 0.99999, 0.5].map(storedWeight)).toEqual([0, 19660, 65535, 32768]);
  });

  test("must be between 0 and 1, as must its primary affinity", () => {
    for (const value of [-0.1, 1.01, Number.NaN, Number.POSITIVE_INFINITY]) {
      expect(runRejected(MAP, { type: "osdReweight", osd, weight: value })).toEqual({
        code: "INVALID",
        message: expect.stringContaining(`1, got ${value}`),
      });
      const affinity = runRejected(MAP, { type: "osdPrimaryAffinity", osd, affinity: value });
      expect(affinity).toEqual({
        code: "INVALID",
        message: expect.stringMatching(new RegExp(`affinity .* 1, got ${value}$`)),
      });
    }
    expect(runRejected(MAP, { type: "osdReweight", osd: osdId(99), weight: 1 }).code).toBe(
      "NOT_FOUND",
    );
  });
});
