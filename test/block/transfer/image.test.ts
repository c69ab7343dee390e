import { gzipSync } from "node:zlib";
import { describe, expect, test } from "vitest";
import { withExport } from "../../../block/transfer/export.ts";
import { importImage } from "../../../block/transfer/import-image.ts";
import { MAX_IN_FLIGHT } from "../../../block/transfer/transfer.ts";
import { Latch } from "../../../cluster/base/waiters.ts";
import { FakeClient } from "../../gateway/store/fake-cluster.ts";
import { digest, fileOf, interceptAt, noise, OBJECT, pipeOf, withFixture } from "./fixture.ts";

const IMAGE = noise(24 * OBJECT);

describe("import", () => {
  for (const open of [fileOf, pipeOf])
    test(
      `from ${open.name} stores no zeros, and rounds the size up to a sector`,
      withFixture(async (fixture) => {
        const image = Buffer.concat([noise(OBJECT), Buffer.alloc(9 * OBJECT), noise(700)]);
        await importImage(fixture.volumes, "a", open(image), fixture.options);
        const padded = Buffer.concat([image, Buffer.alloc(324)]);
        expect(digest(await fixture.read("a"))).toBe(digest(padded));
        expect(digest(await fixture.exportImage("a"))).toBe(digest(padded));
        expect(fixture.countDataObjects()).toBe(2);
      }),
    );

  test(
    "refuses an empty input, other formats and an existing name",
    withFixture(async ({ volumes, options }) => {
      const run = (text: string, isRaw = false) =>
        importImage(volumes, "a", pipeOf(Buffer.from(text, "latin1")), { ...options, isRaw });
      await expect(run("")).rejects.toThrow("is empty");
      await expect(run("QFI\xfb\0\0\0\x03")).rejects.toThrow(/qcow2.*qemu-img convert/);
      await expect(run("KDMV")).rejects.toThrow("VMDK");
      await expect(run(`${"<".repeat(64)}\x7f\x10\xda\xbe`)).rejects.toThrow("VDI");
      await expect(run(gzipSync("disk").toString("latin1"))).rejects.toThrow("decompress it");
      await expect(run("rbd diff v1\ne")).rejects.toThrow("--diff");
      expect(await volumes.catalog.read("a")).toBeUndefined();
      expect(await run("KDMV", true)).toMatchObject({ size: 512, transfer: undefined });
      await expect(run("data")).rejects.toThrow("already exists");
    }),
  );

  test(
    "stops reading while the cluster does not respond",
    withFixture(async ({ cluster, options, clock }) => {
      const client = new FakeClient(cluster.objects);
      const stalled = new Latch();
      let isTooFar = false;
      const input = interceptAt(fileOf(IMAGE), (MAX_IN_FLIGHT + 1) * OBJECT, () => {
        isTooFar = true;
      });
      const pause = () => void client.pauseAfter(0).then(() => clock.after(1_000, stalled.release));
      const volumes = cluster.connect("slow", client);
      const done = importImage(volumes, "a", interceptAt(input, 1, pause), options);
      await stalled.released;
      expect(isTooFar).toBe(false);
      client.resume();
      await done;
      expect(isTooFar).toBe(true);
    }),
  );

  test(
    "is unusable after a cancellation, and resumes only from the same file",
    withFixture(async (fixture) => {
      const { volumes, options } = fixture;
      const abort = new AbortController();
      const input = interceptAt(fileOf(IMAGE), 22 * OBJECT, () => abort.abort(new Error("stop")));
      const first = importImage(volumes, "a", input, { ...options, signal: abort.signal });
      await expect(first).rejects.toThrow("stop");
      const stopped = await volumes.catalog.require({ name: "a" });
      expect(stopped).toMatchObject({ lock: undefined, attachments: [] });
      await expect(fixture.read("a")).rejects.toThrow("unfinished import");
      await expect(fixture.exportImage("a")).rejects.toThrow("unfinished import");
      for (const other of [fileOf(noise(IMAGE.length, 2)), pipeOf(IMAGE)])
        await expect(importImage(volumes, "a", other, options)).rejects.toThrow("cannot resume");

      const positions: number[] = [];
      const onProgress = (done: number) => positions.push(done);
      await importImage(volumes, "a", fileOf(IMAGE), { ...options, onProgress });
      expect(positions[0]).toBe((22 - MAX_IN_FLIGHT + 1) * OBJECT);
      expect(digest(await fixture.read("a"))).toBe(digest(IMAGE));
    }),
  );

  test(
    "from a pipe cannot be joined by another pipe",
    withFixture(async (fixture) => {
      const { volumes, options } = fixture;
      const input = interceptAt(pipeOf(IMAGE), 20 * OBJECT, async () => {
        const other = importImage(volumes, "a", pipeOf(noise(OBJECT, 2)), options);
        await expect(other).rejects.toThrow("cannot resume");
      });
      await importImage(volumes, "a", input, options);
      expect(digest(await fixture.read("a"))).toBe(digest(IMAGE));
    }),
  );

  test(
    "that was taken over cannot write to the completed volume",
    withFixture(async (fixture) => {
      const { cluster, volumes, options } = fixture;
      const newer = noise(IMAGE.length, 2);
      const input = interceptAt(fileOf(IMAGE), 10 * OBJECT, async () => {
        await importImage(cluster.connect("second"), "a", fileOf(IMAGE), options);
        await fixture.write("a", 0, newer);
      });
      await expect(importImage(volumes, "a", input, options)).rejects.toThrow("taken over");
      expect(digest(await fixture.read("a"))).toBe(digest(newer));
    }),
  );

  test(
    "does not complete if the file changed meanwhile",
    withFixture(async (fixture) => {
      const image = noise(4 * OBJECT);
      const input = interceptAt(fileOf(image), 2 * OBJECT, () => image.fill(7));
      const result = importImage(fixture.volumes, "a", input, fixture.options);
      await expect(result).rejects.toThrow("the input changed");
      await expect(fixture.read("a")).rejects.toThrow("unfinished import");
    }),
  );
});

describe("export", () => {
  test(
    "refuses an attached volume, but not its snapshot",
    withFixture(async (fixture) => {
      const image = noise(3 * OBJECT);
      await importImage(fixture.volumes, "a", fileOf(image), fixture.options);
      await fixture.volumes.snapshot("a", "one");
      const disk = await fixture.cluster.connect("server").attach({ name: "a" });
      await disk.write(0, noise(10, 2));
      await expect(fixture.exportImage("a")).rejects.toThrow("by server; take a snapshot");
      expect(digest(await fixture.exportImage("a@one"))).toBe(digest(image));
      const resumed = await fixture.exportImage("a@one", OBJECT + 1);
      expect(digest(resumed)).toBe(digest(image.fill(0, 0, OBJECT)));
      await disk.close();
    }),
  );

  test(
    "fails if the volume is written meanwhile",
    withFixture(async (fixture) => {
      const { volumes, options } = fixture;
      await importImage(volumes, "a", fileOf(IMAGE), options);
      const result = withExport(volumes, { name: "a" }, options, async (source) => {
        for await (const { offset } of source.readImage())
          if (offset === 0) await fixture.write("a", IMAGE.length - 1, Uint8Array.of(0));
      });
      await expect(result).rejects.toMatchObject({
        code: "BUSY",
        message: expect.stringMatching(/volume a .*snapshot/),
      });
    }),
  );
});
