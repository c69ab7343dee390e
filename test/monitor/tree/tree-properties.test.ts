import * as fc from "fast-check";
import { expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import type { MultiOp } from "../../../cluster/zookeeper/protocol/multi-records.ts";
import {
  create2Response,
  getDataResponse,
  OPCODES,
  setDataResponse,
} from "../../../cluster/zookeeper/protocol/records.ts";
import { isValidPath } from "../../../monitor/tree/access.ts";
import { batch } from "../../../monitor/tree/batch.ts";
import { statOf } from "../../../monitor/tree/read.ts";
import { takeDirtyRecords } from "../../../monitor/tree/snapshot.ts";
import type { Tree } from "../../../monitor/tree/state.ts";
import { applyBatch, computeDigest, createTree } from "../../../monitor/tree/tree.ts";
import { findReapable } from "../../../monitor/tree/write.ts";
import { CTIME, CZXID, OWNER, PZXID, unpackBytes, VERSION } from "../../../monitor/tree/znode.ts";
import { ModelTree } from "./model-tree.ts";
import { multiOps, type RandomWrite, writes } from "./random-ops.ts";
import {
  type Client,
  contentOf,
  createFields,
  SnapshotStore,
  TreeFixture,
  withSession,
} from "./tree-fixture.ts";

type Event = "close" | "move" | "expire" | "reap" | "reload" | "epoch" | "settings" | "wait";
type Step =
  | { readonly kind: "write"; readonly client: number; readonly write: RandomWrite }
  | { readonly kind: Event; readonly client: number };

const CLIENT_COUNT = 3;
const clientIndex = fc.nat(CLIENT_COUNT - 1);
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
      arbitrary: fc.record({
        kind: fc.constant("write" as const),
        client: clientIndex,
        write: writes,
      }),
    },
    { weight: 2, arbitrary: fc.record({ kind: event, client: clientIndex }) },
  ),
  { maxLength: 60 },
);

