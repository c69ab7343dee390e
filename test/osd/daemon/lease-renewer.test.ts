import { expect, test } from "vitest";
import { epoch, type OsdId, osdId } from "../../../cluster/base/ids.ts";
import { LeaseRenewer, RENEW_MS } from "../../../osd/daemon/lease-renewer.ts";
import { LEASE_MS, LeaseTable } from "../../../osd/daemon/leases.ts";

const MEMBERS = [osdId(1), osdId(2)];
const EPOCHS = { since: epoch(5), mapEpoch: epoch(5) };
const ROUND_TRIP_MS = 10;

class Fixture {
  nowMs = 0;
  readonly requested: OsdId[] = [];
  readonly #pending: ((granterEpoch: number | undefined) => void)[] = [];
  readonly renewer = new LeaseRenewer({
    leases: new LeaseTable(),
    clock: { nowMs: () => this.nowMs },
    request: async (osd) => {
      this.requested.push(osd);
      const granted = await new Promise<number | undefined>((resolve) => {
        this.#pending.push(resolve);
      });
      if (granted === undefined) return undefined;
      return { type: "leased", wallMs: 0, epoch: epoch(granted), persistedEpoch: epoch(granted) };
    },
  });

  /** Returns whether a read may respond at once. */
  read(): boolean {
    return this.renewer.use(MEMBERS, EPOCHS) > this.nowMs;
  }

  /** Ends the requests in flight, with a timeout if there is no epoch. */
  async respond(granterEpoch: number | undefined): Promise<void> {
    this.nowMs += ROUND_TRIP_MS;
    for (const resolve of this.#pending.splice(0)) resolve(granterEpoch);
    await new Promise(setImmediate);
  }
}

test("a read without a lease waits for one request per member, counted from its start", async () => {
  const fixture = new Fixture();
  expect(fixture.read()).toBe(false);
  const renewed = fixture.renewer.renew(MEMBERS);
  await fixture.respond(5);
  await renewed;
  expect(fixture.renewer.use(MEMBERS, EPOCHS)).toBe(LEASE_MS);
  expect(fixture.requested).toEqual(MEMBERS);
});

test("frequent reads renew their leases ahead, and never wait", async () => {
  const fixture = new Fixture();
  fixture.read();
  while (fixture.nowMs < 10 * RENEW_MS) {
    await fixture.respond(5);
    expect(fixture.read()).toBe(true);
  }
  expect(fixture.requested).toHaveLength(11 * MEMBERS.length);
});

test("reads do not repeat a renewal whose lease needs a newer map", async () => {
  const fixture = new Fixture();
  fixture.read();
  await fixture.respond(5);
  for (fixture.nowMs = RENEW_MS; fixture.nowMs < LEASE_MS; await fixture.respond(6))
    expect(fixture.read()).toBe(true);
  expect(fixture.requested).toHaveLength(2 * MEMBERS.length);
});

test("a timeout ends the wait without a lease, and the next renewal asks again", async () => {
  const fixture = new Fixture();
  const renewed = fixture.renewer.renew(MEMBERS);
  await fixture.respond(undefined);
  await renewed;
  expect(fixture.read()).toBe(false);
  void fixture.renewer.renew(MEMBERS);
  await fixture.respond(5);
  expect(fixture.read()).toBe(true);
});
