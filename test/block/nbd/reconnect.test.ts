/** Invariant B1: the writes of an abandoned connection do not overwrite those of its successor. */
import { expect, onTestFinished, test, vi } from "vitest";
import { RESET_WAIT_MS } from "../../../block/nbd/barrier.ts";
import { MAX_PAYLOAD_SIZE } from "../../../block/nbd/exports.ts";
import { COMMAND } from "../../../block/nbd/protocol.ts";
import { Latch } from "../../../cluster/base/waiters.ts";
import { MAX_STALL_MS } from "../../../cluster/net/budget.ts";
import { CLOSED } from "./nbd-client.ts";
import { startServer, until } from "./server-fixture.ts";

const { read, write, flush } = COMMAND;
/** Too large for the memory that is reserved for an idle connection. */
const OLD = Buffer.alloc(40_000, "old");
const NEW = Buffer.from("new");

async function setUp() {
  const fixture = await startServer();
  const { server, clock, open } = fixture;
  const [observer, old] = [await open(), await open()];
  await old.write(0, Buffer.from("..."));
  const advanceUntil = async (promise: Promise<unknown>, stepMs = RESET_WAIT_MS) => {
    const done = vi.fn();
    promise.then(done, done);
    await until(() => {
      clock.advance(stepMs);
      expect(done).toHaveBeenCalled();
    });
    await promise;
  };
  return {
    ...fixture,
    old,
    advanceUntil,
    /** Sends a write that waits for memory. Returns a function that frees the memory. */
    async sendPausedWrite() {
      const { budget } = server;
      const account = {
        principal: "other",
        stalledSinceMs: () => 0,
        close() {},
      };
      await until(() => expect(budget.tryAcquire(account, 2 * MAX_PAYLOAD_SIZE)).toBe(true));
      const waiting = vi.spyOn(budget, "wait");
      old.send({ command: write, data: OLD });
      await until(() => expect(waiting).toHaveBeenCalled());
      return () => budget.release(account, budget.heldBy(account));
    },
    /** Writes NEW on a new connection, and calls `unblock` once that could have finished. */
    async reconnect(unblock: () => void) {
      const written = (await open()).write(0, NEW);
      for (let count = 0; count < 10; count++) await observer.read(1 << 20, 1);
      unblock();
      await advanceUntil(written, 20);
    },
    async readBack() {
      await until(() => expect(server.budget.used).toBe(0));
      return (await observer.read(0, 3)).data.toString();
    },
  };
}

test("a new connection waits for a write that is paused ahead of a FIN", async () => {
  const { old, sendPausedWrite, reconnect, readBack } = await setUp();
  const freeMemory = await sendPausedWrite();
  old.close();
  await reconnect(freeMemory);
  expect(await readBack()).toBe("new");
});

test("a new connection waits for a closed connection's write in flight", async () => {
  const { objects, old, reconnect, readBack } = await setUp();
  const [started, delayed] = [new Latch(), new Latch()];
  const operate = objects.operate.bind(objects);
  vi.spyOn(objects, "operate").mockImplementation(async (address, steps, options) => {
    if (!started.isReleased && steps.some(({ type }) => type === "write")) {
      started.release();
      await delayed.released;
    }
    return await operate(address, steps, options);
  });
  old.send({ command: write, data: OLD });
  await started.released;
  old.close();
  await reconnect(delayed.release);
  expect(await readBack()).toBe("new");
});

test("drops a paused write after a TCP reset", async () => {
  const { old, sendPausedWrite, readBack } = await setUp();
  const freeMemory = await sendPausedWrite();
  await new Promise((resolve) => old.socket.resetAndDestroy().once("close", resolve));
  freeMemory();
  expect(await readBack()).toBe("...");
});

test.each([
  ["drops a stalled write once another server has attached the volume", true, "..."],
  ["keeps a stalled write if no other server has attached the volume", false, "old"],
])("%s", async (_, isAttached, expected) => {
  const { volumes, clock, open, sendPausedWrite, readBack } = await setUp();
  const freeMemory = await sendPausedWrite();
  if (isAttached) {
    const other = await volumes.attach({ name: "disk" });
    onTestFinished(() => other.close());
  }
  clock.advance(MAX_STALL_MS);
  // Opening a connection makes the server reread the record.
  await open();
  freeMemory();
  expect(await readBack()).toBe(expected);
});

test("closes an older connection that is stuck in a payload", async () => {
  const { open, old, advanceUntil } = await setUp();
  old.send({ command: write, length: 4, data: NEW });
  await advanceUntil((await open()).write(0, NEW));
  await expect(old.receive(1)).rejects.toThrow(CLOSED);
});

test("does not wait for the backlog of a live connection, or close it", async () => {
  const { server, open, advanceUntil } = await setUp();
  const busy = await open("disk", false);
  const request = { command: read, length: MAX_PAYLOAD_SIZE };
  busy.send(request, request);
  await advanceUntil(busy.receive(1));
  await advanceUntil((await open()).request({ command: flush }));
  expect(server.connectionCount).toBe(4);
});
