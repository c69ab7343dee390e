/** Discovery from real iSCSI servers. test/interop/vm adds the paths on a kernel. */
import { expect, test, vi } from "vitest";
import { SILENT_LOG } from "../../cluster/base/log.ts";
import { Latch } from "../../cluster/base/waiters.ts";
import { addMissingPaths } from "../../csi/node/paths.ts";
import { DriverServer } from "../../csi/protocol/server.ts";
import { HOST, startTarget } from "../block/iscsi/server-fixture.ts";

test("adds a path to each reachable server, unless the volume is busy or revoked", async () => {
  const { account, portal, addServer, volumes } = await startTarget();
  const [stopped, added] = [await addServer(), await addServer()];
  await stopped.server.close();
  const session = { ...account, id: "1", portal, isLoggedIn: true, disk: "sda" };
  const listMultipathTargets = async () => new Map([[account.target, [session]]]);
  const server = new DriverServer("block", "1", SILENT_LOG);
  const listAdded = async () => {
    const addPath = vi.fn(async () => {});
    await addMissingPaths(HOST, { listMultipathTargets, addPath }, server, SILENT_LOG);
    return addPath.mock.calls;
  };
  const unstaged = new Latch();
  void server.runExclusively("disk", () => unstaged.released);
  expect(await listAdded()).toEqual([]);
  unstaged.release();
  expect(await listAdded()).toEqual([[account.target, added.portal]]);
  await volumes.revokeInitiator("disk", HOST);
  expect(await listAdded()).toEqual([]);
});
