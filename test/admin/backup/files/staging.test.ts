import { expect, test } from "vitest";
import { tryWithStagingLock } from "../../../../admin/backup/files/staging.ts";
import { RESTORE_LOCKS_PATH } from "../../../../cluster/coordination/paths.ts";
import { connectedClient } from "../../../cluster/zookeeper/client/client-fixture.ts";

test("a staging lock excludes other sessions from its digest, and leaves no znode", async () => {
  const { fixture, client } = await connectedClient();
  const other = fixture.client();
  const tryOther = (name: string) => tryWithStagingLock(other, name, async () => "ran");
  const whileHeld = tryWithStagingLock(client, "restore-aa", async () => [
    await tryOther("restore-aa-1"),
    await tryOther("restore-bb-1"),
  ]);
  expect(await fixture.until(whileHeld)).toEqual([undefined, "ran"]);
  expect(await fixture.until(tryOther("restore-aa-1"))).toBe("ran");
  expect(fixture.server.children(RESTORE_LOCKS_PATH)).toEqual([]);
});
