/**
 * Directed tests of the runtime invariants. Each has a control case that breaks the rule under the
 * same events, which shows that the test can fail.
 */
import { describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import type { KvStore, Write } from "../../../cluster/kv/store.ts";
import type { Persist, Step } from "../../../cluster/runtime/core.ts";
import { Loop } from "../../../cluster/runtime/loop.ts";
import { NO_DISK_FAULTS } from "../engine/disk.ts";
import { DiskFixture } from "../engine/disk-fixture.ts";
import { Incarnation } from "../engine/incarnation.ts";
import { seedsUpTo } from "../engine/seeds.ts";

const EVERY_SEED = seedsUpTo(100);

/** A simulated process with a disk and a clock. */
class Fixture extends DiskFixture {
  clock = this.#newIncarnation();

  open(): Promise<KvStore> {
    return this.waitFor(this.disk.open());
  }

  advanceClock(ms: number): Promise<unknown> {
    return this.scheduler.run(() => false, this.scheduler.nowMs + ms);
  }

  /** Simulates power loss and reopens the store. */
  async restart(): Promise<KvStore> {
    this.clock.kill();
    this.disk.crash();
    this.clock = this.#newIncarnation();
    return this.open();
  }

  async read(store: KvStore, key: string): Promise<string | undefined> {
    const value = await this.waitFor(store.get(utf8(key)));
    return value && Buffer.from(value).toString();
  }

  #newIncarnation(): Incarnation {
    return new Incarnation({
      scheduler: this.scheduler,
      skew: { startMs: 0, driftPpm: 0, wallOffsetMs: 0 },
      onError: (error) => {
        throw error;
      },
    });
  }
}

function put(key: string, value: string): Write {
  return { type: "put", key: utf8(key), value: utf8(value) };
}

interface Reply {
  readonly type: "reply";
  readonly text: string;
}

function reply(text: string): Reply {
  return { type: "reply", text };
}

function persist(writes: readonly Write[], ...then: Reply[]): Persist<Reply> {
  return { type: "persist", writes, then };
}

function startLoop<Event>(
  fixture: Fixture,
  store: KvStore,
  decide: (event: Event) => readonly (Reply | Persist<Reply>)[],
) {
  const replies: { text: string; atMs: number }[] = [];
  const failures: unknown[] = [];
  const step: Step<undefined, { type: "event"; event: Event }, Reply> = (_, event) =>
    event.type === "event" ? decide(event.event) : [];
  const loop = new Loop({
    state: undefined,
    step,
    perform: ({ text }) => replies.push({ text, atMs: fixture.scheduler.nowMs }),
    store,
    clock: fixture.clock,
    fail: (error) => failures.push(error),
    queueCapacity: 100,
  });
  loop.start();
  return { replies, failures, submit: (event: Event) => loop.submit({ type: "event", event }) };
}

describe("R1: messages that need no durability are sent in parallel with the sync", () => {
  /** Returns the commit latency of a leader and a follower whose syncs take equally long. */
  async function measureCommitMs(followsRule: boolean): Promise<number> {
    const [leader, follower] = [new Fixture(1), new Fixture(2)];
    const syncMs = 20;
    for (const { disk } of [leader, follower]) disk.setFaults({ ...NO_DISK_FAULTS, syncMsMean: 0 });
    const stores = [await leader.open(), await follower.open()];
    const startedAtMs = leader.scheduler.nowMs;
    leader.disk.stall(syncMs);
    const leaderLoop = startLoop<string>(leader, assertDefined(stores[0], "a store"), () =>
      followsRule
        ? [reply("accept"), persist([put("slot", "1")], reply("leader synced"))]
        : [persist([put("slot", "1")], reply("accept"), reply("leader synced"))],
    );
    leaderLoop.submit("request");
    await leader.advanceClock(100);
    const sentAtMs = leaderLoop.replies.find(({ text }) => text === "accept")?.atMs ?? 0;
    const leaderDurableAtMs =
      leaderLoop.replies.find(({ text }) => text === "leader synced")?.atMs ?? 0;
    await follower.advanceClock(100);
    const arrivedAtMs = follower.scheduler.nowMs;
    follower.disk.stall(syncMs);
    const followerLoop = startLoop<string>(follower, assertDefined(stores[1], "a store"), () => [
      persist([put("slot", "1")], reply("accepted")),
    ]);
    followerLoop.submit("accept");
    await follower.advanceClock(100);
    const followerMs = (followerLoop.replies[0]?.atMs ?? 0) - arrivedAtMs;
    return Math.max(leaderDurableAtMs, sentAtMs + followerMs) - startedAtMs;
  }

  test("a commit takes one sync, not two in series", async () => {
    expect(await measureCommitMs(true)).toBeLessThan(25);
  });

  test("control: sending after the sync takes two", async () => {
    expect(await measureCommitMs(false)).toBeGreaterThan(39);
  });
});

describe("R1: a response that depends on earlier state waits until that state is durable", () => {
  /** An acceptor receives a duplicate prepare while its promise is syncing, then loses power. */
  async function losesPromise(seed: number, followsRule: boolean): Promise<boolean> {
    const fixture = new Fixture(seed);
    const store = await fixture.open();
    fixture.disk.stall(50);
    let promised = 0;
    const acceptor = startLoop<number>(fixture, store, (ballot) => {
      if (ballot < promised) return [];
      const isNew = ballot > promised;
      promised = ballot;
      if (isNew) return [persist([put("promised", String(ballot))], reply(`promise ${ballot}`))];
      return followsRule ? [persist([], reply(`promise ${ballot}`))] : [reply(`promise ${ballot}`)];
    });
    acceptor.submit(7);
    await fixture.advanceClock(10);
    acceptor.submit(7);
    await fixture.advanceClock(10);
    const wasPromised = acceptor.replies.length > 0;
    const recovered = await fixture.read(await fixture.restart(), "promised");
    return wasPromised && recovered !== "7";
  }

  test("an acknowledged promise survives a crash", async () => {
    for (const seed of EVERY_SEED) expect(await losesPromise(seed, true)).toBe(false);
  });

  test("control: responding to the duplicate immediately can lose the promise", async () => {
    const forgotten = await Promise.all(EVERY_SEED.map((seed) => losesPromise(seed, false)));
    expect(forgotten).toContain(true);
  });
});

