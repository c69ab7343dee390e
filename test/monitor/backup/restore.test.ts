import { expect, test } from "vitest";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import { READ_ACL } from "../../../cluster/zookeeper/protocol/acl.ts";
import {
  restoreTree,
  SEQUENCE_MARGIN,
  writeRestoredTree,
  ZXID_EPOCH_MARGIN,
} from "../../../monitor/backup/restore.ts";
import { TreeStateMachine } from "../../../monitor/core/tree-state-machine.ts";
import { recoverReplica } from "../../../monitor/replica/storage.ts";
import { MAX_EPOCH } from "../../../monitor/tree/batch.ts";
import { DEFAULT_SETTINGS } from "../../../monitor/tree/settings.ts";
import { createTree } from "../../../monitor/tree/tree.ts";
import { contentOf, withSession } from "../tree/tree-fixture.ts";

const EPHEMERAL = 1;

async function restore({ isRecovered = false, knownZxid = 0 } = {}) {
  const config = Buffer.from("server.9=old:1:2");
  const { fixture, client } = withSession({ settings: { config, superDigest: "super:old" } });
  fixture.create(client, "/leaf", { data: Buffer.from("x"), acl: READ_ACL });
  fixture.create(client, "/queue");
  fixture.create(client, "/queue/item");
  fixture.create(client, "/queue/lock", { flags: EPHEMERAL });
  const before = contentOf(fixture.tree);
  const restored = restoreTree({ tree: fixture.tree, createdMs: 0, isRecovered }, knownZxid);
  const store = new MemoryStore();
  await writeRestoredTree(store, restored);
  const stateMachine = new TreeStateMachine();
  const { consensus } = await recoverReplica(store, stateMachine);
  const { tree } = stateMachine;
  return { before, after: contentOf(tree), tree, restored, consensus };
}

test("keeps persistent znodes, and drops sessions and ephemeral znodes", async () => {
  const { before, after, restored } = await restore();
  for (const path of ["/leaf", "/queue/item"])
    expect(after.nodes[path]).toEqual(before.nodes[path]);
  expect(after.nodes["/queue"]).toMatchObject({ children: ["item"] });
  expect(after.sessions).toEqual([]);
  expect(restored).toMatchObject({ droppedSessions: 1, droppedEphemerals: 1, znodeCount: 7 });
});

test("takes no identity, membership or settings from the snapshot", async () => {
  const { after, tree, consensus } = await restore();
  const config = "/zookeeper/config";
  expect(after.nodes[config]).toEqual(contentOf(createTree()).nodes[config]);
  expect(tree.settings).toEqual(DEFAULT_SETTINGS);
  expect(consensus).toMatchObject({ identity: undefined, entries: [] });
});

test("raises the zxid, the Paxos round and sequence numbers", async () => {
  const { after, consensus } = await restore();
  expect(after.zxid).toBe((1 + ZXID_EPOCH_MARGIN) * 2 ** 32);
  expect(consensus.promise?.round).toBe(1 + ZXID_EPOCH_MARGIN);
  // The cversion that clients see counts creations and deletions.
  expect(after.nodes["/queue"]).toMatchObject({ cversion: 2 * (2 + SEQUENCE_MARGIN) - 1 });
  const later = await restore({ knownZxid: 50 * 2 ** 32 + 1 });
  expect(later.after.zxid).toBe((50 + ZXID_EPOCH_MARGIN) * 2 ** 32);
  await expect(restore({ knownZxid: MAX_EPOCH * 2 ** 32 })).rejects.toThrow(/cannot restore/);
});

test("does not raise the counters of a recovered tree again", async () => {
  const { before, after } = await restore({ isRecovered: true });
  expect(after.zxid).toBe(before.zxid);
  expect(after.nodes["/queue"]).toMatchObject({ cversion: 3 });
});