test("a member that reloads from snapshots matches one that does not", async () => {
  await fc.assert(
    fc.property(steps, (run) => {
      const fixture = new TreeFixture({ settings: { extendedTypes: true } });
      const clients = Array.from({ length: CLIENT_COUNT }, () => fixture.connect());
      const replica = new Member();
      for (const step of run) {
        if (step.kind === "reload") replica.reload(fixture);
        else applyStep(fixture, clients, step);
      }
      replica.follow(fixture);
      expect(contentOf(replica.tree)).toEqual(contentOf(fixture.tree));
      expect(computeDigest(replica.tree)).toBe(computeDigest(fixture.tree));
      replica.reload(fixture);
      expect(contentOf(replica.tree)).toEqual(contentOf(fixture.tree));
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

function applyStep(fixture: TreeFixture, clients: Client[], step: Step): void {
  const at = step.client;
  const client = clients[at] as Client;
  switch (step.kind) {
    case "write":
      fixture.write(client, step.write.name, step.write.fields as never);
      break;
    case "close":
      fixture.entry(fixture.rawRequest(client, OPCODES.closeSession, new Uint8Array(0)));
      clients[at] = fixture.connect();
      break;
    case "expire":
      fixture.entry({ type: "expireSession", session: client.session });
      clients[at] = fixture.connect();
      break;
    case "move":
      fixture.move(client);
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

test("the core operations match the reference model", async () => {
  const isModelled = ({ name, fields }: RandomWrite): boolean =>
    name !== "setACL" && name !== "createTTL" && isOpen(name === "multi" ? fields : [fields]);
  const requests = fc.record({
    client: clientIndex,
    write: writes.filter(isModelled),
    closeRoll: fc.nat(15),
  });
  await fc.assert(
    fc.property(fc.array(requests, { maxLength: 60 }), (run) => {
      const fixture = new TreeFixture();
      const model = new ModelTree();
      const clients = Array.from({ length: CLIENT_COUNT }, () => fixture.connect());
      for (const { client: at, write, closeRoll } of run) {
        const client = clients[at] as Client;
        if (closeRoll === 0) {
          fixture.entry(fixture.rawRequest(client, OPCODES.closeSession, new Uint8Array(0)));
          model.closeSession(client.session, fixture.zxid);
          clients[at] = fixture.connect();
        } else {
          const { error, response } = fixture.write(client, write.name, write.fields as never);
          const result = write.name === "multi" ? codesOf(response) : error;
          const context = { zxid: fixture.zxid, wallMs: fixture.wallMs, session: client.session };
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

test("a failed multi is rolled back completely", async () => {
  const ops = fc.array(multiOps, { maxLength: 8 });
  await fc.assert(
    fc.property(fc.array(ops, { maxLength: 6 }), ops, (before, failing) => {
      const [fixture, control] = [new TreeFixture(), new TreeFixture()];
      const fail: MultiOp = { type: "check", path: "/no/such/node", version: -1 };
      for (const each of [fixture, control]) {
        const client = each.connect();
        for (const parts of before) each.write(client, "multi", parts);
        each.write(client, "multi", each === fixture ? [...failing, fail] : [fail]);
        each.write(client, "multi", before[0] ?? []);
      }
      expect(contentOf(fixture.tree)).toEqual(contentOf(control.tree));
      expect(computeDigest(fixture.tree)).toBe(computeDigest(control.tree));
      expect(sortedRecords(fixture)).toEqual(sortedRecords(control));
      expect(fixture.tree.dataSize).toBe(control.tree.dataSize);
      expect(fixture.tree.ephemeralCount).toBe(control.tree.ephemeralCount);
      expect(fixture.tree.acls.count).toBe(control.tree.acls.count);
    }),
    { numRuns: 300 },
  );
});

function sortedRecords(fixture: TreeFixture): string[] {
  const puts = takeDirtyRecords(fixture.tree, 1).filter(({ type }) => type === "put");
  return puts.map((write) => JSON.stringify(write)).sort();
}

const owners = fc.oneof(
  fc.constantFrom(0, -1),
  fc.integer({ min: 1, max: Number.MAX_SAFE_INTEGER }),
  fc.integer({ min: -(2 ** 40), max: -2 }),
);

test("ReplyWriter produces the same bytes as the Jute codecs", async () => {
  const names = fc.string({ unit: "binary", minLength: 1, maxLength: 9 }).filter(isName);
  const long = fc.nat(Number.MAX_SAFE_INTEGER);
  const data = fc.option(fc.uint8Array({ maxLength: 6000 }), { nil: undefined });
  const fields = fc.record({
    name: names,
    data,
    owner: owners,
    czxid: long,
    ctime: long,
    pzxid: long,
  });
  await fc.assert(
    fc.property(fields, fc.integer(), fc.boolean(), (node, version, extendedTypes) => {
      const { fixture, client } = withSession({ settings: { extendedTypes } });
      const path = `/${node.name}`;
      const result = fixture.write(client, "create", {
        ...createFields({ data: node.data }),
        path,
      });
      expect(result.error).toBe("OK");
      const { tree } = fixture;
      const id = assertDefined(tree.znodes.find(path), "the node");
      tree.znodes.setDouble(id, OWNER, node.owner);
      tree.znodes.setDouble(id, CZXID, node.czxid);
      tree.znodes.setDouble(id, CTIME, node.ctime);
      tree.znodes.setDouble(id, PZXID, node.pzxid);
      tree.znodes.setInt(id, VERSION, version);
      const stat = statOf(tree, id);
      const bytes = unpackBytes(tree.znodes.data(id));
      expect(tree.replies.stat(tree, id)).toEqual(encode(setDataResponse, { stat }));
      expect(tree.replies.pathAndStat(tree, id)).toEqual(encode(create2Response, { path, stat }));
      expect(tree.replies.dataAndStat(tree, id)).toEqual(
        encode(getDataResponse, { data: bytes, stat }),
      );
    }),
    { numRuns: 300 },
  );
});

function isName(name: string): boolean {
  return !name.includes("/") && isValidPath(`/${name}`);
}
