import { expect, test } from "vitest";
import { epoch, poolId } from "../../../cluster/base/ids.ts";
import { GATEWAY_POOL_NAMES } from "../../../cluster/map/pool-info.ts";
import type { Command } from "../../../cluster/message/command.ts";
import { applyCommand } from "../../../controller/commands/apply-command.ts";
import {
  createRootMarker,
  type OpenPoolsOptions,
  openPools,
} from "../../../gateway/store/pools.ts";
import { MapFixture } from "../../cluster/coordination/map-fixture.ts";
import { MAP, makeContext } from "../../controller/commands/fixture.ts";

/** A cluster with pools 1 and 2. Each new map arrives before the controller's response. */
async function startCluster() {
  const fixture = await MapFixture.start();
  const settings = { ...makeContext().settings, poolDeleteAllowed: true };
  const waiters: (() => void)[] = [];
  let map = MAP;
  const run = (command: Command) => {
    const result = applyCommand(map, command, makeContext({ settings, force: true }));
    if (result.type === "rejected") return result;
    map = result.map;
    for (const wake of waiters.splice(0)) wake();
    return { type: "commandDone", epoch: epoch(1), text: "" } as const;
  };
  const options: OpenPoolsOptions = {
    zookeeper: fixture.connect(),
    client: { ready: async () => map, nextMap: () => new Promise((wake) => waiters.push(wake)) },
    controller: {
      async request(message) {
        if (message.type !== "command") throw new Error(`unexpected ${message.type}`);
        await Promise.resolve();
        return run(message.command);
      },
    },
    newId: () => "id",
  };
  const open = (overrides: Partial<OpenPoolsOptions> = {}) =>
    fixture.until(openPools({ ...options, ...overrides }));
  return { fixture, options, settings, run, open, map: () => map };
}

const create = (name: string): Command => ({
  type: "poolCreate",
  name,
  application: "",
  confirm: false,
});
const CREATED = { index: 3, data: 4 };

test("gateways that start together create the pools once", async () => {
  const { fixture, options } = await startCluster();
  const both = Promise.all([openPools(options), openPools(options)]);
  expect(await fixture.until(both)).toEqual([CREATED, CREATED]);
});

test("adopts a pool that the operator created and marks it as S3 data", async () => {
  const { run, open, map } = await startCluster();
  run(create(GATEWAY_POOL_NAMES.data));
  expect(await open()).toEqual({ index: 4, data: 3 });
  expect(map().poolSettings.get(poolId(3))?.application).toBe("s3");
});

test("keeps using a renamed pool, even if another pool takes its name", async () => {
  const { run, open } = await startCluster();
  await open();
  run({ type: "poolRename", from: GATEWAY_POOL_NAMES.index, to: "x" });
  expect(await open()).toEqual(CREATED);
  expect(run(create(GATEWAY_POOL_NAMES.index)).type).toBe("commandDone");
  expect(await open()).toEqual(CREATED);
});

test("refuses to start after a pool is deleted, until the operator replaces it", async () => {
  const { run, open } = await startCluster();
  await open();
  run({
    type: "poolDelete",
    name: GATEWAY_POOL_NAMES.index,
    nameAgain: GATEWAY_POOL_NAMES.index,
    confirm: true,
  });
  await expect(open()).rejects.toMatchObject({ code: "POOL_MISSING" });
  run(create(GATEWAY_POOL_NAMES.index));
  expect(await open()).toEqual({ index: 5, data: 4 });
});

test("starts without the default data pool if new objects go to another one", async () => {
  const { run, open } = await startCluster();
  const remove = (name: string) =>
    run({ type: "poolDelete", name, nameAgain: name, confirm: true });
  await open();
  remove(GATEWAY_POOL_NAMES.data);
  await expect(open()).rejects.toMatchObject({ code: "POOL_MISSING" });
  expect(await open({ isDataPoolOptional: true })).toEqual(CREATED);
  remove(GATEWAY_POOL_NAMES.index);
  await expect(open({ isDataPoolOptional: true })).rejects.toMatchObject({ code: "POOL_MISSING" });
});

test("does not mistake a stale map for a deleted pool", async () => {
  const { open, map } = await startCluster();
  await open();
  let clientMap = MAP;
  const nextMap = async (): Promise<void> => {
    clientMap = map();
  };
  expect(await open({ client: { ready: async () => clientMap, nextMap } })).toEqual(CREATED);
});

test("reports why the controller refused to create a pool", async () => {
  const { open, settings } = await startCluster();
  settings.pgsPerOsdMax = 1;
  await expect(open()).rejects.toThrow(/gateway.index: .*PGs per OSD/);
});

test("the marker of the root objects lasts until the index pool is replaced", async () => {
  const { fixture, options, run, open } = await startCluster();
  const openMarker = async () => createRootMarker(options.zookeeper, (await open()).index);
  const isSet = async () => fixture.until((await openMarker()).isSet());
  const replace = (name: string) => {
    run({ type: "poolDelete", name, nameAgain: name, confirm: true });
    run(create(name));
  };
  expect(await isSet()).toBe(false);
  await fixture.until((await openMarker()).set());
  replace(GATEWAY_POOL_NAMES.data);
  expect(await isSet()).toBe(true);
  replace(GATEWAY_POOL_NAMES.index);
  expect(await isSet()).toBe(false);
});
