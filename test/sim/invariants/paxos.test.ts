/** Directed tests of the consensus invariants. Each scripts one order of messages and crashes. */
import { describe, expect, test } from "vitest";
import { AssertionError, assert } from "../../../cluster/base/assert.ts";
import { peerName } from "../../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import type { KeyValue, ScanOptions } from "../../../cluster/kv/store.ts";
import type { Transport } from "../../../cluster/net/transport.ts";
import { decodeSnapshotChunk } from "../../../monitor/message/registry.ts";
import {
  type SnapshotChunkMessage,
  sendSnapshot,
} from "../../../monitor/replica/snapshot-transfer.ts";
import { snapshotRange, snapshotWrite } from "../../../monitor/replica/storage.ts";
import { ScriptedEnsemble } from "../../monitor/paxos/scripted-ensemble.ts";
import { type Entry, Ledger, type LedgerObserver } from "../paxos/ledger.ts";

const THREE = [1, 2, 3];
const FIVE = [1, 2, 3, 4, 5];
const NO_OBSERVER: LedgerObserver = { applied: () => {}, skipped: () => {} };

/** Advances time for these members and delivers their messages. */
function run(script: ScriptedEnsemble, nodes: readonly number[], ms: number): void {
  for (let elapsedMs = 0; elapsedMs < ms; elapsedMs += 50) {
    script.advanceClock(50);
    for (const node of nodes) script.tick(node);
    script.deliverAll();
  }
}

describe("M1: a member that lost its disk does not vote until it has rejoined", () => {
  test("{1, 2} choose, 2 loses its disk: {2, 3} cannot elect without 1", () => {
    const script = ScriptedEnsemble.formed(THREE);
    script.elect(1);
    script.partition(3);
    script.propose(1, "kept");
    script.deliverAll();
    expect(script.chosen.get(2)).toBe("kept");
    script.crash(1);
    script.wipe(2);
    script.reconnect(3);
    run(script, [2, 3], 5_000);
    expect(script.state(2).memberState).toBe("rejoining");
    expect(script.state(3).role.type).not.toBe("leader");
    script.restart(1);
    run(script, THREE, 5_000);
    expect(script.state(2).memberState).toBe("acceptor");
    expect(script.logOf(2)[1]).toMatch(/^kept@/);
    expect(script.violations).toEqual([]);
  });

  /**
   * Members 1 and 2 choose a value before member 3 has joined the ensemble. Then 1 loses its disk
   * while 2 is down.
   */
  test("{1, 2} choose, 1 loses its disk while 2 is down: no fresh ensemble forms with the new member 3", () => {
    const script = new ScriptedEnsemble(THREE);
    script.tickAll();
    while (script.state(1).memberState !== "acceptor") script.deliverNext();
    script.sync(1);
    script.lose({ to: 3 });
    script.partition(3);
    script.deliverAll();
    expect(script.state(3).memberState).toBe("forming");
    script.elect(1);
    script.crash(2);
    script.wipe(1);
    script.reconnect(3);
    run(script, [1, 3], 5_000);
    expect(script.state(1).memberState).toBe("empty");
    expect(script.state(3).memberState).toBe("forming");
    script.restart(2);
    run(script, THREE, 5_000);
    expect(THREE.map((node) => script.state(node).memberState)).toEqual(Array(3).fill("acceptor"));
    expect(new Set(THREE.map((node) => script.state(node).ensembleId)).size).toBe(1);
    expect(script.logOf(1)[0]).toMatch(/^leader 1@/);
    expect(script.violations).toEqual([]);
  });

  test("bootstrap completes if a member loses its disk midway", () => {
    const script = new ScriptedEnsemble(THREE);
    script.tickAll();
    while (script.state(2).memberState !== "forming") script.deliverNext();
    script.sync(2);
    script.wipe(2);
    run(script, THREE, 5_000);
    expect(THREE.map((node) => script.state(node).memberState)).toEqual(Array(3).fill("acceptor"));
    expect(new Set(THREE.map((node) => script.state(node).ensembleId)).size).toBe(1);
  });

  /**
   * Member 5 has prepared round 2 and has the promise of 2, while its other prepares are still in
   * flight. Then 2 loses its disk. Members 1, 3 and 4 form a majority that knows nothing of round
   * 2.
   */
  test("a wiped member waits for the candidate that holds its lost promise", () => {
    const script = ScriptedEnsemble.formed(FIVE);
    script.elect(4);
    script.advanceClock(3_000);
    script.tick(5);
    script.deliver({ type: "preVote" });
    script.deliver({ type: "preVoteReply" });
    script.sync(5);
    script.deliver({ type: "prepare", to: 2 });
    script.sync(2);
    script.deliver({ type: "promise", from: 2 });
    script.partition(5);
    script.wipe(2);
    for (let tries = 0; tries < 20 && script.state(2).memberState !== "acceptor"; tries++) {
      run(script, [2], 50);
    }
    script.partition(1);
    script.propose(4, "mine");
    script.deliverAll();
    script.deliver({ type: "prepare", to: 1 });
    script.sync(1);
    script.deliver({ type: "promise", from: 1 });
    expect(script.state(5).role.type).toBe("leader");
    script.propose(5, "other");
    script.partition(2, 4);
    script.deliver({ type: "prepare", to: 3 });
    script.deliver({ type: "accept", from: 5 });
    script.sync(1);
    script.sync(3);
    script.sync(5);
    script.deliver({ type: "accepted", to: 5 });
    expect(script.state(2).memberState).toBe("rejoining");
    expect(script.chosen.get(2)).toBe("other");
    expect(script.violations).toEqual([]);
  });
});

