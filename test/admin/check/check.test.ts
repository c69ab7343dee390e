/** The check and repair drivers, with a checker whose volumes are lists of object names. */
import { expect, test, vi } from "vitest";
import { type CheckAccess, checkCluster } from "../../../admin/check/check.ts";
import { repairCluster } from "../../../admin/check/repair.ts";
import { CheckClient, type PgStatus } from "../../../client/check-client.ts";
import type { CheckContext, Checker } from "../../../client/damage.ts";
import { createDamageReporter } from "../../../client/damage-reports.ts";
import { sleep } from "../../../cluster/base/clock.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { poolId } from "../../../cluster/base/ids.ts";
import { MAX_DAMAGE_ENTRIES } from "../../../cluster/coordination/damage-list.ts";
import { withLostPgs } from "../../../cluster/map/lost-pgs.ts";
import type { PgId } from "../../../cluster/map/pg-id.ts";
import { watchDamage } from "../../../monitor/controller/daemon/watches.ts";
import { MapFixture } from "../../cluster/coordination/map-fixture.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";

const pool = poolId(1);
const MAP = buildOsdMap({ racks: 1, hosts: 3, osds: 1 }, { pools: [{ id: pool, pgNum: 64 }] });
const CLEAN: PgStatus = {
  state: "active+clean",
  intervalSince: 1,
  isScrubRequested: false,
  unfound: [],
  mightHaveUnfound: [],
  inconsistent: [],
};

async function setUp() {
  const fixture = await MapFixture.start();
  const { clock, log } = fixture;
  const zookeeper = fixture.connect();
  const volumes = new Map([["v", ["a", "b"]]]);
  const missing = new Set<string>();
  const statuses = new Map<number, Partial<PgStatus>>();
  const client = {
    map: MAP,
    operate: vi.fn<CheckAccess["client"]["operate"]>(async ({ object }) =>
      missing.has(object)
        ? { type: "failed", failure: { code: "NOT_FOUND", step: 0, detail: "" } }
        : { type: "done", version: undefined, results: [], data: new Uint8Array() },
    ),
    describePg: async ({ seed }: PgId) => JSON.stringify({ ...CLEAN, ...statuses.get(seed) }),
    listPg: async () => ({ objects: [], cursor: undefined }),
    commandPg: vi.fn(async () => ""),
    waitForEpoch: async () => {},
  };
  const recreated: string[] = [];
  async function* findMissing(name: string, context: CheckContext) {
    for (const object of volumes.get(name) ?? []) {
      if ((await context.client.operate({ pool, object }, [])).type === "failed") yield object;
    }
  }
  const checker: Checker = {
    async *listSubjects() {
      for (const name of volumes.keys()) yield { kind: "volume", name };
    },
    async check(subject, context) {
      for await (const message of findMissing(subject.name, context)) {
        context.report({
          subject,
          location: { type: "all" },
          state: "damaged",
          message,
          repair: "",
        });
      }
    },
    async repair({ name }, context) {
      for await (const object of findMissing(name, context)) {
        missing.delete(object);
        recreated.push(object);
      }
    },
  };
  const controller = { execute: vi.fn(async () => {}), audit: vi.fn(async () => {}) };
  const access: CheckAccess = {
    zookeeper,
    client,
    controller,
    checkers: new Map([["nbd", checker]]),
  };
  const abort = new AbortController();
  const options = {
    signal: abort.signal,
    label: "h1",
    report() {},
    onProgress() {},
    onPlanned() {},
  };
  const checkClient = new CheckClient({ client, clock, signal: abort.signal });
  const onChange = vi.fn<(damage: readonly string[]) => void>();
  watchDamage({ client: zookeeper, onChange, fail: (error) => expect.unreachable(String(error)) });
  const readDamage = async () => {
    await fixture.until(sleep(clock, 5_000));
    return onChange.mock.lastCall?.[0];
  };
  await readDamage();
  const reportDamage = createDamageReporter({ client: zookeeper, role: "nbd", log });
  return {
    fixture,
    checker,
    volumes,
    missing,
    recreated,
    client,
    controller,
    abort,
    readDamage,
    report: (name: string) => reportDamage({ kind: "volume", name }, "reported"),
    setStatus: (object: string, status: Partial<PgStatus>) =>
      statuses.set(checkClient.locate(pool, object).seed, status),
    declareLost(object: string) {
      client.map = withLostPgs(MAP, [checkClient.locate(pool, object)]);
    },
    stat: (object: string) => fixture.until(checkClient.operate({ pool, object }, [])),
    check: () => fixture.until(checkCluster(access, options)),
    startRepair: () => repairCluster(access, options),
    repair: () => fixture.until(repairCluster(access, options)),
  };
}

test("damage reports are bounded, and end when a check finds the subject intact or gone", async () => {
  const { report, readDamage, missing, check } = await setUp();
  for (let index = 0; index < 1_000; index++) report(`deleted${index >> 1}`);
  expect(await readDamage()).toHaveLength(MAX_DAMAGE_ENTRIES);
  missing.add("a");
  expect(await check()).toMatchObject({ damaged: 1, isComplete: true });
  expect(await readDamage()).toEqual(["volume v: a"]);
  missing.clear();
  await check();
  expect(await readDamage()).toEqual([]);
});

