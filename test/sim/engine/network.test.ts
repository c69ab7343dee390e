import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import type { ClusterErrorCode } from "../../../cluster/base/error.ts";
import type { PeerName } from "../../../cluster/base/ids.ts";
import { createPrng, randomInt } from "../../../cluster/base/prng.ts";
import { IDLE_TIMEOUT_MS } from "../../../cluster/net/framed-stream.ts";
import { NO_NETWORK_FAULTS } from "./channel.ts";
import {
  A,
  B,
  C,
  createConnectedPair,
  createPair,
  NetworkFixture,
  note,
  SETTLED_MS,
  TestPeer,
  trackOutcome,
} from "./network-fixture.ts";

describe("messages", () => {
  test("are delivered with a copy of their payload", async () => {
    const received: Uint8Array[] = [];
    const { fixture, left } = createPair({
      receive: ({ payload }) => {
        received.push(payload);
      },
    });
    const payload = utf8("bytes");
    expect(left.transport.send(B, { ...note("hello"), payload })).toBe(true);
    expect(left.transport.send(B, { ...note("parts"), payload: [utf8("a"), utf8("b")] })).toBe(
      true,
    );
    payload.fill(0);
    await fixture.runFor(SETTLED_MS);
    expect(received).toEqual([utf8("bytes"), utf8("ab")]);
  });

  test("use per-path delays in preference to the network-wide setting", async () => {
    const { fixture, left, right } = createPair();
    fixture.network.setFaults(
      { ...NO_NETWORK_FAULTS, delayMsMin: 500, delayMsMean: 0 },
      { from: A, to: B },
    );
    fixture.network.setFaults(NO_NETWORK_FAULTS);
    left.transport.send(B, note("slow"));
    await fixture.runFor(499);
    expect(right.messages).toEqual([]);
    await fixture.runFor(2);
    expect(right.messages).toEqual([`${A} slow`]);
  });

  test("cannot be sent without a route until the peer has connected", async () => {
    const { fixture, left, right } = createPair();
    expect(right.transport.send(A, note("too early"))).toBe(false);
    const early = trackOutcome(right.transport.request(A, note("too early")));
    left.transport.send(B, note("hello"));
    expect(right.transport.send(A, note("still too early"))).toBe(false);
    await fixture.runFor(100);
    expect(right.transport.send(A, note("back"))).toBe(true);
    await fixture.runFor(100);
    expect(early.outcome).toBe("UNREACHABLE");
    expect(left.messages).toEqual([`${B} back`]);
  });

  test("an address change closes the connection on both sides", async () => {
    const { fixture, left, right } = createPair();
    left.transport.send(B, note("one"));
    await fixture.runFor(100);
    left.transport.route(B, "b:2");
    await fixture.runFor(100);
    expect(left.events).toEqual([`${B} up`, `${B} down, the peer's address changed`]);
    expect(right.events).toEqual([`${A} up`, `${A} one`, `${A} down, the peer's address changed`]);
    left.transport.send(B, note("two"));
    await fixture.runFor(100);
    expect(right.messages).toEqual([`${A} one`, `${A} two`]);
  });
});

