import { expect, test, vi } from "vitest";
import { tryWithStagingLock } from "../../../../admin/backup/files/staging.ts";
import { RESTORE_LOCKS_PATH } from "../../../../cluster/coordination/paths.ts";
import { connectedClient } from "../../../cluster/zookeeper/client/client-fixture.ts";

const BUSY = { type: "busy" };
const RAN = { type: "done", result: "ran" };

test("a staging lock excludes other sessions from its digest, and leaves no znode", async () => {
  const { fixture, client } = await connectedClient();
  const other = fixture.client();
  const tryOther = (name: string) => tryWithStagingLock(other, name, async () => "ran");
  const whileHeld = tryWithStagingLock(client, "restore-aa", async () => [
    await tryOther("restore-aa-1"),
    await tryOther("restore-bb-1"),
  ]);
  expect(await fixture.until(whileHeld)).toEqual({ type: "done", result: [BUSY, RAN] });
  expect(await fixture.until(tryOther("restore-aa-1"))).toEqual(RAN);
  expect(fixture.server.children(RESTORE_LOCKS_PATH)).toEqual([]);
});

test("a staging lock excludes a second caller in the same session", async () => {
  const { fixture, client } = await connectedClient();
  const task = vi.fn(async () => "ran");
  const tryLock = () => tryWithStagingLock(client, "restore-aa", task);
  const attempts = await fixture.until(Promise.all([tryLock(), tryLock()]));
  expect(task).toHaveBeenCalledOnce();
  expect(attempts).toEqual([RAN, BUSY]);
  expect(await fixture.until(tryLock())).toEqual(RAN);
});
