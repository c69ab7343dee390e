import { expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { OrderedMap } from "../../../cluster/base/ordered-map.ts";
import type { Write } from "../../../cluster/kv/store.ts";
import { entryWrite, promiseWrite } from "../../../monitor/paxos/keys.ts";
import { Log, type LogEntry } from "../../../monitor/paxos/log.ts";
import { encodeChange } from "../../../monitor/paxos/membership.ts";
import type { ConsensusMessage } from "../../../monitor/paxos/state.ts";
import { initialMembership } from "../../monitor/paxos/builders.ts";
import { applyWrite } from "../engine/disk-image.ts";
import { AcceptorDisk } from "./acceptor-disk.ts";
import { LEDGER_FORMAT } from "./ledger.ts";
import { PaxosChecker } from "./paxos-checker.ts";

/** A hand-written history of three members that agree on slot 1. */
class History {
  readonly violations: string[] = [];
  readonly checker = new PaxosChecker((reason) => this.violations.push(reason));
  readonly #disks = new Map([1, 2, 3].map((node) => [node, new OrderedMap<Uint8Array>()]));

  /** Member 1 leads round 1 with the promise of member 2, and has proposed and synced "a". */
  constructor() {
    for (const [node, synced] of this.#disks) {
      this.checker.addMember(node, new AcceptorDisk({ synced }, LEDGER_FORMAT));
    }
    this.prepare(1, 1).promise(2, 1, 1).propose(1, 1, "a").store(1, 1, "a");
  }

  prepare(node: number, round: number): this {
    this.#sync(node, promiseWrite({ round, node }));
    return this.send(node, 0, { type: "prepare", round, sender: 1, commit: 0 });
  }

  promise(node: number, to: number, round: number, entry?: [round: number, text: string]): this {
    this.#sync(node, promiseWrite({ round, node: to }));
    const accepted = entry === undefined ? [] : [{ round: entry[0], size: 1 }];
    const message = {
      type: "promise",
      round,
      sender: 1,
      incarnation: 1,
      commit: 0,
      accepted,
    } as const;
    return this.send(node, to, message, entry?.[1]);
  }

  propose(node: number, round: number, text: string): this {
    return this.send(
      node,
      0,
      { type: "accept", round, sender: 1, prevSlot: 0, commit: 0, sizes: [1] },
      text,
    );
  }

  store(node: number, round: number, text: string): this {
    this.#sync(node, entryWrite(1, { round, value: utf8(text) }));
    return this;
  }

  acknowledge(node: number, round: number): this {
    return this.send(node, 0, { type: "accepted", round, incarnation: 1, upTo: 1, hasGap: false });
  }

  apply(node: number, text: string): this {
    this.checker.applying(node, 1, utf8(text));
    return this;
  }

  /** Members 2 and 3 choose a change of voters in slot 1 and round 2, which deposes member 1. */
  chooseChange(): this {
    const membership = { ...initialMembership([1, 3]), slot: 1 };
    const value = encodeChange({ membership, batch: utf8("b") });
    this.prepare(2, 2).promise(3, 2, 2).proposeAt(2, 1, { round: 2, value });
    for (const node of [1, 2, 3]) this.#sync(node, entryWrite(1, { round: 2, value }));
    this.checker.applying(2, 1, value);
    return this;
  }

  proposeAt(from: number, slot: number, { round, value }: LogEntry): this {
    const sizes = [value.byteLength];
    const message = {
      type: "accept",
      round,
      sender: 1,
      prevSlot: slot - 1,
      commit: 0,
      sizes,
    } as const;
    this.checker.sent({ from, to: 0, message, payload: value });
    return this;
  }

  /** Member 1 proposes slot 2 in round 1, and applies it once all members have synced it. */
  commitSecondSlot(): void {
    const entry = { round: 1, value: utf8("c") };
    this.proposeAt(1, 2, entry);
    for (const node of [1, 2, 3]) this.#sync(node, entryWrite(2, entry));
    this.checker.applying(1, 2, entry.value);
  }

  restartWithEmptyLog(node: number, round: number): void {
    this.checker.restarted(node, { promise: { round, node: 1 }, log: new Log(1) });
  }

  /** Member 1 wins round 3. It holds "a" from round 1, and member 2 reports "b" from round 2. */
  stageDuel(): this {
    this.prepare(2, 2).promise(3, 2, 2).propose(2, 2, "b").store(2, 2, "b");
    return this.prepare(1, 3).promise(2, 1, 3, [2, "b"]);
  }

  send(from: number, to: number, message: ConsensusMessage, text = ""): this {
    const envelope = { from, to, message, payload: utf8(text) };
    this.checker.sent(envelope);
    this.checker.received(envelope);
    return this;
  }

  #sync(node: number, write: Write): void {
    applyWrite(assertDefined(this.#disks.get(node), "a disk"), write);
  }
}

type Case = [name: string, act: (history: History) => void];

test.each<Case>([
  ["a commit by a durable majority", (h) => h.store(2, 1, "a").acknowledge(2, 1).apply(1, "a")],
  ["the highest round's value", (h) => h.stageDuel().propose(1, 3, "b")],
  [
    "a value that another majority allows",
    (h) => h.stageDuel().promise(3, 1, 3).propose(1, 3, "a"),
  ],
  [
    "a deposed leader's proposal beyond a later round's change",
    (h) => h.chooseChange().proposeAt(1, 2, { round: 1, value: utf8("c") }),
  ],
  [
    "an empty restart after a disk replacement",
    (h) => {
      h.checker.diskReplaced(2);
      h.restartWithEmptyLog(2, 0);
    },
  ],
])("allows %s", (_, act) => {
  const history = new History();
  act(history);
  expect(history.violations).toEqual([]);
});

test.each<Case>([
  ["before its promise was durable", (h) => h.store(3, 1, "a").acknowledge(3, 1)],
  ["slot 1 of round 1 before it was durable", (h) => h.acknowledge(2, 1)],
  ["voted in round 1 after promising 2", (h) => h.prepare(2, 2).store(2, 1, "a").acknowledge(2, 1)],
  ["promised round 1 to mon.1 and mon.3", (h) => h.promise(2, 3, 1)],
  ["omitted slot 1", (h) => h.store(2, 1, "a").acknowledge(2, 1).promise(2, 3, 2)],
  ["without promises from a majority", (h) => h.prepare(3, 2).propose(3, 2, "b")],
  ["belongs to mon.1", (h) => h.propose(3, 1, "a")],
  ["differs from its earlier proposal", (h) => h.propose(1, 1, "b")],
  ["is not the highest round's", (h) => h.stageDuel().propose(1, 3, "a")],
  ["without a durable majority", (h) => h.apply(1, "a")],
  ["applied a second value", (h) => h.store(2, 1, "a").apply(1, "a").apply(3, "b")],
  [
    "follows a membership change",
    (h) => h.chooseChange().proposeAt(2, 2, { round: 2, value: utf8("c") }),
  ],
  ["committed slot 2 without a durable majority", (h) => h.chooseChange().commitSecondSlot()],
  ["lost its promise", (h) => h.restartWithEmptyLog(2, 0)],
  [
    "lost acknowledged slot 1",
    (h) => h.store(2, 1, "a").acknowledge(2, 1).restartWithEmptyLog(2, 1),
  ],
])("reports: %s", (problem, act) => {
  const history = new History();
  act(history);
  expect(history.violations).toEqual([expect.stringContaining(problem)]);
});
