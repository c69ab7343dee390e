import { expect, test } from "vitest";
import { createDirectory, exists, ignoreMissing } from "../../../cluster/kv/durable-directory.ts";
import { renameDurably, writeDurableFile } from "../../../cluster/kv/durable-file.ts";
import { cutPowerAtEachEvent } from "../../sim/engine/crash-points.ts";
import { DiskFixture } from "../../sim/engine/disk-fixture.ts";

const createHost = (seed: number) => new DiskFixture(seed);

test.each(["old", undefined])(
  "a power loss leaves the new content or the previous one: %s",
  (old) =>
    cutPowerAtEachEvent(createHost, async ({ disk: { files } }) => {
      const vfs = files.mount();
      if (old) await writeDurableFile("/file", old, { vfs });
      return {
        work: () => writeDurableFile("/file", "new", { vfs, exclusive: !old }),
        async check(isDone) {
          const content = await ignoreMissing(files.mount().readFile("/file").then(String));
          expect(isDone ? ["new"] : ["new", old]).toContain(content);
        },
      };
    }),
);

test("a completed rename survives a power loss", () =>
  cutPowerAtEachEvent(createHost, async ({ disk: { files } }) => {
    await createDirectory("/old", files.mount());
    return {
      work: () => renameDurably("/old", "/new", files.mount()),
      async check(isDone) {
        expect(isDone ? ["new"] : ["new", "old"]).toContain(`${await files.mount().readdir("/")}`);
      },
    };
  }));

test("a created directory survives a power loss, even if a killed process began it", async () => {
  for (let events = 0, isDone = false; !isDone; events++) {
    const host = createHost(1);
    const { files } = host.disk;
    isDone = await host.runEvents(events, createDirectory("/a/b", files.mount()));
    files.crashProcess();
    await host.waitFor(createDirectory("/a/b", files.mount()));
    files.losePower(0);
    expect(await host.waitFor(exists("/a/b", files.mount())), `${events} events`).toBe(true);
  }
});

test("a failed sync keeps the old content, and leaves no temporary file", async () => {
  const host = new DiskFixture(1, { syncErrorChance: 1 });
  const vfs = host.disk.files.mount();
  await host.waitFor(vfs.writeFile("/file", "old"));
  const writing = host.waitFor(writeDurableFile("/file", "new", { vfs }));
  await expect(writing).rejects.toMatchObject({ code: "EIO" });
  expect(await host.waitFor(vfs.readdir("/"))).toEqual(["file"]);
  expect(String(await host.waitFor(vfs.readFile("/file")))).toBe("old");
});
