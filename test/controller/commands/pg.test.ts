import { describe, expect, test } from "vitest";
import { osdId } from "../../../cluster/base/ids.ts";
import { nextEpoch } from "../../../cluster/map/incremental.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { pgState } from "../../../cluster/map/pg-state.ts";
import { pgEntry, pgTable } from "../../../cluster/map/pg-table.ts";
import type { Command } from "../../../cluster/message/command.ts";
import { cleanReports, MAP, osds, pg, runCommand, runNoOp, runRejected } from "./fixture.ts";

const PG = pg(1, 0);
const mappingOf = (map: OsdMap) => [...placementOf(map).pgToUpmap(PG).osds];
const MAPPING = mappingOf(MAP);
const hostOf = (osd: number) => Math.floor(osd / 2);
/** The other OSD on the same host, which is always a valid substitute. */
const sibling = (osd: number) => osdId(osd % 2 === 0 ? osd + 1 : osd - 1);
const [first, second] = MAPPING as [number, number, number];
const FREE_HOST = [0, 1, 2, 3].find((host) => !MAPPING.map(hostOf).includes(host)) as number;

const items = (...pairs: [number, number][]): Command => ({
  type: "upmapItemsSet",
  pg: PG,
  items: pairs.map(([from, to]) => ({ from: osdId(from), to: osdId(to) })),
});

describe("upmap items", () => {
  test("move a PG to another OSD idempotently", () => {
    const command = items([first, sibling(first)]);
    const { map, description } = runCommand(MAP, command);
    expect(description).toBe(`upmapped PG 1.0 from osd.${first} to osd.${sibling(first)}`);
    expect(mappingOf(map)).toEqual([sibling(first), ...MAPPING.slice(1)]);
    expect(runNoOp(map, command)).toContain("already");
    // Further items leave the first copy where it is.
    const other = runCommand(map, items([second, FREE_HOST * 2])).map;
    expect(mappingOf(other)).toEqual([sibling(first), FREE_HOST * 2, MAPPING[2]]);
  });

  test("are applied in order", () => {
    const { map } = runCommand(
      MAP,
      items([first, sibling(first)], [sibling(first), FREE_HOST * 2]),
    );
    expect(mappingOf(map)).toEqual([FREE_HOST * 2, ...MAPPING.slice(1)]);
  });

  test("are rejected if they have no effect or violate the rule", () => {
    const names = MAPPING.map((osd) => `osd.${osd}`).join(", ");
    expect(runRejected(MAP, items([FREE_HOST * 2, first]))).toEqual({
      code: "INVALID",
      message: expect.stringMatching(new RegExp(`^PG 1.0 .*osd.${FREE_HOST * 2}\\b.* ${names}$`)),
    });
    expect(runRejected(MAP, items([first, second]))).toEqual({
      code: "INVALID",
      message: expect.stringMatching(new RegExp(`^PG 1.0 .*already.* osd.${second}$`)),
    });
    expect(runRejected(MAP, items([first, 77])).code).toBe("NOT_FOUND");
    expect(runRejected(MAP, items())).toEqual({
      code: "INVALID",
      message: expect.stringContaining("pairs"),
    });
    // Two OSDs on one host.
    const message = runRejected(MAP, items([first, sibling(second)]));
    expect(message.code).toBe("INVALID");
    expect(message.message).toMatch(/rule "replicated".*PG 1\.0 /);
  });

  test("are rejected if the target is out or has weight 0", () => {
    const out = runCommand(MAP, { type: "osdOut", osds: osds(FREE_HOST * 2) }).map;
    expect(mappingOf(out)).toEqual(MAPPING);
    expect(runRejected(out, items([first, FREE_HOST * 2]))).toEqual({
      code: "INVALID",
      message: expect.stringContaining(`osd.${FREE_HOST * 2} is out`),
    });
    const zeroWeight = runCommand(MAP, {
      type: "crushReweight",
      item: `osd.${FREE_HOST * 2}`,
      weight: 0,
    }).map;
    const [from] = mappingOf(zeroWeight) as [number];
    expect(runRejected(zeroWeight, items([from, FREE_HOST * 2]))).toEqual({
      code: "INVALID",
      message: expect.stringMatching(/rule "replicated".*PG 1\.0 /),
    });
  });

  test("are removed idempotently", () => {
    const { map } = runCommand(MAP, items([first, sibling(first)]));
    const { map: removed } = runCommand(map, { type: "upmapItemsRemove", pg: PG });
    expect(removed.pgUpmapItems).toEqual(pgTable());
    expect(runNoOp(removed, { type: "upmapItemsRemove", pg: PG })).toContain("PG 1.0");
  });
});

