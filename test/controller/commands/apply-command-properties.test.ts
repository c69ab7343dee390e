/** Properties of all commands, checked on random command sequences and random maps. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { type Epoch, epoch, osdId, poolId } from "../../../cluster/base/ids.ts";
import {
  applyIncremental,
  computeDigest,
  diffMaps,
  toIncremental,
} from "../../../cluster/map/incremental.ts";
import type { OsdInfo } from "../../../cluster/map/osd-info.ts";
import { MAP_FLAGS, type OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { SECTIONS } from "../../../cluster/map/osd-map-sections.ts";
import { pgTable } from "../../../cluster/map/pg-table.ts";
import { selectUndoEntries, type UndoEntries, undo } from "../../../cluster/map/undo.ts";
import { validateMap } from "../../../cluster/map/validate.ts";
import { type Command, commandCodec } from "../../../cluster/message/command.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import { applyCommand } from "../../../controller/commands/apply-command.ts";
import { encodeBinary } from "../../../crush/format/binary.ts";
import { TUNABLES_PROFILES } from "../../../crush/map/tunables.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";
import { crushText, osdCountOf, RULES } from "../../cluster/map/placement-fixture.ts";
import { cleanReports, makeContext } from "./fixture.ts";

const { KELP_LONG } = process.env;
const RUNS = KELP_LONG === "1" ? 2_000 : 120;

const MAX_OSD = 6;
const osd = fc.nat(MAX_OSD).map(osdId);
const osds = fc.array(osd, { maxLength: 3 });
const pg = fc.record({ pool: fc.constantFrom(1, 1, 2, 3).map(poolId), seed: fc.nat(8) });
const reweight = fc.constantFrom(0, 0.25, 0.5, 1, 1, 1.5);
const confirm = fc.constantFrom(true, true, false);
const poolName = fc.constantFrom("pool1", "pool1", "pool2", "pool2", "new", "");
const item = fc.constantFrom(
  ...["osd.0", "osd.1", "osd.2", "osd.5", "host0", "host1", "host2", "rack0", "rack1"],
  ...["default", "extra", "spare", "default~ssd", "nothing"],
);
const bucket = fc.constantFrom("host0", "host1", "host2", "rack0", "rack1", "default", "extra");
const newName = fc.constantFrom("extra", "spare", "host0", "a b");
const deviceClass = fc.constantFrom("ssd", "hdd");
const rule = fc.constantFrom("replicated", "erasure", "mine", "yours");
const maybe = <T>(value: fc.Arbitrary<T>) => fc.option(value, { nil: undefined });
const pair = fc.record({ from: osd, to: osd });
const flags = fc.array(fc.constantFrom(...MAP_FLAGS), { maxLength: 2 });
const ratio = maybe(fc.constantFrom(0.5, 0.8, 0.9, 0.99));
const crushMapFile = fc.oneof(
  fc.constantFrom(
    ...Object.values(RULES).map((steps) => utf8(crushText({ racks: 2, hosts: 2, osds: 1 }, steps))),
  ),
  fc
    .integer({ min: 1, max: 3 })
    .map((hosts) => encodeBinary(buildOsdMap({ racks: 2, hosts, osds: 2 }).crush)),
  fc.uint8Array({ maxLength: 8 }),
);

const commandOf = <Name extends Command["type"], F extends object>(
  type: Name,
  fields: { [K in keyof F]: fc.Arbitrary<F[K]> },
) => fc.record({ type: fc.constant(type), ...fields });

const commands = fc.oneof(
  commandOf("osdNew", { uuid: fc.constantFrom("a", "b", "c"), osd: maybe(osd) }),
  commandOf("osdIn", { osds }),
  commandOf("osdOut", { osds }),
  commandOf("osdDown", { osds }),
  commandOf("osdReweight", { osd, weight: reweight }),
  commandOf("osdPrimaryAffinity", { osd, affinity: reweight }),
  commandOf("osdDestroy", { osd, confirm }),
  commandOf("osdPurge", { osd, confirm }),
  commandOf("osdLost", { osd, confirm }),
  commandOf("osdSafeToDestroy", { osds }),
  commandOf("osdOkToStop", { osds }),
  commandOf("poolCreate", {
    name: poolName,
    pgNum: maybe(fc.integer({ min: 0, max: 9 })),
    size: maybe(fc.integer({ min: 0, max: 12 })),
    minSize: maybe(fc.integer({ min: 0, max: 4 })),
    rule: maybe(rule),
    application: fc.constant("s3"),
    confirm,
  }),
  commandOf("poolCreate", {
    name: poolName,
    pgNum: fc.constant(4),
    erasure: fc.record({ k: fc.integer({ min: 1, max: 5 }), m: fc.nat(3) }),
    failureDomain: maybe(fc.constantFrom("osd", "host", "root")),
    fragmentsPerDomain: maybe(fc.nat(3)),
    application: fc.constant("s3"),
    confirm,
  }),
  commandOf("poolDelete", { name: poolName, nameAgain: poolName, confirm }),
  fc.constantFrom("pool2", "new").map((name) => ({
    type: "poolDelete" as const,
    name,
    nameAgain: name,
    confirm: true,
  })),
  commandOf("poolRename", { from: poolName, to: poolName }),
  commandOf("poolSet", {
    name: poolName,
    size: maybe(fc.integer({ min: 0, max: 12 })),
    minSize: maybe(fc.integer({ min: 0, max: 4 })),
    rule: maybe(rule),
    application: maybe(fc.constantFrom("s3", "rbd")),
    nodelete: maybe(fc.boolean()),
    quotaBytes: maybe(fc.nat(5)),
    confirm,
  }),
  commandOf("crushAddBucket", {
    name: newName,
    bucketType: fc.constantFrom("host", "rack", "root", "osd", "row"),
    parent: maybe(bucket),
  }),
  commandOf("crushAdd", { osd, weight: reweight, parent: bucket, deviceClass: maybe(deviceClass) }),
  commandOf("crushMove", { item, parent: bucket }),
  commandOf("crushLink", { item, parent: bucket }),
  commandOf("crushUnlink", { item, parent: bucket }),
  commandOf("crushRemove", { item }),
  commandOf("crushRename", { from: bucket, to: newName }),
  commandOf("crushSwap", { first: bucket, second: bucket }),
  commandOf("crushReweight", { item, weight: fc.constantFrom(0, 1, 2.5, 101) }),
  commandOf("crushSetDeviceClass", { osds, deviceClass }),
  commandOf("crushRemoveDeviceClass", { osds }),
  commandOf("crushCreateRule", {
    name: rule,
    ruleType: fc.constantFrom("replicated" as const, "erasure" as const),
    root: bucket,
    failureDomain: fc.constantFrom("osd", "host", "rack", "row"),
    deviceClass: maybe(deviceClass),
  }),
  commandOf("crushRemoveRule", { name: rule }),
  commandOf("crushTunables", { profile: fc.constantFrom(...TUNABLES_PROFILES.keys(), "x") }),
  commandOf("crushSetMap", { map: crushMapFile }),
  commandOf("flagSet", { flags }),
  commandOf("flagUnset", { flags }),
  commandOf("ratiosSet", { nearfull: ratio, backfillfull: ratio, full: ratio }),
  commandOf("blocklistAdd", {
    address: fc.constantFrom("a:1", "b:2"),
    durationMs: maybe(fc.nat(9)),
  }),
  commandOf("blocklistRemove", { address: fc.constantFrom("a:1", "b:2") }),
  commandOf("upmapSet", { pg, osds }),
  commandOf("upmapRemove", { pg }),
  commandOf("upmapItemsSet", { pg, items: fc.array(pair, { maxLength: 2 }) }),
  commandOf("upmapItemsRemove", { pg }),
  commandOf("pgTempClear", { pg }),
  commandOf("pgRecreate", { pg, confirm }),
  commandOf("undo", { epoch: fc.nat(12).map(epoch) }),
) as fc.Arbitrary<Command>;

const maps = fc
  .record({
    racks: fc.integer({ min: 1, max: 2 }),
    hosts: fc.integer({ min: 2, max: 3 }),
    osds: fc.integer({ min: 1, max: 2 }),
    rule: fc.constantFrom(...Object.values(RULES)),
    size: fc.integer({ min: 1, max: 4 }),
    down: fc.array(fc.nat(MAX_OSD), { maxLength: 2 }),
    out: fc.array(fc.nat(MAX_OSD), { maxLength: 2 }),
    upmaps: fc.array(fc.tuple(fc.nat(7), pair), { maxLength: 3 }),
    temporary: fc.array(fc.tuple(fc.nat(7), osd), { maxLength: 2 }),
  })
  .map(({ rule: steps, size, down, out, upmaps, temporary, ...tree }) => {
    const pgAt = (seed: number) => ({ pool: poolId(1), seed });
    const exists = (id: number) => id < osdCountOf(tree);
    const pairs = upmaps.filter(([, { from, to }]) => exists(from) && exists(to));
    const tempEntries = temporary.filter(([, one]) => exists(one));
    return buildOsdMap(tree, {
      steps,
      pools: [{ pgNum: 8, size }, { pgNum: 4 }],
      osd: (id) => ({
        up: !down.includes(id),
        ...(down.includes(id) && { downAt: epoch(1) }),
        ...(out.includes(id) && { weight: 0, weightBeforeOut: 0x8000 }),
      }),
      edit: (map) => ({
        ...map,
        pgUpmap: pgTable(tempEntries.map(([seed, one]) => [pgAt(seed), [one]])),
        pgUpmapItems: pgTable(pairs.map(([seed, one]) => [pgAt(seed), [one]])),
        pgTemp: pgTable(tempEntries.map(([seed, one]) => [pgAt(seed), [one]])),
        primaryTemp: pgTable(tempEntries.map(([seed, one]) => [pgAt(seed), one])),
      }),
    });
  });

interface Step {
  readonly command: Command;
  readonly isPublished: boolean;
}

const runs = fc.record({
  start: maps,
  steps: fc.array(fc.record<Step>({ command: commands, isPublished: fc.boolean() }), {
    minLength: 1,
    maxLength: 12,
  }),
});

/**
 * Calls `inspect` with the maps before and after each command. They are identical if it was
 * rejected.
 */
