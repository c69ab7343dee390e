/** The check and repair drivers, with a checker whose volumes are lists of object names. */
import { describe, expect, test, vi } from "vitest";
import { type CheckAccess, checkCluster } from "../../../admin/check/check.ts";
import { repairCluster } from "../../../admin/check/repair.ts";
import { BackupDraft, loadBackup, storeBackup } from "../../../admin/recovery/catalog-backup.ts";
import { CheckClient, type PgStatus } from "../../../client/check-client.ts";
import type { CheckContext, Checker } from "../../../client/damage.ts";
import { createDamageReporter } from "../../../client/damage-reports.ts";
import { sleep } from "../../../cluster/base/clock.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { poolId } from "../../../cluster/base/ids.ts";
import { MAX_DAMAGE_ENTRIES } from "../../../cluster/coordination/damage-list.ts";
import {
  addLoss,
  concerns,
  MAX_LOSSES,
  readLosses,
  removeLosses,
} from "../../../cluster/coordination/loss-list.ts";
import { CHECK_PATH, LOSSES_PATH } from "../../../cluster/coordination/paths.ts";
import { withLostPgs } from "../../../cluster/map/lost-pgs.ts";
import type { PgId } from "../../../cluster/map/pg-id.ts";
import { BLOCK_APPLICATION } from "../../../cluster/map/pool-info.ts";
import { watchDamage } from "../../../controller/daemon/watches.ts";
import { MapFixture } from "../../cluster/coordination/map-fixture.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";

const pool = poolId(1);
const MAP = buildOsdMap(
  { racks: 1, hosts: 3, osds: 1 },
  { pools: [{ id: pool, pgNum: 64, application: BLOCK_APPLICATION }] },
);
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
    locateFragments: vi.fn<CheckAccess["client"]["locateFragments"]>(),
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
    onResume: vi.fn(),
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
    access,
    options,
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

test("a check sends fewer requests while responses are slow", async () => {
  const countRequests = async (latencyMs: number) => {
    const { fixture, client, stat } = await setUp();
    const result = await stat("a");
    client.operate.mockImplementation(() => sleep(fixture.clock, latencyMs).then(() => result));
    const endMs = fixture.clock.nowMs() + 30 * latencyMs;
    let count = 0;
    for (; fixture.clock.nowMs() < endMs; count++) await stat("a");
    return count;
  };
  expect(await countRequests(10)).toBeGreaterThan(25);
  expect(await countRequests(200)).toBeLessThan(13);
});

test.each(["check", "repair"] as const)(
  "after a loss, a %s does not rely on a listing that skipped a PG",
  async (command) => {
    const site = await setUp();
    const { fixture, checker, controller, declareLost, setStatus } = site;
    let hasListedAll = false;
    checker.check = (subject, context) =>
      context.resume("", async () => {
        await sleep(fixture.clock, 31_000);
        await context.client.list(pool, { limit: 99, skipsUnavailable: true });
        setStatus("a", {});
        if (hasListedAll)
          context.report({ subject, location: { type: "all" }, state: "damaged", message: "" });
      });
    declareLost("a");
    setStatus("a", { state: "peering" });
    await site[command]();
    expect(controller.execute).not.toHaveBeenCalled();
    hasListedAll = true;
    expect(await site.check()).toMatchObject({ damaged: 1 });
  },
);

