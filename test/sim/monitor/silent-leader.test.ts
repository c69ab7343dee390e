/** An idle follower skips ticks, which must not delay the election after its leader falls silent. */
import { expect, test } from "vitest";
import { MonitorFixture } from "./fixture.ts";

const TRIALS = 61;
/** The earlier of two timeouts between 600 and 1,200 ms has a median of 776 ms. */
const MAX_MEDIAN_MS = 800;

async function measureFailoverMs(idleMs: number): Promise<number> {
  const fixture = await MonitorFixture.start(3);
  await fixture.run(idleMs);
  const [leader = 0, ...followers] = fixture.membersLeaderFirst();
  for (const follower of followers) fixture.dropMessages(leader, follower);
  const startMs = fixture.clock.nowMs();
  await fixture.until(() => followers.some((node) => fixture.isLeader(node)));
  return fixture.clock.nowMs() - startMs;
}

test("a silent leader is replaced as soon as an election timeout ends", async () => {
  const durations: number[] = [];
  for (let trial = 0; trial < TRIALS; trial++)
    durations.push(await measureFailoverMs(500 + 53 * trial));
  const medianMs = durations.sort((left, right) => left - right)[Math.floor(TRIALS / 2)];
  expect(medianMs).toBeLessThan(MAX_MEDIAN_MS);
});
