import { expect, test } from "vitest";
import { MAX_STARTS_PER_TURN, Turns } from "../../../cluster/net/turns.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";

test("principals take turns, however many requests each has queued", async () => {
  const turns = new Turns({ ...realClock, nowMs: () => 0 });
  const started: string[] = [];
  const requests = [..."a".repeat(100), ..."b".repeat(2 * MAX_STARTS_PER_TURN)];
  await Promise.all(
    requests.map(async (principal) => {
      await turns.take(principal);
      started.push(principal);
    }),
  );
  expect(started.lastIndexOf("b") + 1).toBe(4 * MAX_STARTS_PER_TURN);
});