async function checkRuns(
  inspect: (before: OsdMap, command: Command, after: OsdMap) => void,
): Promise<void> {
  await fc.assert(
    fc.property(runs, ({ start, steps }) => {
      const history = new Map<Epoch, UndoEntries>();
      let published = start;
      let pending = start;
      for (const { command, isPublished } of steps) {
        const context = makeContext({
          force: true,
          settings: { poolDefaultSize: 3, poolDeleteAllowed: true, pgsPerOsdMax: 250 },
          stats: { reports: () => cleanReports(published), remappedAt: published.epoch },
          findUndoEntries: (of) => history.get(of),
        });
        // Round-trip through the codec, so only commands that an operator can send are tested.
        const sent = decode(commandCodec, encode(commandCodec, command));
        const result = applyCommand(pending, sent, context);
        const after = result.type === "edit" ? result.map : pending;
        inspect(pending, sent, after);
        pending = after;
        const edit = isPublished ? diffMaps(published, pending) : undefined;
        if (edit === undefined) continue;
        history.set(edit.map.epoch, selectUndoEntries(edit.changes));
        published = edit.map;
        pending = edit.map;
      }
    }),
    { numRuns: RUNS },
  );
}

test("every command yields a valid map that can be used for placement", async () => {
  await checkRuns((_, __, after) => {
    expect(validateMap(after)).toEqual([]);
    const placement = placementOf(after);
    for (const id of after.pools.keys()) placement.mapPool(id, "acting");
  });
});

