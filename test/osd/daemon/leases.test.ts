import fc from "fast-check";
import { describe, expect, test } from "vitest";
import { epoch, osdId } from "../../../cluster/base/ids.ts";
import { GRANT_MS, LEASE_MS, LeaseBook } from "../../../osd/daemon/leases.ts";
import { osdIds } from "../../cluster/map/world.ts";

describe("a primary may read", () => {
  const until = (book: LeaseBook, since: number, mapEpoch: number, ...members: number[]): number =>
    book.untilMs(osdIds(members), { since: epoch(since), mapEpoch: epoch(mapEpoch) });

  test("until the first of its members takes that back", () => {
    const book = new LeaseBook();
    book.took(osdId(1), 100, seen(5));
    expect(until(book, 5, 5, 1, 2)).toBe(0);
    book.took(osdId(2), 50, seen(5));
    expect(until(book, 5, 5, 1, 2)).toBe(50 + LEASE_MS);
  });

  test("by no lease from before its interval, nor by one of a map that it has not seen", () => {
    const book = new LeaseBook();
    book.took(osdId(1), 100, seen(5));
    expect(until(book, 6, 6, 1)).toBe(0);
    book.took(osdId(1), 200, seen(7));
    expect(until(book, 6, 6, 1)).toBe(0);
    // The one before still counts while the new map is on its way.
    expect(until(book, 5, 6, 1)).toBe(100 + LEASE_MS);
    expect(until(book, 5, 7, 1)).toBe(200 + LEASE_MS);
  });
});

/** A clock that began at some time, and runs a bit fast or slow. */
interface SkewedClock {
  readonly offsetMs: number;
  readonly rate: number;
}
const clock: fc.Arbitrary<SkewedClock> = fc.record({
  offsetMs: fc.double({ min: 0, max: 1e9, noNaN: true }),
  rate: fc.double({ min: 0.99, max: 1.01, noNaN: true }),
});
const shown = ({ offsetMs, rate }: SkewedClock, realMs: number): number => offsetMs + realMs * rate;

const seen = (of: number) => ({ epoch: epoch(of), saved: epoch(of - 1) });

test("no old primary reads any more when the next one begins, whatever their clocks and the delays", () => {
  const delay = fc.double({ min: 0, max: 3_000, noNaN: true });
  const renewal = fc.record({ pauseMs: delay, thereMs: delay, backMs: delay });
  fc.assert(
    fc.property(
      fc.array(renewal, { minLength: 1, maxLength: 6 }),
      fc.tuple(clock, clock, clock),
      fc.record({ mapMs: delay, askMs: delay, answerMs: delay }),
      (renewals, [ofOld, ofReplica, ofNew], { mapMs, askMs, answerMs }) => {
        const [old, replica] = [new LeaseBook(), new LeaseBook()];
        const [oldId, replicaId] = [osdId(1), osdId(2)];
        // In epoch 6 the replica follows another primary; the old one does not hear of it.
        const movedMs = mapMs * 2;
        let [askedMs, lastReadMs] = [0, 0];
        for (const { pauseMs, thereMs, backMs } of renewals) {
          askedMs += pauseMs;
          const grantedMs = askedMs + thereMs;
          const isMoved = grantedMs >= movedMs;
          if (!isMoved) replica.grant(oldId, shown(ofReplica, grantedMs));
          old.took(replicaId, shown(ofOld, askedMs), seen(isMoved ? 6 : 5));
          const until = old.untilMs([replicaId], { since: epoch(5), mapEpoch: epoch(5) });
          // The old primary reads at the last moment that its clock allows, if it knows of the lease by then.
          const endMs = (until - ofOld.offsetMs) / ofOld.rate;
          if (grantedMs + backMs < endMs) lastReadMs = Math.max(lastReadMs, endMs);
        }
        const heardMs = movedMs + askMs;
        const leftMs = Math.max(0, replica.grantedUntilMs(oldId) - shown(ofReplica, heardMs));
        // As the new primary counts, from when it has the answer.
        const beginMs = heardMs + answerMs + leftMs / ofNew.rate;
        expect(beginMs).toBeGreaterThanOrEqual(lastReadMs);
      },
    ),
    { numRuns: 2_000 },
  );
  expect(GRANT_MS).toBeGreaterThan(LEASE_MS);
});

test("what all have on their disks is what the last of them has", () => {
  const book = new LeaseBook();
  book.took(osdId(1), 0, seen(9));
  expect(book.savedBy([osdId(1), osdId(2)])).toBe(0);
  book.took(osdId(2), 0, seen(7));
  expect(book.savedBy([osdId(1), osdId(2)])).toBe(6);
});