describe("partitions", () => {
  const deliveries = async (mode: "symmetric" | "one-way"): Promise<string[]> => {
    const { fixture, left, right } = createPair();
    const third = new TestPeer(fixture, C);
    left.transport.route(C, "c:1");
    left.transport.send(B, note("before"));
    await fixture.runFor(100);
    fixture.network.partition([[A], [B]], mode);
    left.transport.send(B, note("there"));
    right.transport.send(A, note("back"));
    left.transport.send(C, note("elsewhere"));
    await fixture.runFor(100);
    fixture.network.heal();
    left.transport.send(B, note("after"));
    await fixture.runFor(100);
    return [...right.messages, ...left.messages, ...third.messages];
  };

  test("symmetric: blocks only traffic between the groups", async () => {
    expect(await deliveries("symmetric")).toEqual([`${A} before`, `${A} after`, `${A} elsewhere`]);
  });

  test("one-way: blocks only traffic from earlier to later groups", async () => {
    expect(await deliveries("one-way")).toEqual([
      `${A} before`,
      `${A} after`,
      `${B} back`,
      `${A} elsewhere`,
    ]);
  });

  test("drop packets that are already in flight", async () => {
    const { fixture, left, right } = createPair({ delayMsMin: 10 });
    left.transport.send(B, note("in flight"));
    await fixture.runFor(5);
    fixture.network.partition([[A], [B]], "symmetric");
    await fixture.runFor(100);
    expect(right.events).toEqual([]);
  });

  test.each(["symmetric", "one-way"] as const)(
    "%s: a long partition closes the connection",
    async (mode) => {
      const { fixture, left, right } = await createConnectedPair();
      fixture.network.partition([[A], [B]], mode);
      const request = trackOutcome(left.transport.request(B, note("?")));
      await fixture.runFor(IDLE_TIMEOUT_MS - 1);
      expect(request.outcome).toBe("pending");
      await fixture.runFor(2);
      expect(request.outcome).toBe("CONNECTION_LOST");
      const reason = `no data received for ${IDLE_TIMEOUT_MS} ms`;
      expect(left.events.at(-1)).toBe(`${B} down, ${reason}`);
      expect(right.events.at(-1)).toBe(`${A} down, ${reason}`);
    },
  );

  test("a short partition leaves the connection open", async () => {
    const { fixture, left } = await createConnectedPair();
    fixture.network.partition([[A], [B]], "symmetric");
    await fixture.runFor(IDLE_TIMEOUT_MS - 1);
    fixture.network.heal();
    await fixture.runFor(SETTLED_MS);
    expect(left.events).toEqual([`${B} up`]);
  });

  test("a connection attempt across an existing partition times out", async () => {
    const { fixture, left, right } = createPair();
    fixture.network.partition([[A], [B]], "symmetric");
    const request = trackOutcome(left.transport.request(B, note("?")));
    await fixture.runFor(IDLE_TIMEOUT_MS + 1);
    expect(request.outcome).toBe("CONNECTION_LOST");
    expect([...left.events, ...right.events]).toEqual([]);
  });
});

describe("connecting to a peer that is not running", () => {
  test.each([
    ["is refused soon after a partition heals", 1_500, 2_100],
    ["times out if the partition persists", 60_000, IDLE_TIMEOUT_MS + 100],
  ])("%s", async (_what, healedAtMs, detectedAtMs) => {
    const fixture = new NetworkFixture();
    const left = new TestPeer(fixture, A);
    left.transport.route(B, "b:1");
    fixture.network.partition([[A], [B]], "symmetric");
    fixture.scheduler.at(healedAtMs, () => fixture.network.heal());
    const request = trackOutcome(left.transport.request(B, note("?")));
    await fixture.runFor(detectedAtMs - 200);
    expect(request.outcome).toBe("pending");
    await fixture.runFor(200);
    expect(request.outcome).toBe("UNREACHABLE");
    await fixture.runFor(SETTLED_MS);
    const right = new TestPeer(fixture, B);
    left.transport.send(B, note("hello"));
    await fixture.runFor(100);
    expect(right.messages).toEqual([`${A} hello`]);
  });
});

describe("clogs and resets", () => {
  test("a clog holds packets and releases them in order", async () => {
    const { fixture, left, right } = createPair();
    left.transport.send(B, note("in flight"));
    fixture.network.clog(A, B, 1_000);
    for (const text of ["1", "2", "3"]) left.transport.send(B, note(text));
    await fixture.runFor(999);
    expect(right.events).toEqual([]);
    left.transport.send(B, note("4"));
    await fixture.runFor(100);
    expect(right.messages).toEqual(["in flight", "1", "2", "3", "4"].map((text) => `${A} ${text}`));
  });

  test("a packet that arrives just as a clog ends follows the held packets", async () => {
    const { fixture, left, right } = createPair({ delayMsMin: 10, delayMsMean: 0 });
    fixture.network.clog(A, B, 20);
    fixture.scheduler.at(10, () => left.transport.send(B, note("second")));
    left.transport.send(B, note("first"));
    await fixture.runFor(100);
    expect(right.messages).toEqual([`${A} first`, `${A} second`]);
  });

  test("a clog can be extended, and healing ends it", async () => {
    const { fixture, left, right } = createPair();
    left.transport.send(B, note("held"));
    fixture.network.clog(A, B, 1_000);
    await fixture.runFor(500);
    fixture.network.clog(A, B, 30_000);
    await fixture.runFor(10_000);
    expect(right.messages).toEqual([]);
    fixture.network.heal();
    await fixture.runFor(1);
    expect(right.messages).toEqual([`${A} held`]);
  });

  test("a reset drops in-flight packets in both directions and notifies both sides", async () => {
    const { fixture, left, right } = await createConnectedPair({ delayMsMin: 10 });
    left.transport.send(B, note("lost"));
    right.transport.send(A, note("lost"));
    const request = trackOutcome(left.transport.request(B, note("?")));
    fixture.network.reset(B, A);
    await fixture.runFor(1_000);
    expect(request).toEqual({ outcome: "CONNECTION_LOST", count: 1 });
    expect(left.events).toEqual([`${B} up`, `${B} down, connection reset`]);
    expect(right.events).toEqual([`${A} up`, `${A} hello`, `${A} down, connection reset`]);
  });

  test("losing the connection aborts running handlers", async () => {
    const signals: AbortSignal[] = [];
    const { fixture, left } = createPair({
      handleRequest: (_received, { signal }) => {
        signals.push(signal);
        return new Promise(() => {});
      },
    });
    left.transport.request(B, note("?")).catch(() => {});
    await fixture.runFor(100);
    fixture.network.reset(A, B);
    expect(signals.map((each) => each.aborted)).toEqual([true]);
  });
});

