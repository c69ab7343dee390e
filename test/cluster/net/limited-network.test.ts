import { setImmediate } from "node:timers/promises";
import { expect, test } from "vitest";
import { limitConnections, MAX_DIALS_PER_ADDRESS } from "../../../cluster/net/limited-network.ts";
import { tcpNetwork } from "../../../cluster/net/tcp.ts";

test("queues dials per address, starts the newest first, and drops cancelled ones", async () => {
  const started = new Set<AbortSignal>();
  const network = limitConnections({
    ...tcpNetwork,
    connect: (_address, signal) =>
      new Promise((_, reject) => {
        started.add(signal);
        signal.addEventListener("abort", reject);
      }),
  });
  const dial = (address = "osd:1") => {
    const end = new AbortController();
    const failure = network.connect(address, end.signal).catch((error: unknown) => error);
    return { end, failure, hasStarted: () => started.has(end.signal) };
  };
  const running = Array.from({ length: MAX_DIALS_PER_ADDRESS }, () => dial());
  const queued = [dial(), dial(), dial()] as const;
  expect(dial("osd:2").hasStarted()).toBe(true);
  queued[2].end.abort();
  expect(await queued[2].failure).toMatchObject({ code: "UNREACHABLE" });
  running[0]?.end.abort();
  await setImmediate();
  expect(queued.map((each) => each.hasStarted())).toEqual([false, true, false]);
  for (const { end } of running) end.abort();
  await setImmediate();
  expect([queued[0].hasStarted(), dial().hasStarted()]).toEqual([true, true]);
});
