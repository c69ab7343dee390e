import { beforeEach, describe, expect, test } from "vitest";
import { ClusterError } from "../../../cluster/base/error.ts";
import { peerName } from "../../../cluster/base/ids.ts";
import type { ControllerMessage } from "../../../cluster/message/controller.ts";
import { ControllerFixture } from "../../controller/daemon/controller-fixture.ts";

const A = peerName("mon.1");
const B = peerName("mon.2");
const REQUEST = { type: "queryHealth" } as const;
const HEALTHY: ControllerMessage = {
  type: "health",
  health: { status: "HEALTH_OK", checks: [] },
};
const NOT_CONTROLLER: ControllerMessage = { type: "notController" };

let fixture: ControllerFixture;
beforeEach(async () => {
  fixture = await ControllerFixture.open();
});

describe("ControllerClient", () => {
  test("sends to the leader and caches its address", async () => {
    let count = 0;
    await fixture.candidate(A, async () => {
      count += 1;
      return HEALTHY;
    });
    await fixture.candidate(B, async () => NOT_CONTROLLER);
    const client = fixture.createClient();
    expect(await fixture.until(client.request(REQUEST))).toEqual(HEALTHY);
    fixture.server.log.length = 0;
    await fixture.until(client.request(REQUEST));
    expect([count, fixture.server.log.filter((line) => line.startsWith("get"))]).toEqual([2, []]);
  });

  test("waits for a leader to be elected", async () => {
    const pending = fixture.createClient().request(REQUEST);
    pending.catch(() => {});
    await fixture.advanceClock(3_000);
    await fixture.candidate(A, async () => HEALTHY);
    expect(await fixture.until(pending)).toEqual(HEALTHY);
  });

  test("follows a change of leader after notController", async () => {
    let isDeposed = false;
    const first = await fixture.candidate(A, async () => (isDeposed ? NOT_CONTROLLER : HEALTHY));
    const senders: string[] = [];
    await fixture.candidate(B, async ({ from }) => {
      senders.push(from);
      return HEALTHY;
    });
    const client = fixture.createClient();
    await fixture.until(client.request(REQUEST));
    isDeposed = true;
    await fixture.until(first.election.stop());
    expect(await fixture.until(client.request(REQUEST))).toEqual(HEALTHY);
    expect(senders).toEqual(["client.test"]);
  });

  test("fails over from a dead leader once it has left the election", async () => {
    const first = await fixture.candidate(A, async () => HEALTHY);
    await fixture.candidate(B, async () => HEALTHY);
    const client = fixture.createClient();
    await fixture.until(client.request(REQUEST));
    await fixture.until(first.messenger.close(0));
    const pending = client.request(REQUEST);
    pending.catch(() => {});
    await fixture.advanceClock(4_000);
    await fixture.until(first.election.stop());
    expect(await fixture.until(pending)).toEqual(HEALTHY);
  });

  test("abandons an unresponsive leader as soon as another is elected", async () => {
    let isSilent = false;
    const first = await fixture.candidate(A, () =>
      isSilent ? new Promise(() => {}) : Promise.resolve(HEALTHY),
    );
    await fixture.candidate(B, async () => HEALTHY);
    const client = fixture.createClient();
    await fixture.until(client.request(REQUEST));
    isSilent = true;
    const startMs = fixture.clock.nowMs();
    const pending = client.request(REQUEST);
    pending.catch(() => {});
    await fixture.advanceClock(1_200);
    await fixture.until(first.election.stop());
    expect(await fixture.until(pending)).toEqual(HEALTHY);
    expect(fixture.clock.nowMs() - startMs).toBeLessThan(2_500);
  });

  test("retries after an attempt times out", async () => {
    let count = 0;
    await fixture.candidate(A, () => {
      count += 1;
      return count === 1 ? new Promise(() => {}) : Promise.resolve(HEALTHY);
    });
    const startMs = fixture.clock.nowMs();
    expect(await fixture.until(fixture.createClient().request(REQUEST))).toEqual(HEALTHY);
    expect(fixture.clock.nowMs() - startMs).toBeGreaterThanOrEqual(5_000);
    expect(count).toBe(2);
  });

  test("keeps trying through a coordinator outage", async () => {
    await fixture.candidate(A, async () => HEALTHY);
    const client = fixture.createClient();
    fixture.server.rejectsSessions = true;
    fixture.server.dropConnections();
    const pending = client.request(REQUEST);
    pending.catch(() => {});
    await fixture.advanceClock(5_000);
    fixture.server.rejectsSessions = false;
    expect(await fixture.until(pending)).toEqual(HEALTHY);
  });
});

describe("ControllerClient errors", () => {
  const failure = async (client = fixture.createClient(), timeoutMs = 2_000): Promise<unknown> =>
    fixture.until(client.request(REQUEST, { timeoutMs }).catch((error: unknown) => error));

  test("report that no controller is registered", async () => {
    expect(await failure()).toMatchObject({
      code: "TIMEOUT",
      message: expect.stringContaining("no controller is registered"),
    });
  });

  test("report the last attempt's error", async () => {
    const { messenger } = await fixture.candidate(A, async () => HEALTHY);
    await fixture.until(messenger.close(0));
    expect(await failure()).toMatchObject({
      code: "TIMEOUT",
      message: expect.stringMatching(/within 2000 ms: .*mon\.1/),
    });
  });

  test("are immediate if they are not transient", async () => {
    await fixture.candidate(A, () => Promise.reject(new ClusterError("STORE_FULL", "disk full")));
    const startMs = fixture.clock.nowMs();
    expect(await failure()).toMatchObject({ code: expect.not.stringMatching(/TIMEOUT/) });
    expect(fixture.clock.nowMs() - startMs).toBeLessThan(500);
  });
});

test("an undecodable election znode counts as no controller", async () => {
  const { election } = await fixture.candidate(A, async () => HEALTHY);
  fixture.server.change(election.ownPath ?? "", new Uint8Array([255, 1, 2]));
  const pending = fixture.createClient().request(REQUEST, { timeoutMs: 1_000 });
  await expect(fixture.until(pending)).rejects.toMatchObject({ code: "TIMEOUT" });
});