describe("crashes", () => {
  test("messages sent to a crashed process do not reach its next incarnation", async () => {
    const { fixture, left } = createPair({ delayMsMin: 10 });
    left.transport.send(B, note("to the first"));
    await fixture.runFor(5);
    fixture.network.detach(B);
    const second = new TestPeer(fixture, B);
    await fixture.runFor(1_000);
    expect(second.events).toEqual([]);
    left.transport.send(B, note("to the second"));
    await fixture.runFor(1_000);
    expect(second.messages).toEqual([`${A} to the second`]);
  });

  test("messages sent before a crash are still delivered", async () => {
    const { fixture, left, right } = createPair({ delayMsMin: 10 });
    left.transport.send(B, note("final message"));
    await fixture.runFor(5);
    fixture.network.detach(A);
    await fixture.runFor(1_000);
    expect(right.events).toEqual([`${A} up`, `${A} final message`, `${A} down, connection reset`]);
  });

  test.each([
    ["reset" as const, 100, "connection reset"],
    ["silence" as const, IDLE_TIMEOUT_MS + 100, `no data received for ${IDLE_TIMEOUT_MS} ms`],
  ])("peers detect a crash with %s within %d ms", async (mode, detectionMs, reason) => {
    const { fixture, left, right } = createPair({ handleRequest: () => new Promise(() => {}) });
    const request = trackOutcome(left.transport.request(B, note("?")));
    await fixture.runFor(100);
    const crashedPeersRequest = trackOutcome(right.transport.request(A, note("?")));
    fixture.network.detach(B, mode);
    await fixture.runFor(detectionMs);
    expect(request.outcome).toBe("CONNECTION_LOST");
    expect(left.events).toEqual([`${B} up`, `${B} down, ${reason}`]);
    await fixture.runFor(SETTLED_MS);
    expect(crashedPeersRequest.outcome).toBe("pending");
    expect(right.events).toEqual([`${A} up`]);
  });

  test("after a silent crash, the restarted process resets the stale connection", async () => {
    const { fixture, left } = await createConnectedPair();
    fixture.network.detach(B, "silence");
    left.transport.send(B, note("lost"));
    await fixture.runFor(100);
    expect(left.events).toEqual([`${B} up`]);
    const second = new TestPeer(fixture, B);
    left.transport.send(B, note("to the first"));
    await fixture.runFor(100);
    expect(left.events).toEqual([`${B} up`, `${B} down, connection reset`]);
    left.transport.send(B, note("to the second"));
    await fixture.runFor(100);
    expect(second.messages).toEqual([`${A} to the second`]);
  });

  test("a reset lost in a short partition is detected by the idle timeout", async () => {
    const { fixture, left } = await createConnectedPair();
    fixture.network.partition([[A], [B]], "symmetric");
    fixture.network.detach(B);
    fixture.network.heal();
    await fixture.runFor(IDLE_TIMEOUT_MS + 1);
    expect(left.events).toEqual([
      `${B} up`,
      `${B} down, no data received for ${IDLE_TIMEOUT_MS} ms`,
    ]);
  });

  test("a restarted peer's connection closes the old one before it is reported up", async () => {
    const { fixture, left, right } = createPair();
    left.transport.send(B, note("one"));
    await fixture.runFor(100);
    fixture.network.detach(A, "silence");
    const successor = new TestPeer(fixture, A);
    successor.transport.route(B, "b:1");
    successor.transport.send(B, note("two"));
    await fixture.runFor(SETTLED_MS);
    expect(right.events).toEqual([
      `${A} up`,
      `${A} one`,
      `${A} down, replaced by a newer connection`,
      `${A} up`,
      `${A} two`,
    ]);
  });
});