test("an incomplete check clears neither damage nor a loss", async () => {
  const { report, readDamage, setStatus, declareLost, check, controller } = await setUp();
  report("v");
  report("unlisted");
  await readDamage();
  declareLost("a");
  setStatus("b", { state: "peering+down" });
  expect(await check()).toMatchObject({ damaged: 0, isComplete: false });
  expect(await readDamage()).toHaveLength(2);
  expect(controller.execute).not.toHaveBeenCalled();
});

test.each([
  { subject: { kind: "catalog", name: "volumes" } },
  { subject: { kind: "volume", name: "v" }, isRepairBlocked: true },
] as const)(
  "a loss stays declared while a corrupt $subject.kind cannot be repaired",
  async (finding) => {
    const { checker, declareLost, check, controller } = await setUp();
    declareLost("a");
    vi.spyOn(checker, "check").mockImplementation(async (_, { report }) =>
      report({ ...finding, location: { type: "all" }, state: "damaged", message: "corrupt" }),
    );
    expect(await check()).toMatchObject({ repairable: 0, isComplete: true });
    expect(controller.execute).not.toHaveBeenCalled();
  },
);

test("a loss stays declared until it is repaired, and repairs exclude each other", async () => {
  const {
    fixture,
    missing,
    recreated,
    declareLost,
    check,
    startRepair,
    repair,
    controller,
    client,
  } = await setUp();
  missing.add("a");
  declareLost("a");
  await check();
  expect(controller.execute).not.toHaveBeenCalled();
  expect(await fixture.until(Promise.all([startRepair(), startRepair()]))).toMatchObject([
    { type: "done", summary: { damaged: 0, repaired: [{ name: "v" }] } },
    { type: "busy", holder: "h1" },
  ]);
  expect(recreated).toEqual(["a"]);
  expect(client.commandPg).not.toHaveBeenCalled();
  expect(controller.execute).toHaveBeenCalledWith({
    type: "lostPgsClear",
    epoch: MAP.epoch,
    hasDamage: false,
  });
  expect(await repair()).toMatchObject({ type: "done" });
});

test("a checked loss is remembered until no damage remains", async () => {
  const { checker, client, controller, declareLost, check } = await setUp();
  const command = { type: "lostPgsClear", epoch: MAP.epoch };
  checker.check = async (subject, { wasLost, report }) => {
    if (wasLost(pool, "a"))
      report({ subject, location: { type: "all" }, state: "damaged", message: "lost" });
  };
  declareLost("a");
  await check();
  expect(controller.execute).toHaveBeenLastCalledWith({ ...command, hasDamage: true });
  client.map = { ...MAP, checkedLostPgs: client.map.lostPgs };
  expect(await check()).toMatchObject({ damaged: 1, lostPgs: [] });
  checker.check = async () => {};
  await check();
  expect(controller.execute).toHaveBeenLastCalledWith({ ...command, hasDamage: false });
});

test.each([
  ["is partly unavailable", "b", "peered"],
  ["has replicas that cannot be compared", "a", "active+undersized"],
])("a repair skips a subject that %s", async (_, object, state) => {
  const { missing, recreated, setStatus, repair } = await setUp();
  missing.add("a");
  setStatus(object, { state });
  expect(await repair()).toMatchObject({ summary: { isComplete: false, repaired: [] } });
  expect(recreated).toEqual([]);
});

test("a repair does not recreate an object that a replica still has", async () => {
  const { missing, recreated, setStatus, repair, client } = await setUp();
  missing.add("a");
  client.commandPg.mockImplementation(async () => {
    setStatus("a", {
      inconsistent: [{ object: "a", copies: [{ state: "absent" }, { state: "there" }] }],
    });
    return "";
  });
  expect(await repair()).toMatchObject({ summary: { isComplete: false } });
  expect(recreated).toEqual([]);
});

test("the client waits for an unresponsive PG only once", async () => {
  const { client, stat } = await setUp();
  client.operate.mockRejectedValueOnce(new ClusterError("TIMEOUT", "no response"));
  await expect(stat("a")).rejects.toMatchObject({ code: "UNAVAILABLE" });
  await expect(stat("a")).rejects.toMatchObject({ code: "UNAVAILABLE" });
  expect(await stat("b")).toMatchObject({ type: "done" });
});

test("an object is damaged only if no OSD can have an intact copy", async () => {
  const { client, setStatus, stat } = await setUp();
  setStatus("a", { inconsistent: [{ object: "a", copies: [{ state: "damaged" }] }] });
  expect(await stat("a")).toMatchObject({ failure: { code: "UNFOUND" } });
  setStatus("b", { unfound: ["b"], mightHaveUnfound: ["osd.1"] });
  client.operate.mockResolvedValue({
    type: "failed",
    failure: { code: "UNFOUND", step: 0, detail: "" },
  });
  await expect(stat("b")).rejects.toMatchObject({ code: "UNAVAILABLE" });
});

test("the signal interrupts a pending request", async () => {
  const { client, abort, check } = await setUp();
  const reason = new Error("interrupted");
  client.operate.mockImplementation(() => new Promise(() => abort.abort(reason)));
  await expect(check()).rejects.toBe(reason);
});