describe("M2: each round has one leader, whose batches apply in order", () => {
  /** Members 1 and 2 both prepare round 1, and member 3 receives both prepares. */
  test("an acceptor that promised round 1 to one candidate rejects the other's prepare", () => {
    const script = ScriptedEnsemble.formed(THREE);
    script.advanceClock(3_000);
    script.tick(1);
    script.tick(2);
    script.deliver({ type: "preVote", to: 3 });
    script.deliver({ type: "preVoteReply" });
    script.lose({ type: "preVote" });
    for (const node of [1, 2]) {
      script.sync(node);
      script.deliver({ type: "prepare", from: node, to: 3 });
      script.sync(3);
      script.deliver({ type: "promise", from: 3 });
      script.lose({ type: "prepare" });
    }
    for (const node of [1, 2]) {
      if (script.state(node).role.type !== "leader") continue;
      script.propose(node, `of ${node}`);
      script.deliver({ type: "accept", from: node, to: 3 });
      script.sync(3);
      script.sync(node);
      script.deliver({ type: "accepted", to: node });
    }
    expect(script.state(1).role.type).toBe("leader");
    expect(script.state(2).role.type).not.toBe("leader");
    expect(script.chosen.get(1)).toBe("of 1");
    expect(script.violations).toEqual([]);
  });

  /**
   * Loses the first of two pipelined requests. Returns the chosen batches as `epoch/index/request`.
   */
  function loseFirstOfTwo(): readonly string[] {
    const script = ScriptedEnsemble.formed(THREE);
    script.elect(1);
    script.propose(1, "1/1/1");
    script.propose(1, "1/2/2");
    script.deliver({ type: "accept", to: 3 });
    script.sync(3);
    // Only member 3 has synced both slots, and it is briefly partitioned. The leader restarts
    // before syncing.
    script.lose();
    script.restart(1);
    script.partition(3);
    script.advanceClock(2_000);
    script.tickAll();
    script.deliverAll();
    while (script.state(2).role.type !== "leader") run(script, [2], 1_000);
    script.lose();
    script.propose(2, "2/0/");
    script.reconnect(3);
    run(script, [2], 50);
    script.sync(3);
    script.sync(2);
    script.deliver({ type: "accepted", from: 3 });
    script.crash(2);
    while (script.state(3).role.type !== "leader") run(script, [3], 1_000);
    script.deliverAll();
    return [...script.chosen.entries()].sort(([a], [b]) => a - b).map(([, text]) => text);
  }

  function apply(batches: readonly string[]): Entry[] {
    const ledger = new Ledger(NO_OBSERVER);
    for (const [at, batch] of batches.entries()) {
      const [epoch = "1", index = "0", request = ""] = batch.startsWith("leader")
        ? []
        : batch.split("/");
      const header = { epoch: Number(epoch), index: Number(index), wallMs: 0 };
      const entries = request === "" ? [] : [{ session: 7, request: Number(request) }];
      ledger.apply(at + 1, ledger.encode(header, entries));
    }
    return ledger.entries;
  }

  test("neither request applies if only the second of two survives a leader change", () => {
    const batches = loseFirstOfTwo();
    expect(batches).toEqual(["leader 1", "2/0/", "1/2/2"]);
    expect(apply(batches)).toEqual([]);
  });
});