/**
 * Runs three processes that exchange messages under random faults. Returns the trace and request
 * outcomes.
 */
async function runRandomTraffic(seed: number): Promise<{ records: string[]; outcomes: string[] }> {
  const fixture = new NetworkFixture(
    {
      delayMsMean: 2,
      tailChance: 0.05,
      tailMsMean: 200,
      lossChance: 0.05,
      duplicateChance: 0.1,
      inOrder: seed % 2 === 0,
    },
    seed,
  );
  const prng = createPrng(seed + 1_000);
  const names = [A, B, C];
  const peers = new Map(names.map((name) => [name, new TestPeer(fixture, name)]));
  const outcomes: { outcome: string; count: number }[] = [];
  const addRoutes = (name: PeerName): void => {
    for (const other of names) {
      if (other !== name) peers.get(name)?.transport.route(other, "x:1");
    }
  };
  names.forEach(addRoutes);
  const abandoned = new Set<{ outcome: string; count: number }>();
  const runStep = (step: number): void => {
    const from = names[step % 3] as PeerName;
    const to = names[(step + 1 + randomInt(prng, 2)) % 3] as PeerName;
    const sender = peers.get(from);
    sender?.transport.send(to, note(`${step}`));
    const request = sender?.transport.request(to, note(`${step}`), { timeoutMs: 1_000 });
    const tracked = request && trackOutcome(request);
    if (tracked !== undefined) outcomes.push(tracked);
    const action = randomInt(prng, 40);
    if (action === 0) fixture.network.partition([[from], [to]], step % 2 ? "symmetric" : "one-way");
    else if (action === 1) fixture.network.heal();
    else if (action === 2) fixture.network.reset(from, to);
    else if (action === 3) fixture.network.clog(from, to, fixture.scheduler.nowMs + 300);
    else if (action === 4) {
      for (const each of outcomes) if (each.outcome === "pending") abandoned.add(each);
      fixture.network.detach(from, step % 2 ? "reset" : "silence");
      peers.set(from, new TestPeer(fixture, from));
      addRoutes(from);
    }
  };
  for (let step = 0; step < 300; step++) fixture.scheduler.at(step * 20, () => runStep(step));
  await fixture.runFor(SETTLED_MS);
  for (const each of outcomes) {
    expect(each.count).toBe(each.outcome === "pending" ? 0 : 1);
    expect(each.outcome === "pending" && !abandoned.has(each)).toBe(false);
  }
  return { records: fixture.records, outcomes: outcomes.map(({ outcome }) => outcome) };
}

describe("random traffic under random faults", () => {
  test("every request settles at most once, and every kind of outcome occurs", async () => {
    const outcomes = new Set<string>();
    for (let seed = 1; seed <= 8; seed++) {
      for (const outcome of (await runRandomTraffic(seed)).outcomes)
        outcomes.add(outcome.replace(/\d+/, "N"));
    }
    const expected: (ClusterErrorCode | "pending" | "re: N")[] = [
      "CONNECTION_LOST",
      "TIMEOUT",
      "pending",
      "re: N",
    ];
    expect([...outcomes].toSorted()).toEqual(expected);
  });

  test("the trace is determined by the seed", async () => {
    const first = await runRandomTraffic(3);
    expect(first.records.length).toBeGreaterThan(500);
    expect((await runRandomTraffic(3)).records).toEqual(first.records);
    expect((await runRandomTraffic(4)).records).not.toEqual(first.records);
  });
});

test("arbitrary messages and payloads arrive intact", async () => {
  await fc.assert(
    fc.property(fc.array(fc.tuple(fc.string(), fc.uint8Array())), async (sent) => {
      const received: [string, Uint8Array][] = [];
      const { fixture, left } = createPair({
        receive: ({ message, payload }) => {
          received.push([message.text, payload]);
        },
      });
      for (const [text, payload] of sent) left.transport.send(B, { ...note(text), payload });
      await fixture.runFor(100);
      expect(received).toEqual(sent);
    }),
    { numRuns: 30 },
  );
});
