import { beforeEach, describe, expect, test } from "vitest";
import { epoch, peerName } from "../../../cluster/base/ids.ts";
import { sendFourLetterWord } from "../../../cluster/coordination/four-letter-word.ts";
import { PROBE_TIMEOUT_MS, type ProbeOutcome, probe } from "../../../cluster/coordination/probe.ts";
import type { ControllerMessage } from "../../../cluster/message/controller.ts";
import type { ByteStream } from "../../../cluster/net/stream.ts";
import { tcpNetwork } from "../../../cluster/net/tcp.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { FakeFourLetterServer } from "../../cli/commands/monitor/fake-four-letter-server.ts";
import { addressOf, ControllerFixture } from "../../controller/daemon/controller-fixture.ts";

describe("probe", () => {
  const PEER = peerName("osd.1");
  const SELF = peerName("osd.2");

  let fixture: ControllerFixture;
  let receivedRecords: Uint8Array[];
  beforeEach(async () => {
    receivedRecords = [];
    fixture = await ControllerFixture.open();
  });

  /** Runs a probe, and returns its outcome and duration. */
  async function runProbe(): Promise<{ outcome: ProbeOutcome; elapsedMs: number }> {
    const startMs = fixture.clock.nowMs();
    const outcome = await fixture.until(
      probe({
        peer: PEER,
        address: addressOf(PEER),
        nonce: 5,
        epoch: epoch(3),
        onResponse: ({ records }) => receivedRecords.push(...records),
        network: fixture.host(SELF),
        clock: fixture.clock,
        transport: fixture.messenger(SELF),
      }),
    );
    return { outcome, elapsedMs: fixture.clock.nowMs() - startMs };
  }

  async function listenWith(respond: () => Promise<ControllerMessage>): Promise<void> {
    const messenger = fixture.messenger(PEER, {
      handleRequest: async () => ({ message: await respond() }),
    });
    await fixture.until(messenger.listen(addressOf(PEER)));
  }

  test("a process that responds is alive", async () => {
    await listenWith(async () => ({ type: "probed", nonce: 5, wallMs: 0, records: [] }));
    const { outcome, elapsedMs } = await runProbe();
    expect(outcome).toBe("ok");
    expect(elapsedMs).toBeLessThan(100);
  });

  test("a response with another nonce counts as refused", async () => {
    await listenWith(async () => ({ type: "probed", nonce: 6, wallMs: 0, records: [] }));
    expect((await runProbe()).outcome).toBe("refused");
  });

  test("passes on the map incrementals in the response", async () => {
    const records = [Uint8Array.of(4), Uint8Array.of(5)];
    await listenWith(async () => ({ type: "probed", nonce: 5, wallMs: 0, records }));
    await runProbe();
    expect(receivedRecords.map((bytes) => [...bytes])).toEqual([[4], [5]]);
  });

  test("a closed port counts as refused", async () => {
    expect((await runProbe()).outcome).toBe("refused");
  });

  test("stops redialing after a refused connection", async () => {
    await runProbe();
    let dialCount = 0;
    const count = (stream: ByteStream): void => {
      dialCount += 1;
      stream.destroy();
    };
    await fixture.until(fixture.host(PEER).listen(addressOf(PEER), count));
    await fixture.advanceClock(20_000);
    expect(dialCount).toBe(0);
  });

  test("a process that accepts connections but does not respond times out", async () => {
    await listenWith(() => new Promise(() => {}));
    const { outcome, elapsedMs } = await runProbe();
    expect(outcome).toBe("timeout");
    expect(elapsedMs).toBeGreaterThanOrEqual(PROBE_TIMEOUT_MS);
    expect(elapsedMs).toBeLessThanOrEqual(2 * PROBE_TIMEOUT_MS);
  });

  test("an unexpected response type counts as a timeout", async () => {
    await listenWith(async () => ({ type: "notController" }));
    expect((await runProbe()).outcome).toBe("timeout");
  });

  test("an unreachable host is reported as a timeout within the time limit", async () => {
    await listenWith(async () => ({ type: "probed", nonce: 5, wallMs: 0, records: [] }));
    fixture.network.partition([[PEER], [SELF]], "symmetric");
    const { outcome, elapsedMs } = await runProbe();
    expect(outcome).toBe("timeout");
    expect(elapsedMs).toBeLessThanOrEqual(2 * PROBE_TIMEOUT_MS + 1);
  });
});

describe("sendFourLetterWord", () => {
  const LONG_MS = 20_000;

  const send = (address: string, word: string, timeoutMs: number) =>
    sendFourLetterWord(address, word, { network: tcpNetwork, clock: realClock, timeoutMs });

  test("returns everything received until the connection closes", async () => {
    const server = await FakeFourLetterServer.start("you said %s");
    expect(await send(server.address, "srvr", LONG_MS)).toEqual({ text: "you said srvr" });
    await server.stop();
  });

  test("reports a refused connection immediately", async () => {
    const server = await FakeFourLetterServer.start("");
    const { address } = server;
    await server.stop();
    expect(await send(address, "srvr", LONG_MS)).toEqual({ problem: "connection refused" });
  });

  test("times out on a silent server", async () => {
    const server = await FakeFourLetterServer.start(undefined);
    expect(await send(server.address, "srvr", 100)).toEqual({
      problem: "no response within 100 ms",
    });
    await server.stop();
  });

  test("stops reading an oversized response", async () => {
    const server = await FakeFourLetterServer.start("x".repeat(1 << 20));
    const response = await send(server.address, "srvr", LONG_MS);
    expect("text" in response && response.text.length).toBeLessThan(1 << 18);
    await server.stop();
  });

  test("reports an invalid address", async () => {
    await expect(send("no address", "srvr", LONG_MS)).resolves.toMatchObject({
      problem: expect.stringContaining("no address"),
    });
  });
});
