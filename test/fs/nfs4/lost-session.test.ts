import { describe, expect, onTestFinished, test } from "vitest";
import { Latch } from "../../../cluster/base/waiters.ts";
import { encodeAttributes, maskOf } from "../../../fs/nfs4/attributes.ts";
import { MAX_REPLAY_WAIT_MS } from "../../../fs/nfs4/lost-session.ts";
import type { Operation } from "../../../fs/nfs4/protocol.ts";
import { startNfsServer } from "../nfs/server-fixture.ts";
import { Nfs4Client, op } from "./nfs4-client.ts";

/** Makes one change of each kind, in the COMPOUNDs that Linux sends, and then fails over. */
async function changeAndFailOver() {
  const server = await startNfsServer();
  const client = await Nfs4Client.mount(server.address, "/home");
  onTestFinished(() => client.close());
  const root = op.putfh({ handle: client.root });
  const file = op.putfh(await client.create(client.root, "file"));
  const getattr = op.getattr({ mask: maskOf("ino") });
  const mkdir = op.create({
    file: { type: "directory" },
    name: "directory",
    attributes: encodeAttributes({}),
  });
  const { sessionId } = client;
  const requestOf = (sequence: number, ...operations: Operation[]) => [
    op.sequence({ sessionId, slot: 1, sequence, highestSlot: 1, cacheThis: true }),
    ...operations,
  ];
  const requests = {
    create: requestOf(1, root, mkdir, op.getfh(), getattr),
    link: requestOf(2, file, op.savefh(), root, op.link({ name: "link" }), op.restorefh(), getattr),
    rename: requestOf(3, root, op.savefh(), root, op.rename({ name: "link", newName: "renamed" })),
    remove: requestOf(4, root, op.remove({ name: "file" })),
  };
  const statusOf = async (request: Operation[]) => (await client.send(request)).status;
  for (const request of Object.values(requests)) expect(await statusOf(request)).toBe("OK");
  await server.table.closeState();
  await (await server.home.opened).close();
  server.home.opened = server.home.storage.open();
  await client.connect();
  await client.completeReclaim();
  await client.mkdir(client.root, "file");
  const listNames = async () => (await client.list(client.root)).map(({ name }) => name).sort();
  return { ...server, client, root, requests, requestOf, statusOf, listNames };
}

describe("a session that was lost in a failover", () => {
  test("answers retransmitted changes without repeating them", async () => {
    const { client, requests, statusOf, listNames } = await changeAndFailOver();
    for (const request of Object.values(requests)) expect(await statusOf(request)).toBe("OK");
    expect((await client.send(requests.create)).results[3]).toMatchObject({
      value: { handle: await client.lookup(client.root, "directory") },
    });
    expect(await listNames()).toEqual(["directory", "file", "renamed"]);
  });

  test("executes nothing new", async () => {
    const { root, requestOf, statusOf, listNames } = await changeAndFailOver();
    expect(await statusOf(requestOf(5, root, op.remove({ name: "file" })))).toBe("BADSESSION");
    expect(await statusOf(requestOf(4, root, op.remove({ name: "renamed" })))).toBe("BADSESSION");
    expect(await statusOf(requestOf(4, root, op.getfh()))).toBe("BADSESSION");
    expect(await listNames()).toEqual(["directory", "file", "renamed"]);
  });

  test("returns no result to a host that has lost access", async () => {
    const { home, requests, statusOf } = await changeAndFailOver();
    home.configure({ clients: [] });
    expect(await statusOf(requests.create)).toBe("BADSESSION");
  });

  test("stops waiting for a file system that does not open", async () => {
    const { home, clock, requests, statusOf } = await changeAndFailOver();
    const requested = new Latch();
    home.fileSystem = () => new Promise(requested.release);
    const status = statusOf(requests.remove);
    await requested.released;
    await clock.advance(MAX_REPLAY_WAIT_MS);
    expect(await status).toBe("BADSESSION");
  });
});
