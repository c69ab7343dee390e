/** Buffer reuse (invariant R19), on real sockets with more data than the kernel accepts at once. */
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { withInProcessStreams } from "../../../cluster/net/in-process-network.ts";
import { tcpNetwork } from "../../../cluster/net/tcp.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { cachedXxh64, freshXxh64, xxh64 } from "../../../cluster/wire/checksum.ts";
import { allocatePayload, recyclePayload } from "../../../cluster/wire/payload-pool.ts";
import { sendStream } from "../../../gateway/http/server.ts";
import { UNLIMITED_TICKET } from "../../../gateway/ticket.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { A, B, MessengerFixture, note } from "../net/messenger-fixture.ts";

const MIB = 1 << 20;
const PART_SIZE = 8 * MIB;

/** Overwrites each part as soon as the pool offers it again. */
async function expectReuseAfterSend(transfer: (parts: Uint8Array[]) => Promise<Uint8Array>) {
  const parts = [1, 2].map((value) => allocatePayload(PART_SIZE).fill(value));
  const expected = Buffer.concat(parts);
  const unreleased = new Set(parts.map(({ buffer }) => buffer));
  const overwrite = () => {
    for (const reused of parts.map(() => allocatePayload(PART_SIZE)))
      if (unreleased.delete(reused.buffer)) reused.fill(0);
    return unreleased.size === 0;
  };
  const released = waitFor("the buffers are recycled", overwrite, { intervalMs: 1 });
  const [received] = await Promise.all([transfer(parts), released]);
  expect(expected.equals(received)).toBe(true);
}

test.each([
  ["over TCP", tcpNetwork],
  ["within a process", withInProcessStreams(tcpNetwork, realClock)],
])("a connection recycles a response only after sending it %s", async (_, network) => {
  const fixture = new MessengerFixture();
  const real = { network, clock: realClock };
  const [a, b] = [fixture.member(A, {}, real), fixture.member(B, {}, real)];
  onTestFinished(() => a.messenger.close(0).then(() => b.messenger.close(0)));
  a.messenger.route(B, await b.messenger.listen("127.0.0.1:0"));
  await expectReuseAfterSend(async (payload) => {
    b.handleRequest = async () => ({ payload, ...note("data") });
    return (await a.messenger.request(B, { allowsUnverified: true, ...note("read") })).payload;
  });
});

test("a gateway recycles a stripe only after sending it", async () => {
  await expectReuseAfterSend(async (parts) => {
    async function* read() {
      yield* parts;
    }
    const response = { status: 200, headers: ["connection", "close"], body: read() };
    const server = createServer(
      (_, out) => void sendStream(out, response, UNLIMITED_TICKET, undefined),
    );
    onTestFinished(() => void server.close());
    await once(server.listen(0, "127.0.0.1"), "listening");
    const received = await fetch(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
    return new Uint8Array(await received.arrayBuffer());
  });
});

test("a reused buffer has no cached checksum, and its former owner cannot recycle it", () => {
  const first = allocatePayload(MIB).fill(1);
  freshXxh64(first);
  recyclePayload(first);
  const second = allocatePayload(MIB).fill(2);
  expect([second.buffer === first.buffer, cachedXxh64(second)]).toEqual([true, xxh64(second)]);
  recyclePayload(first);
  expect(allocatePayload(MIB).buffer === first.buffer).toBe(false);
});

test("the pool keeps at most 16 MiB", () => {
  const allocate = () => Array.from({ length: 6 }, () => allocatePayload(4 * MIB));
  const payloads = allocate();
  payloads.forEach(recyclePayload);
  const buffers = new Set(payloads.map(({ buffer }) => buffer));
  expect(allocate().filter(({ buffer }) => buffers.has(buffer)).length).toBe(4);
});