test("no command mutates its input map or changes the epoch", async () => {
  const digests = new WeakMap<OsdMap, bigint>();
  await checkRuns((before, _, after) => {
    expect(computeDigest(before)).toBe(digests.get(before) ?? computeDigest(before));
    digests.set(after, computeDigest(after));
    expect([after.epoch, after.digest]).toEqual([before.epoch, before.digest]);
  });
});

test("every change appears in the incremental, and a no-op returns the same map", async () => {
  await checkRuns((before, _, after) => {
    const base = { ...before, digest: computeDigest(before) };
    const edit = diffMaps(base, { ...after, digest: base.digest });
    if (edit === undefined) expect(after).toBe(before);
    else
      expect(applyIncremental(base, toIncremental(edit.changes)).digest).toBe(
        computeDigest(edit.map),
      );
  });
});

/** The commands that may change each state field. No other command may. */
const OSD_STATE_OWNERS: Partial<Record<keyof OsdInfo, readonly Command["type"][]>> = {
  uuid: ["osdNew", "osdDestroy"],
  destroyed: ["osdNew", "osdDestroy"],
  born: ["osdDestroy"],
  address: ["osdDestroy"],
  heartbeatAddress: ["osdDestroy"],
  fullness: ["osdDestroy"],
  up: ["osdDown"],
  downAt: ["osdDown"],
  lostAt: ["osdLost", "osdDestroy"],
  weightBeforeOut: ["osdIn", "osdOut", "osdReweight"],
  isNew: ["osdIn", "osdOut", "osdReweight"],
};