describe("R2: syncing a batch does not make earlier batches durable", () => {
  /**
   * Writes an entry, then a pointer to it, and crashes. Returns true if only the pointer survives.
   */
  async function hasDanglingPointer(seed: number, followsRule: boolean): Promise<boolean> {
    const fixture = new Fixture(seed);
    const store = await fixture.open();
    void store.batch([put("entry", "data")], { durable: followsRule });
    void store.batch([put("pointer", "entry")], { durable: true });
    await fixture.advanceClock(100);
    const recovered = await fixture.restart();
    const pointer = await fixture.read(recovered, "pointer");
    return pointer !== undefined && (await fixture.read(recovered, "entry")) === undefined;
  }

  test("both batches survive if both are synced", async () => {
    for (const seed of EVERY_SEED) expect(await hasDanglingPointer(seed, true)).toBe(false);
  });

  test("control: an unsynced batch can be lost although a later one is synced", async () => {
    const outcomes = await Promise.all(EVERY_SEED.map((seed) => hasDanglingPointer(seed, false)));
    expect(outcomes).toContain(true);
  });
});

describe("R5: a failed sync is never acknowledged or retried", () => {
  /** Fails the sync of a write. Returns true if the write was acknowledged and then lost. */
  async function losesAcknowledgedWrite(seed: number, followsRule: boolean): Promise<boolean> {
    const fixture = new Fixture(seed, { syncErrorChance: 1 });
    const store = await fixture.open();
    const { replies, failures, submit } = startLoop<string>(fixture, store, (value) => [
      persist([put("key", value)], reply(value)),
    ]);
    submit("written");
    await fixture.advanceClock(100);
    expect(failures).toHaveLength(1);
    expect(submit("more")).toBe(false);
    // Control: model a process that retries the sync, sees it succeed, and acknowledges.
    if (!followsRule) replies.push({ text: "written", atMs: fixture.scheduler.nowMs });
    fixture.disk.setFaults(NO_DISK_FAULTS);
    const recovered = await fixture.read(await fixture.restart(), "key");
    return replies.length > 0 && recovered === undefined;
  }

  test("no acknowledged write is lost", async () => {
    for (const seed of EVERY_SEED) expect(await losesAcknowledgedWrite(seed, true)).toBe(false);
  });

  test("control: retrying the sync loses an acknowledged write", async () => {
    const outcomes = await Promise.all(
      EVERY_SEED.map((seed) => losesAcknowledgedWrite(seed, false)),
    );
    expect(outcomes).toContain(true);
  });
});

describe("R6: a paused process compensates for the pause", () => {
  const SESSION_MS = 4_000;
  const LEASE_MS = 2_000;

  /** Pauses for six seconds a server that tracks a client's session and holds a read lease. */
  async function repliesAfterPause(rules: {
    extendsSession: boolean;
    keepsLeaseDeadline: boolean;
  }) {
    const fixture = new Fixture(1);
    const store = await fixture.open();
    let sessionEndMs = fixture.clock.nowMs() + SESSION_MS;
    let leaseEndMs = fixture.clock.nowMs() + LEASE_MS;
    const replies: string[] = [];
    const step: Step<undefined, { type: "ping" | "read" }, Reply> = (_, event, nowMs) => {
      if (event.type === "ping") sessionEndMs = nowMs + SESSION_MS;
      if (event.type === "read") {
        return [reply(nowMs < leaseEndMs ? "served" : "rejected")];
      }
      if (event.type === "tick") {
        if (rules.extendsSession) sessionEndMs += event.lateMs;
        if (!rules.keepsLeaseDeadline) leaseEndMs += event.lateMs;
        if (nowMs >= sessionEndMs) return [reply("expired")];
      }
      return [];
    };
    const loop = new Loop({
      state: undefined,
      step,
      perform: ({ text }: Reply) => replies.push(text),
      store,
      clock: fixture.clock,
      fail: () => {},
      queueCapacity: 100,
    });
    loop.start();
    await fixture.advanceClock(1_000);
    fixture.clock.stop();
    // Messages queue in the sockets during the pause.
    for (let second = 0; second < 6; second++) {
      await fixture.advanceClock(1_000);
      fixture.clock.run(() => loop.submit({ type: "ping" }));
    }
    fixture.clock.run(() => loop.submit({ type: "read" }));
    fixture.clock.resume();
    await fixture.advanceClock(1_000);
    return replies;
  }

  test("keeps sessions with queued pings, and serves no reads on an expired lease", async () => {
    expect(await repliesAfterPause({ extendsSession: true, keepsLeaseDeadline: true })).toEqual([
      "rejected",
    ]);
  });

  test("control: without extending peers' deadlines, a live session expires", async () => {
    expect(await repliesAfterPause({ extendsSession: false, keepsLeaseDeadline: true })).toContain(
      "expired",
    );
  });

  test("control: extending its own lease serves a stale read", async () => {
    expect(await repliesAfterPause({ extendsSession: true, keepsLeaseDeadline: false })).toContain(
      "served",
    );
  });
});
