import { describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { OPCODES } from "../../../cluster/zookeeper/protocol/records.ts";
import {
  addConfirmedSync,
  awaitConfirmation,
  confirmSyncs,
  createSyncQueue,
  dropUnconfirmedSyncs,
  MAX_PENDING_SYNCS,
  needsConfirmation,
  startConfirmation,
  takeDoneSyncs,
} from "../../../monitor/core/syncs.ts";
import { SYNC_BODY, withSession } from "./core-fixture.ts";

const localSync = (syncId: number) => ({ from: undefined, syncId });

describe("the leader's sync queue", () => {
  test("confirms all waiting syncs with one later heartbeat round", () => {
    const syncs = createSyncQueue();
    expect(needsConfirmation(syncs)).toBe(false);
    awaitConfirmation(syncs, localSync(1));
    awaitConfirmation(syncs, { from: 2, syncId: 7 });
    expect(needsConfirmation(syncs)).toBe(true);
    startConfirmation(syncs, 5);
    expect(confirmSyncs(syncs, 4)).toEqual([]);
    expect(confirmSyncs(syncs, 5)).toEqual([localSync(1), { from: 2, syncId: 7 }]);
    expect(confirmSyncs(syncs, 6)).toEqual([]);
  });

  test("defers syncs that arrive during a round to the next one", () => {
    const syncs = createSyncQueue();
    awaitConfirmation(syncs, localSync(1));
    startConfirmation(syncs, 5);
    awaitConfirmation(syncs, localSync(2));
    expect(needsConfirmation(syncs)).toBe(false);
    expect(confirmSyncs(syncs, 5)).toEqual([localSync(1)]);
    expect(needsConfirmation(syncs)).toBe(true);
    startConfirmation(syncs, 6);
    expect(confirmSyncs(syncs, 9)).toEqual([localSync(2)]);
  });

  test("does not start an empty or a concurrent round", () => {
    const syncs = createSyncQueue();
    expect(() => startConfirmation(syncs, 1)).toThrow("none is waiting");
    awaitConfirmation(syncs, localSync(1));
    startConfirmation(syncs, 1);
    expect(() => startConfirmation(syncs, 2)).toThrow("a confirmation is in progress");
  });

  test("drops only unconfirmed syncs on losing leadership", () => {
    const syncs = createSyncQueue();
    addConfirmedSync(syncs, { slot: 3, syncId: 1 });
    awaitConfirmation(syncs, localSync(2));
    startConfirmation(syncs, 5);
    awaitConfirmation(syncs, localSync(3));
    dropUnconfirmedSyncs(syncs);
    expect(needsConfirmation(syncs)).toBe(false);
    expect(confirmSyncs(syncs, 9)).toEqual([]);
    expect(takeDoneSyncs(syncs, 3)).toEqual([1]);
  });

  test("is bounded", () => {
    const syncs = createSyncQueue();
    for (let syncId = 0; syncId < MAX_PENDING_SYNCS + 5; syncId++)
      awaitConfirmation(syncs, localSync(syncId));
    startConfirmation(syncs, 1);
    expect(confirmSyncs(syncs, 1)).toHaveLength(MAX_PENDING_SYNCS);
  });
});

describe("a confirmed sync", () => {
  test("completes once, when its slot is applied", () => {
    const syncs = createSyncQueue();
    addConfirmedSync(syncs, { slot: 10, syncId: 1 });
    addConfirmedSync(syncs, { slot: 8, syncId: 2 });
    expect(takeDoneSyncs(syncs, 7)).toEqual([]);
    expect(takeDoneSyncs(syncs, 9)).toEqual([2]);
    expect(takeDoneSyncs(syncs, 10)).toEqual([1]);
    expect(takeDoneSyncs(syncs, 10)).toEqual([]);
  });

  test("is dropped when too many are waiting", () => {
    const syncs = createSyncQueue();
    for (let syncId = 0; syncId < MAX_PENDING_SYNCS + 5; syncId++)
      addConfirmedSync(syncs, { slot: 1, syncId });
    expect(takeDoneSyncs(syncs, 1)).toHaveLength(MAX_PENDING_SYNCS);
  });
});

describe("a follower", () => {
  test("completes a sync once the leader's confirmed slot is applied", () => {
    const core = withSession();
    core.request(1, 1, OPCODES.sync, SYNC_BODY);
    const [request] = core.sent("syncRequest");
    const message = assertDefined(request, "the sync request").message as { syncId: number };
    core.effects.length = 0;
    core.receiveSession(2, { type: "syncResponse", syncId: message.syncId, slot: 3 });
    expect(core.takeEffects()).toEqual([]);
    core.accept(3, []);
    expect(core.takeEffects()).toContain("write");
  });

  test("ignores sync responses meant for an earlier incarnation", () => {
    const core = withSession();
    core.request(1, 1, OPCODES.sync, SYNC_BODY);
    core.effects.length = 0;
    for (const syncId of [0, 1, 500, 1_000, 1_002, 5_000, 2 ** 52]) {
      core.receiveSession(2, { type: "syncResponse", syncId, slot: 0 });
    }
    expect(core.takeEffects()).toEqual([]);
    core.receiveSession(2, { type: "syncResponse", syncId: 1_001, slot: 0 });
    expect(core.takeEffects()).toEqual(["write"]);
  });
});
