/** Crashes an import after each of its requests, and runs it again. */
import { expect, test } from "vitest";
import { importDiff } from "../../../block/transfer/import-diff.ts";
import { importImage } from "../../../block/transfer/import-image.ts";
import type { Volumes } from "../../../block/volume/volumes.ts";
import { FakeClient } from "../../gateway/store/fake-cluster.ts";
import { buildDiff, dataAt, digest, fileOf, noise, OBJECT, TransferFixture } from "./fixture.ts";

interface Scenario {
  prepare(fixture: TransferFixture): Promise<void>;
  start(volumes: Volumes, options: TransferFixture["options"]): Promise<unknown>;
  isComplete(volumes: Volumes): Promise<boolean>;
  /** The expected content, by volume or snapshot. */
  readonly expected: Readonly<Record<string, Buffer>>;
  /** The content of volume a if the import has not marked it yet. */
  readonly original?: Buffer;
}

/** Returns the positions at which the second runs started. */
async function crashAtEveryStep(scenario: Scenario): Promise<Set<number>> {
  const resumedAt = new Set<number>();
  for (let count = 0, hasCrashed = true; hasCrashed; count++) {
    const fixture = new TransferFixture();
    const { cluster, volumes, options } = fixture;
    await fixture.run(async () => {
      await scenario.prepare(fixture);
      const client = new FakeClient(cluster.objects);
      const crashed = client.pauseAfter(count).then(() => true);
      const finished = scenario.start(cluster.connect("first", client), options).then(() => false);
      hasCrashed = await Promise.race([crashed, finished]);
      await new Promise<void>((resolve) => fixture.clock.after(1, resolve));
      if (!(await scenario.isComplete(volumes))) {
        const content = await fixture.read("a").then(digest, (error: Error) => error.message);
        if (content !== (scenario.original && digest(scenario.original)))
          expect(content).toMatch(/unfinished import|does not exist/);
        const positions: number[] = [];
        await scenario.start(volumes, { ...options, onProgress: (done) => positions.push(done) });
        resumedAt.add(positions[0] as number);
      }
      for (const [spec, bytes] of Object.entries(scenario.expected))
        expect(digest(await fixture.read(spec)), `${spec}, step ${count}`).toBe(digest(bytes));
      fixture.clock.advance(60_000);
      await volumes.finishPendingWork(await volumes.remove("a"));
      expect(cluster.listObjects()).toEqual([]);
    });
  }
  return resumedAt;
}

test("a raw import resumes after a crash at any step", async () => {
  const image = noise(22 * OBJECT).fill(0, 3 * OBJECT, 9 * OBJECT);
  const resumedAt = await crashAtEveryStep({
    prepare: async () => {},
    start: (volumes, options) => importImage(volumes, "a", fileOf(image), options),
    async isComplete({ catalog }) {
      const volume = await catalog.read("a");
      return volume !== undefined && volume.transfer === undefined;
    },
    expected: { a: image },
  });
  expect(resumedAt.size).toBeGreaterThan(3);
});

test.each([6 * OBJECT + 512, 12 * OBJECT])(
  "a diff that resizes to %i bytes resumes after a crash at any step",
  async (size) => {
    const original = noise(8 * OBJECT);
    const extents = [
      dataAt(100, noise(3 * OBJECT, 2)),
      { offset: 3 * OBJECT + 200, length: 2 * OBJECT },
      dataAt(size - 300, noise(300, 3)),
      dataAt(OBJECT, noise(50, 4)),
    ];
    const result = Buffer.alloc(size);
    original.copy(result);
    for (const { offset, length, data } of extents)
      result.set(data ?? Buffer.alloc(length), offset);
    const diff = await buildDiff({ from: "one", to: "two", size }, extents);
    const resumedAt = await crashAtEveryStep({
      async prepare(fixture) {
        await importImage(fixture.volumes, "a", fileOf(original), fixture.options);
        await fixture.volumes.snapshot("a", "one");
      },
      start: (volumes, options) => importDiff(volumes, "a", fileOf(diff), options),
      isComplete: async ({ catalog }) => (await catalog.read("a"))?.snapshots.length === 2,
      expected: { a: result, "a@one": original, "a@two": result },
      original,
    });
    expect(resumedAt.size).toBeGreaterThan(1);
  },
);
