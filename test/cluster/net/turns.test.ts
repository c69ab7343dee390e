import { expect, test, vi } from "vitest";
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

test("new connections extend a turn, but cannot starve the queued requests", async () => {
  const iterations: (() => void)[] = [];
  const turns = new Turns({ ...realClock, nowMs: () => 0, soon: (next) => iterations.push(next) });
  for (let count = 0; count < MAX_STARTS_PER_TURN; count++) void turns.take("a");
  const start = vi.fn();
  void turns.take("a")?.then(start);
  let acceptCount = 0;
  for (; start.mock.calls.length === 0 && acceptCount < 100; acceptCount++) {
    turns.noteAccept();
    await Promise.resolve(iterations.shift()?.());
  }
  expect(acceptCount).toBe(16);
});