describe("a full upmap", () => {
  const mapping = MAPPING.map(sibling);
  const command: Command = { type: "upmapSet", pg: PG, osds: mapping };

  test("sets the PG's OSDs idempotently", () => {
    const { map, description } = runCommand(MAP, command);
    expect(description).toBe(`upmapped PG 1.0 to ${mapping.map((osd) => `osd.${osd}`).join(", ")}`);
    expect(mappingOf(map)).toEqual(mapping);
    expect(runNoOp(map, command)).toContain("already");
    const { map: removed } = runCommand(map, { type: "upmapRemove", pg: PG });
    expect(removed.pgUpmap).toEqual(pgTable());
    expect(runNoOp(removed, { type: "upmapRemove", pg: PG })).toBe("PG 1.0 has no upmap");
  });

  test("must match the pool size and satisfy the rule", () => {
    const set = (...ids: number[]): Command => ({ type: "upmapSet", pg: PG, osds: osds(...ids) });
    expect(runRejected(MAP, set(0, 2)).message).toBe("PG 1.0 needs 3 OSDs, got 2");
    for (const ids of [
      [0, 1, 2],
      [0, 0, 2],
    ]) {
      expect(runRejected(MAP, set(...ids)).message).toContain('rule "replicated" does not allow');
    }
    expect(runRejected(MAP, set(0, 2, 88)).code).toBe("NOT_FOUND");
  });
});

test("clears pg_temp and primary_temp idempotently", () => {
  const map: OsdMap = {
    ...MAP,
    pgTemp: pgTable([[PG, osds(1, 2)]]),
    primaryTemp: pgTable([[PG, osdId(1)]]),
  };
  const { map: cleared } = runCommand(map, { type: "pgTempClear", pg: PG });
  expect([cleared.pgTemp, cleared.primaryTemp]).toEqual([pgTable(), pgTable()]);
  expect(runNoOp(cleared, { type: "pgTempClear", pg: PG })).toContain("PG 1.0");
});

test("rejects commands for a nonexistent PG", () => {
  const commands: ((id: typeof PG) => Command)[] = [
    (id) => ({ type: "upmapSet", pg: id, osds: osds(0, 2, 4) }),
    (id) => ({ type: "upmapItemsSet", pg: id, items: [{ from: osdId(0), to: osdId(1) }] }),
    (id) => ({ type: "upmapRemove", pg: id }),
    (id) => ({ type: "upmapItemsRemove", pg: id }),
    (id) => ({ type: "pgTempClear", pg: id }),
  ];
  for (const command of commands) {
    expect(runRejected(MAP, command(pg(1, 8)))).toEqual({
      code: "NOT_FOUND",
      message: expect.stringMatching(/^PG 1\.8 .* 1\.7$/),
    });
    expect(runRejected(MAP, command(pg(5, 0)))).toEqual({
      code: "NOT_FOUND",
      message: expect.stringMatching(/^PG 5\.0 .*pools: 1 \(rbd\), 2 \(data\)$/),
    });
  }
});

test("accepts any upmap if the rule cannot be analyzed", () => {
  // The rule analysis gives up on a second emit without a take.
  const [rule, ...rules] = MAP.crush.rules;
  const steps = [...(rule?.steps ?? []), { op: 4, arg1: 0, arg2: 0 }];
  const crush = { ...MAP.crush, rules: [rule && { ...rule, steps }, ...rules] };
  const { map } = runCommand({ ...MAP, crush }, { type: "upmapSet", pg: PG, osds: osds(0, 1, 2) });
  expect(mappingOf(map)).toEqual([0, 1, 2]);
});

const LOST_PG = pg(1, 3);
const RECREATE = { type: "pgRecreate", pg: LOST_PG, confirm: true } as const;

test("recreates a lost PG idempotently", () => {
  expect(runRejected(MAP, { ...RECREATE, confirm: false }).code).toBe("UNCONFIRMED");
  const { map, description } = runCommand(MAP, RECREATE);
  expect(description).toBe("recreating PG 1.3");
  expect([...map.creating].map(([pool]) => pool)).toEqual([1]);
  expect(pgEntry(map.creating, LOST_PG)).toBe(nextEpoch(MAP));
  expect(runNoOp(map, RECREATE)).toContain("PG 1.3");
  expect(runRejected(MAP, { ...RECREATE, pg: pg(1, 8) }).code).toBe("NOT_FOUND");
});

test("does not recreate a reported PG unless it is stale", () => {
  const staleState = pgState("active", "stale");
  const stats = (state?: number) => ({
    stats: {
      remappedAt: MAP.epoch,
      reports: () =>
        cleanReports(MAP, ({ pg: { seed } }) => (state && seed === 3 ? { state } : {})),
    },
  });
  const { code, message } = runRejected(MAP, RECREATE, stats());
  expect(code).toBe("IN_USE");
  expect(message).toMatch(/osd\.\d.*kelp pg info 1\.3/);
  expect(runCommand(MAP, RECREATE, stats(staleState)).map).not.toBe(MAP);
});