describe("acceptor durability and leader recovery", () => {
  test("an acceptor that has not synced does not acknowledge", () => {
    const script = ScriptedEnsemble.formed(THREE);
    script.elect(1);
    script.propose(1, "kept");
    script.deliver({ type: "accept" });
    script.deliver({ type: "accepted" });
    for (const node of THREE) script.restart(node);
    script.lose();
    while (script.state(2).role.type !== "leader") run(script, [2], 1_000);
    script.propose(2, "other");
    script.deliverAll();
    expect(script.chosen.get(2)).toBe("other");
    expect(script.violations).toEqual([]);
  });

  test("a new leader re-proposes the values reported in promises", () => {
    const script = ScriptedEnsemble.formed(THREE);
    script.elect(1);
    script.propose(1, "kept");
    script.deliver({ type: "accept", to: 2 });
    script.sync(1);
    script.sync(2);
    script.deliver({ type: "accepted" });
    script.crash(1);
    script.lose();
    while (script.state(3).role.type !== "leader") run(script, [3], 1_000);
    script.propose(3, "other");
    script.deliverAll();
    expect(script.chosen.get(2)).toBe("kept");
    expect(script.chosen.get(3)).toBe("other");
    expect(script.violations).toEqual([]);
  });
});

describe("M6: a snapshot transfer contains exactly one applied slot", () => {
  const COUNT = 5_000;

  /** A store without snapshot isolation: its iterators see concurrent writes. */
  class ReopeningStore extends MemoryStore {
    override async *iterate(options: ScanOptions): AsyncIterableIterator<KeyValue> {
      let range = options;
      for (;;) {
        let last: Uint8Array | undefined;
        for await (const record of super.iterate({ ...range, limit: 512 })) {
          last = record[0];
          yield record;
        }
        if (last === undefined) return;
        range = options.lt === undefined ? { gt: last } : { gt: last, lt: options.lt };
      }
    }
  }

  /** Transfers a ledger that is being appended to, and returns the receiver's copy. */
  async function transfer(hasSnapshotIsolation: boolean): Promise<Ledger> {
    const source = new Ledger(NO_OBSERVER);
    const store = hasSnapshotIsolation ? new MemoryStore() : new ReopeningStore();
    let slot = 0;
    const append = (entries: readonly Entry[]): Promise<void> => {
      slot += 1;
      const header = { epoch: 1, index: slot - 1, wallMs: 0 };
      source.apply(slot, source.encode(header, entries));
      return store.batch(source.takeCheckpoint(slot).map((write) => snapshotWrite(0, write)));
    };
    const entriesFrom = (first: number) =>
      Array.from({ length: COUNT }, (_, index) => ({ session: 1, request: first + index }));
    await append(entriesFrom(1));

    const target = new Ledger(NO_OBSERVER);
    const loader = target.load();
    const transport: Transport<SnapshotChunkMessage> = {
      self: peerName("mon.1"),
      route: () => {},
      send: () => false,
      close: () => Promise.resolve(),
      async request(_, { message, payload }) {
        assert(payload instanceof Uint8Array, "expected a single payload buffer");
        for (const record of decodeSnapshotChunk(payload)) loader.add(record);
        if (message.index === 0) await append([{ session: 1, request: COUNT + 1 }]);
        return { from: peerName("mon.2"), message, payload: new Uint8Array(0) };
      },
    };
    const sent = await sendSnapshot<SnapshotChunkMessage>({
      store,
      range: snapshotRange(0),
      transport,
      peer: peerName("mon.2"),
      transfer: 1,
      message: (part) => part,
      isAccepted: () => true,
      log: SILENT_LOG,
    });
    expect(sent).toBe(true);
    expect(loader.slot).toBe(1);
    loader.finish();
    return target;
  }

  test("excludes writes made during the transfer", async () => {
    expect((await transfer(true)).entries).toHaveLength(COUNT);
  });

  test("without snapshot isolation, the receiver detects entries from a later slot", async () => {
    await expect(transfer(false)).rejects.toThrow(AssertionError);
  });
});
