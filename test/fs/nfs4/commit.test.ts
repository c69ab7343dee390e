/** UNSTABLE writes and COMMIT over both versions (invariant F26). */
import { expect, test } from "vitest";
import { ANONYMOUS_STATEID } from "../../../fs/nfs4/protocol.ts";
import { LAYOUT } from "../core/fixture.ts";
import { startNfs4Server } from "./fixture.ts";
import { op } from "./nfs4-client.ts";

async function start(version: number) {
  const { home, client, version3 } = await startNfs4Server();
  const handle = await version3.create(version3.root, "file");
  const range = { offset: 0, count: 4 };
  const write = (text: string, stability: "UNSTABLE" | "DATA_SYNC" | "FILE_SYNC") => {
    const args = { offset: 0, stability, data: [Buffer.from(text)] };
    if (version === 3) return version3.call("write", { handle, count: text.length, ...args });
    return client.callOn(handle, op.write({ stateid: ANONYMOUS_STATEID, ...args }));
  };
  const commit = () =>
    version === 3
      ? version3.call("commit", { handle, ...range })
      : client.callOn(handle, op.commit(range));
  const readAfterCrash = async () => {
    (await home.opened).abort(undefined);
    home.opened = home.storage.open();
    return Buffer.from(await version3.read(handle, 0, 4)).toString();
  };
  return { home, write, commit, readAfterCrash };
}

test.each([3, 4])("COMMIT makes an UNSTABLE write durable in version %i", async (version) => {
  const { home, write, commit, readAfterCrash } = await start(version);
  const { stability, verifier } = await write("data", "UNSTABLE");
  expect(stability).toBe("UNSTABLE");
  expect(home.storage.cluster.namesIn(LAYOUT.dataPool)).toEqual([]);
  expect((await commit()).verifier).toBe(verifier);
  expect(await readAfterCrash()).toBe("data");
});

test.each([3, 4])("COMMIT reveals a lost write in version %i", async (version) => {
  const { write, commit, readAfterCrash } = await start(version);
  const { verifier } = await write("data", "UNSTABLE");
  expect(await readAfterCrash()).toBe("");
  expect((await commit()).verifier).not.toBe(verifier);
});

test("F27: an UNSTABLE write on a connection from before a takeover does not execute", async () => {
  const { home, write } = await start(3);
  home.recoveredAtMs = Number.POSITIVE_INFINITY;
  await write("data", "FILE_SYNC");
  await expect(write("a longer text", "UNSTABLE")).rejects.toThrow();
  const files = await home.opened;
  await files.flush();
  expect(files.usage.usedBytes).toBe(4);
});

test.each([
  [3, "DATA_SYNC"],
  [3, "FILE_SYNC"],
  [4, "DATA_SYNC"],
  [4, "FILE_SYNC"],
] as const)("a version %i write with %s needs no COMMIT", async (version, stability) => {
  const { write, readAfterCrash } = await start(version);
  await write("old", "UNSTABLE");
  expect((await write("data", stability)).stability).toBe("FILE_SYNC");
  expect(await readAfterCrash()).toBe("data");
});