const MAP_STATE_OWNERS: Partial<Record<keyof OsdMap, readonly Command["type"][]>> = {
  pools: ["poolCreate", "poolDelete"],
  erasureProfiles: ["poolCreate", "poolDelete"],
  poolIdMax: ["poolCreate"],
  creating: ["poolCreate", "poolDelete", "pgRecreate"],
  pgTemp: ["pgTempClear", "poolSet", "poolDelete", "osdPurge", "undo"],
  primaryTemp: ["pgTempClear", "poolDelete", "osdPurge"],
  blocklist: ["blocklistAdd", "blocklistRemove"],
};

test("commands change only the state fields they own", async () => {
  await checkRuns((before, { type }, after) => {
    for (const [key, owners] of Object.entries(MAP_STATE_OWNERS)) {
      const field = key as keyof OsdMap;
      if (owners.includes(type) || after[field] === before[field]) continue;
      expect(after[field]).toEqual(before[field]);
    }
    for (const [id, info] of before.osds) {
      const now = after.osds.get(id);
      if (now === undefined) {
        expect([type, info.up]).toEqual(["osdPurge", false]);
        continue;
      }
      const fields = Object.keys(info) as (keyof OsdInfo)[];
      const unexpected = fields.filter(
        (field) => now[field] !== info[field] && OSD_STATE_OWNERS[field]?.includes(type) !== true,
      );
      expect([unexpected, now.up && !info.up]).toEqual([[], false]);
    }
    for (const id of after.osds.keys()) {
      if (!before.osds.has(id)) expect([type, after.osds.get(id)?.up]).toEqual(["osdNew", false]);
    }
  });
});

test("pool IDs are never reused, and pool info never changes", async () => {
  await checkRuns((before, _, after) => {
    expect(after.poolIdMax).toBeGreaterThanOrEqual(before.poolIdMax);
    for (const [id, info] of after.pools) {
      if (!before.pools.has(id)) expect(id).toBeGreaterThan(before.poolIdMax);
      else expect(info).toEqual(before.pools.get(id));
    }
  });
});

/** These create or remove OSDs and pools, so they cannot be undone. */
const IRREVERSIBLE: readonly Command["type"][] = ["osdNew", "osdPurge", "poolCreate", "poolDelete"];

test("an immediate undo restores all operator-set configuration", async () => {
  let undoneCount = 0;
  await checkRuns((before, { type }, after) => {
    const edit = diffMaps(before, after);
    if (edit === undefined) return;
    const result = undo(edit.map, selectUndoEntries(edit.changes));
    if (result.type === "rejected") {
      expect(IRREVERSIBLE).toContain(type);
      return;
    }
    const differences = SECTIONS.filter(({ isUndoable }) => isUndoable).flatMap((section) => [
      ...section.changes(before, result.map),
    ]);
    expect(differences).toEqual([]);
    undoneCount += 1;
  });
  expect(undoneCount).toBeGreaterThan(20);
});
