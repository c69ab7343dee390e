import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { epoch, osdId } from "../../../cluster/base/ids.ts";
import { GRANT_MS, LEASE_MS, LeaseTable } from "../../../osd/daemon/leases.ts";
import { osdIds } from "../../cluster/map/placement-fixture.ts";

describe("a primary's read lease", () => {
  const until = (
    leases: LeaseTable,
    since: number,
    mapEpoch: number,
    ...members: number[]
  ): number => leases.untilMs(osdIds(members), { since: epoch(since), mapEpoch: epoch(mapEpoch) });

  test("ends with the earliest lease among its replicas", () => {
    const leases = new LeaseTable();
    leases.recordLease(osdId(1), 100, leaseAt(5));
    expect(until(leases, 5, 5, 1, 2)).toBe(0);
    leases.recordLease(osdId(2), 50, leaseAt(5));
    expect(until(leases, 5, 5, 1, 2)).toBe(50 + LEASE_MS);
  });

  test("ignores leases granted before its interval or in an epoch that it has not received", () => {
    const leases = new LeaseTable();
    leases.recordLease(osdId(1), 100, leaseAt(5));
    expect(until(leases, 6, 6, 1)).toBe(0);
    leases.recordLease(osdId(1), 200, leaseAt(7));
    expect(until(leases, 6, 6, 1)).toBe(0);
    // The previous lease remains valid until the new map arrives.
    expect(until(leases, 5, 6, 1)).toBe(100 + LEASE_MS);
    expect(until(leases, 5, 7, 1)).toBe(200 + LEASE_MS);
  });
});

/** A clock with an offset and a slight drift. */
interface SkewedClock {
  readonly offsetMs: number;
  readonly rate: number;
}
const clock: fc.Arbitrary<SkewedClock> = fc.record({
  offsetMs: fc.double({ min: 0, max: 1e9, noNaN: true }),
  rate: fc.double({ min: 0.99, max: 1.01, noNaN: true }),
});
const readClock = ({ offsetMs, rate }: SkewedClock, realMs: number): number =>
  offsetMs + realMs * rate;

const leaseAt = (number: number) => ({ epoch: epoch(number), persistedEpoch: epoch(number - 1) });

test("the old primary stops reading before the new one starts, for any drift and delay", async () => {
  const delay = fc.double({ min: 0, max: 3_000, noNaN: true });
  const renewal = fc.record({ pauseMs: delay, requestDelayMs: delay, responseDelayMs: delay });
  await fc.assert(
    fc.property(
      fc.array(renewal, { minLength: 1, maxLength: 6 }),
      fc.tuple(clock, clock, clock),
      fc.record({ mapDelayMs: delay, queryDelayMs: delay, infoDelayMs: delay }),
      (renewals, [oldClock, replicaClock, newClock], { mapDelayMs, queryDelayMs, infoDelayMs }) => {
        const [old, replica] = [new LeaseTable(), new LeaseTable()];
        const [oldId, replicaId] = [osdId(1), osdId(2)];
        // In epoch 6 the PG has a new primary. The old primary never receives that epoch.
        const movedAtMs = mapDelayMs * 2;
        let [requestedAtMs, lastReadAtMs] = [0, 0];
        for (const { pauseMs, requestDelayMs, responseDelayMs } of renewals) {
          requestedAtMs += pauseMs;
          const grantedAtMs = requestedAtMs + requestDelayMs;
          const isMoved = grantedAtMs >= movedAtMs;
          if (!isMoved) replica.grant(oldId, readClock(replicaClock, grantedAtMs));
          old.recordLease(replicaId, readClock(oldClock, requestedAtMs), leaseAt(isMoved ? 6 : 5));
          const until = old.untilMs([replicaId], { since: epoch(5), mapEpoch: epoch(5) });
          // The old primary reads at the last moment its clock allows, provided the lease has
          // arrived.
          const endMs = (until - oldClock.offsetMs) / oldClock.rate;
          if (grantedAtMs + responseDelayMs < endMs) lastReadAtMs = Math.max(lastReadAtMs, endMs);
        }
        const queriedAtMs = movedAtMs + queryDelayMs;
        const remainingMs = Math.max(
          0,
          replica.grantedUntilMs(oldId) - readClock(replicaClock, queriedAtMs),
        );
        // The new primary starts to wait out the old lease when it receives the replica's PG info.
        const activeAtMs = queriedAtMs + infoDelayMs + remainingMs / newClock.rate;
        expect(activeAtMs).toBeGreaterThanOrEqual(lastReadAtMs);
      },
    ),
    { numRuns: 2_000 },
  );
  expect(GRANT_MS).toBeGreaterThan(LEASE_MS);
});

test("minPersistedEpoch returns the minimum persisted epoch of the members", () => {
  const leases = new LeaseTable();
  leases.recordLease(osdId(1), 0, leaseAt(9));
  expect(leases.minPersistedEpoch([osdId(1), osdId(2)])).toBe(0);
  leases.recordLease(osdId(2), 0, leaseAt(7));
  expect(leases.minPersistedEpoch([osdId(1), osdId(2)])).toBe(6);
});
