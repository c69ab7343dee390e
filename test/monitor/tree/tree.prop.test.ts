import fc from "fast-check";
import { expect, test } from "vitest";
import { decode } from "../../../cluster/wire/codec.ts";
import { OPCODES } from "../../../cluster/zookeeper/protocol/records.ts";
import { batch } from "../../../monitor/tree/batch.ts";
import { statOf } from "../../../monitor/tree/read.ts";
import { takeDirtyRecords } from "../../../monitor/tree/snapshot.ts";
import type { Tree } from "../../../monitor/tree/state.ts";
import { applyBatch, computeDigest, createTree } from "../../../monitor/tree/tree.ts";
import { findReapable } from "../../../monitor/tree/write.ts";
import { unpackBytes } from "../../../monitor/tree/znode.ts";
import { contentOf } from "./content.ts";
import { ModelTree } from "./model-tree.ts";
import { type RandomWrite, writes } from "./random-ops.ts";
import { SnapshotStore } from "./snapshot-store.ts";
import { type Client, TreeFixture } from "./tree-fixture.ts";

type Event = "close" | "move" | "expire" | "reap" | "reload" | "epoch" | "settings" | "wait";
type Step =
  | { readonly kind: "write"; readonly client: number; readonly write: RandomWrite }
  | { readonly kind: Event; readonly client: number };

const CLIENT_COUNT = 3;
const client = fc.nat(CLIENT_COUNT - 1);
const event = fc.constantFrom<Event[]>(
  "close",
  "move",
  "expire",
  "reap",
  "reload",
  "epoch",
  "settings",
  "wait",
);
const steps: fc.Arbitrary<Step[]> = fc.array(
  fc.oneof(
    {
      weight: 10,
      arbitrary: fc.record({ kind: fc.constant("write" as const), client, write: writes }),
    },
    { weight: 2, arbitrary: fc.record({ kind: event, client }) },
  ),
  { maxLength: 60 },
);

test("a member that reloads from snapshots matches one that does not", () => {
  fc.assert(
    fc.property(steps, (run) => {
      const fixture = new TreeFixture({ settings: { extendedTypes: true } });
      const clients = Array.from({ length: CLIENT_COUNT }, () => fixture.connect());
      const second = new Member();
      for (const step of run) {
        if (step.kind === "reload") second.reload(fixture);
        else play(fixture, clients, step);
      }
      second.follow(fixture);
      expect(contentOf(second.tree)).toEqual(contentOf(fixture.tree));
      expect(computeDigest(second.tree)).toBe(computeDigest(fixture.tree));
      second.reload(fixture);
      expect(contentOf(second.tree)).toEqual(contentOf(fixture.tree));
    }),
    { numRuns: 300 },
  );
});

/** A second member that replays the fixture's log and reloads from its snapshot on demand. */
class Member {
  tree: Tree = createTree();
  readonly #store = new SnapshotStore();
  #applied = 0;

  follow(fixture: TreeFixture): void {
    for (const { bytes, outcome } of fixture.log.slice(this.#applied)) {
      expect(applyBatch(this.tree, decode(batch, bytes))).toEqual(outcome);
      this.#applied += 1;
    }
  }

  reload(fixture: TreeFixture): void {
    this.follow(fixture);
    this.#store.write(takeDirtyRecords(this.tree, this.#applied));
    const { tree, appliedSlot } = this.#store.load();
    expect(appliedSlot).toBe(this.#applied);
    expect(takeDirtyRecords(tree, appliedSlot), "only the meta record is dirty").toHaveLength(1);
    this.tree = tree;
  }
}

function play(fixture: TreeFixture, clients: Client[], step: Step): void {
  const at = step.client;
  const one = clients[at] as Client;
  switch (step.kind) {
    case "write":
      fixture.write(one, step.write.name, step.write.fields as never);
      break;
    case "close":
      fixture.entry(fixture.rawRequest(one, OPCODES.closeSession, new Uint8Array(0)));
      clients[at] = fixture.connect();
      break;
    case "expire":
      fixture.entry({ type: "expireSession", session: one.session });
      clients[at] = fixture.connect();
      break;
    case "move":
      fixture.move(one);
      break;
    case "reap": {
      const found = findReapable(fixture.tree, { wallMs: fixture.wallMs, maxCount: 5 });
      fixture.batch(...found.map((node) => ({ type: "reap" as const, ...node })));
      break;
    }
    case "epoch":
      fixture.epoch += 1;
      fixture.index = 0;
      break;
    case "settings":
      fixture.settings({ extendedTypes: true, config: Buffer.from(`version=${fixture.index}`) });
      break;
    case "wait":
      fixture.wallMs += 1_000_000;
      break;
    case "reload":
      break;
  }
}

test("the core operations match the reference model", () => {
  const isModelled = ({ name, fields }: RandomWrite): boolean =>
    name !== "setACL" && name !== "createTTL" && isOpen(name === "multi" ? fields : [fields]);
  const moves = fc.record({ client, write: writes.filter(isModelled), isClose: fc.nat(15) });
  fc.assert(
    fc.property(fc.array(moves, { maxLength: 60 }), (run) => {
      const fixture = new TreeFixture();
      const model = new ModelTree();
      const clients = Array.from({ length: CLIENT_COUNT }, () => fixture.connect());
      for (const { client: at, write, isClose } of run) {
        const one = clients[at] as Client;
        if (isClose === 0) {
          fixture.entry(fixture.rawRequest(one, OPCODES.closeSession, new Uint8Array(0)));
          model.closeSession(one.session, fixture.zxid);
          clients[at] = fixture.connect();
        } else {
          const { error, response } = fixture.write(one, write.name, write.fields as never);
          const result = write.name === "multi" ? codesOf(response) : error;
          const context = { zxid: fixture.zxid, wallMs: fixture.wallMs, session: one.session };
          expect(result).toEqual(model.write(write, context));
        }
      }
      expect(visible(fixture.tree)).toEqual(model.visible());
    }),
    { numRuns: 500 },
  );
});

/** The reference model has no ACLs, so exclude restricted and empty ones. */
function isOpen(requests: unknown): boolean {
  return (requests as { acl?: readonly { perms: number }[] }[]).every(
    ({ acl }) => acl === undefined || acl[0]?.perms === 31,
  );
}

function codesOf(response: unknown): number[] {
  const results = response as { type: string; err?: number }[];
  return results.map(({ err }) => err ?? 0);
}

function visible(tree: Tree): Record<string, unknown> {
  const nodes: Record<string, unknown> = {};
  for (const path of Object.keys(contentOf(tree).nodes)) {
    const id = tree.znodes.find(path) ?? -1;
    const { aversion: _, ...stat } = statOf(tree, id);
    const data = unpackBytes(tree.znodes.data(id));
    nodes[path] = { ...stat, data: data === undefined ? null : Buffer.from(data).toString("hex") };
  }
  return nodes;
}
