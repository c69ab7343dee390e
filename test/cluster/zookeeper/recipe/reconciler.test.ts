import { describe, expect, test } from "vitest";
import { Reconciler } from "../../../../cluster/zookeeper/recipe/reconciler.ts";
import { ADDRESSES, connectedClient } from "../client/client-fixture.ts";

async function start(renews: boolean) {
  const { fixture, client } = await connectedClient({ renews });
  let passes = 0;
  const failures: unknown[] = [];
  const reconciler = new Reconciler({
    client,
    reconcile: async () => {
      await client.exists("/a");
      passes += 1;
    },
    onFailure: (error) => failures.push(error),
  });
  await fixture.untilTrue(() => passes === 1);
  return { fixture, passes: () => passes, failures, reconciler, client };
}

describe("a reconciler", () => {
  test("runs once, and again after a trigger, until stopped", async () => {
    const { fixture, passes, reconciler } = await start(false);
    await fixture.advanceClock(60_000);
    expect(passes()).toBe(1);
    reconciler.trigger();
    reconciler.trigger();
    await fixture.advanceClock(1000);
    expect(passes()).toBe(2);
    reconciler.stop();
    await reconciler.ended;
    reconciler.trigger();
    await fixture.advanceClock(1000);
    expect(passes()).toBe(2);
  });

  test("runs again after each connection loss", async () => {
    const { fixture, passes, failures } = await start(false);
    for (let count = 0; count < 5; count++) {
      const before = passes();
      fixture.server.dropConnections();
      await fixture.untilTrue(() => passes() > before);
    }
    expect(failures).toEqual([]);
  });

  test("survives an outage of all servers", async () => {
    const { fixture, passes, failures, reconciler } = await start(false);
    for (const address of ADDRESSES) await fixture.kill(address);
    reconciler.trigger();
    await fixture.advanceClock(40_000);
    expect(passes()).toBe(1);
    await fixture.start(...ADDRESSES);
    await fixture.untilTrue(() => passes() > 1);
    expect(failures).toEqual([]);
  });

  test("fails once when the session expires without renewal", async () => {
    const { fixture, failures, reconciler, client } = await start(false);
    fixture.server.expire(client.sessionId);
    await fixture.until(reconciler.ended);
    expect(failures).toMatchObject([{ code: "SESSIONEXPIRED" }]);
    expect(reconciler.isStopped).toBe(true);
  });

  test("continues in a renewed session", async () => {
    const { fixture, passes, failures, client } = await start(true);
    const before = client.sessionId;
    fixture.server.expire(before);
    await fixture.untilTrue(() => client.sessionId !== before && passes() > 2);
    expect(failures).toEqual([]);
  });

  test("stops when the client is closed, even with renewal", async () => {
    for (const renews of [true, false]) {
      const { fixture, passes, failures, reconciler, client } = await start(renews);
      const closed = client.close();
      reconciler.trigger();
      await fixture.until(Promise.all([closed, reconciler.ended]));
      expect(failures).toMatchObject([{ code: "SESSIONEXPIRED" }]);
      expect(passes()).toBeLessThan(3);
    }
  });

  test("can be stopped while no server is reachable", async () => {
    const { fixture, failures, reconciler } = await start(false);
    for (const address of ADDRESSES) await fixture.kill(address);
    await fixture.advanceClock(100);
    reconciler.stop();
    await fixture.until(reconciler.ended, 11_000);
    expect(failures).toEqual([]);
  });
});