describe("an interrupted check", () => {
  /** Interrupts a slow check of the volumes v (objects a, b) and w (c, d, e) at object e. */
  async function interrupt(prepare?: (site: Awaited<ReturnType<typeof setUp>>) => unknown) {
    const site = await setUp();
    const { fixture, access, options, checker, volumes, client } = site;
    const abort = new AbortController();
    const ids = new Map<string, string>();
    volumes.set("w", ["c", "d", "e"]);
    checker.check = (subject, context) =>
      context.resume(ids.get(subject.name) ?? "", async (start, advance) => {
        for (const [at, object] of (volumes.get(subject.name) ?? []).entries()) {
          if (at < (start?.[0] ?? 0)) continue;
          if (object === "e") abort.abort(new Error("interrupted"));
          if (!abort.signal.aborted) await sleep(fixture.clock, 31_000);
          const problem = { state: "damaged", message: object, repair: "" } as const;
          if ((await context.client.operate({ pool, object }, [])).type === "failed")
            context.report({ subject, location: { type: "all" }, ...problem });
          await advance?.(Uint8Array.of(at + 1));
        }
      });
    prepare?.(site);
    const first = checkCluster(access, { ...options, signal: abort.signal });
    await expect(fixture.until(first, 200_000)).rejects.toThrow("interrupted");
    const listReads = async (run: () => Promise<unknown> = site.check) => {
      await site.readDamage();
      client.operate.mockClear();
      await run();
      return client.operate.mock.calls.map(([{ object }]) => object).join("");
    };
    return { ...site, ids, listReads };
  }
  type Site = Awaited<ReturnType<typeof interrupt>>;

  test.each(["check", "repair"] as const)(
    "is resumed once by a %s, which clears an earlier loss",
    async (command) => {
      const site = await interrupt(({ declareLost }) => declareLost("a"));
      expect(await site.listReads(site[command])).toBe("e");
      expect(site.controller.execute).toHaveBeenCalledOnce();
      expect(await site.listReads()).toBe("abcde");
      expect(site.options.onResume).toHaveBeenCalledOnce();
    },
  );

  test("repeats its findings", async () => {
    const { check } = await interrupt(({ missing }) => missing.add("c"));
    expect(await check()).toMatchObject({ damaged: 1 });
  });

  test.for<[string, string, (site: Site) => unknown]>([
    ["a new loss", "abcde", (site) => site.declareLost("a")],
    ["a damage report", "abe", (site) => site.report("v")],
    [
      "too many reports",
      "abcde",
      (site) => Array.from({ length: MAX_DAMAGE_ENTRIES }, (_, at) => site.report(`${at}`)),
    ],
    ["an unfound object", "abcde", (site) => site.setStatus("x", { unfound: ["x"] })],
    ["the reuse of a name", "cde", (site) => site.ids.set("w", "new")],
    [
      "15 days",
      "abcde",
      ({ access }) => {
        const { clock } = access.zookeeper;
        const laterMs = clock.wallMs() + 15 * 24 * 3_600_000;
        vi.spyOn(clock, "wallMs").mockReturnValue(laterMs);
      },
    ],
    [
      "damage to the checkpoint",
      "abcde",
      ({ fixture, access }) =>
        fixture.until(access.zookeeper.setData(CHECK_PATH, Uint8Array.of(1))),
    ],
  ])("after %s reads %s", async ([, reads, change]) => {
    const site = await interrupt();
    await change(site);
    expect(await site.listReads()).toBe(reads);
  });

  test("stays incomplete while skipped data is unavailable", async () => {
    const { setStatus, check, listReads } = await interrupt();
    setStatus("a", { state: "down" });
    expect(await check()).toMatchObject({ unavailable: 0, isComplete: false });
    setStatus("a", {});
    expect(await listReads()).toBe("e");
  });

  test("starts over after an interrupted repair", async () => {
    const { fixture, access, options, missing, checker, listReads } = await interrupt();
    const abort = new AbortController();
    missing.add("e");
    checker.repair = async () => abort.abort(new Error("interrupted"));
    const repair = repairCluster(access, { ...options, signal: abort.signal });
    await expect(fixture.until(repair)).rejects.toThrow("interrupted");
    expect(await listReads()).toBe("abcde");
  });

  test("keeps a report that arrives after a repair has skipped its subject", async () => {
    const { fixture, checker, missing, report, repair, readDamage } = await interrupt();
    checker.rebuildHints = async () => {
      missing.add("a");
      report("v");
      await sleep(fixture.clock, 1_000);
    };
    await repair();
    expect(await readDamage()).toEqual(["volume v: a"]);
  });
});

describe("L30: the list of losses", () => {
  const LOSS = { target: "s3://b", message: "lost", recordedMs: 1 };

  async function start() {
    const fixture = await MapFixture.start();
    const client = fixture.connect();
    const add = (fields = {}) => fixture.until(addLoss(client, { ...LOSS, ...fields }));
    return { fixture, client, add, read: () => fixture.until(readLosses(client)) };
  }

  test("widens its records when it overflows", async () => {
    const { add, read } = await start();
    for (let at = 0; at <= MAX_LOSSES; at++) await add({ range: { from: `${at}` } });
    expect(await read()).toEqual([{ ...LOSS, message: expect.any(String), range: { from: "" } }]);
    const targets = Array.from({ length: MAX_LOSSES + 2 }, (_, at) => `volume:${at}`);
    for (const target of targets) await add({ target });
    const losses = await read();
    expect(targets.filter((target) => !losses.some((loss) => concerns(loss, target)))).toEqual([]);
  });

  test("is dated by the monitors, whatever the clock of the check", async () => {
    const { fixture, access, checker, check } = await setUp();
    const clock = new Proxy(fixture.clock, {
      get: (real, name) => (name === "wallMs" ? () => 2 ** 40 : Reflect.get(real, name).bind(real)),
    });
    Object.assign(access.zookeeper, { clock });
    checker.check = (subject, { recordLoss }) => recordLoss(subject, "lost");
    expect((await check()).losses?.[0]?.recordedMs).toBeLessThanOrEqual(fixture.clock.wallMs());
  });

  test("concerns everything if it is damaged", async () => {
    const { fixture, client, add, read } = await start();
    await fixture.until(client.create(LOSSES_PATH, new Uint8Array()));
    await add();
    expect((await read()).some((loss) => concerns(loss, "fs:any"))).toBe(true);
  });

  test("keeps a loss that happens again during its refill", async () => {
    const { fixture, client, add, read } = await start();
    for (const recordedMs of [1, 2]) await add({ recordedMs });
    await fixture.until(removeLosses(client, [LOSS]));
    expect(await read()).toMatchObject([{ recordedMs: 2 }]);
  });
});

test("a damaged backup is recorded as a loss if its catalog is missing", async () => {
  const { fixture, access, options, checker, missing } = await setUp();
  const [{ zookeeper }, address] = [access, { pool, object: "catalog" }];
  const empty = await fixture.until(loadBackup(zookeeper, address));
  const { path } = await fixture.until(storeBackup(zookeeper, empty, new BackupDraft()));
  await fixture.until(zookeeper.create(`${path}/0`, Uint8Array.of(0)));
  checker.check = async (_, context) => void (await context.readBackup(address));
  expect((await fixture.until(checkCluster(access, options))).losses).toEqual([]);
  missing.add(address.object);
  expect((await fixture.until(checkCluster(access, options))).losses).toHaveLength(1);
});
