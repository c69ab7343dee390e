/** Transfers on the in-memory cluster, in virtual time. */
import { createHash } from "node:crypto";
import { buffer } from "node:stream/consumers";
import { setImmediate } from "node:timers/promises";
import { type DiffHeader, encodeDiff } from "../../../block/transfer/diff-format.ts";
import { withExport } from "../../../block/transfer/export.ts";
import type { Extent, Input, TransferOptions } from "../../../block/transfer/transfer.ts";
import { parseSpec } from "../../../block/volume/record.ts";
import type { Volumes } from "../../../block/volume/volumes.ts";
import { createPrng, randomBytes } from "../../../cluster/base/prng.ts";
import { FakeClock } from "../../gateway/store/fake-cluster.ts";
import { joinParts, MemoryCluster } from "../volume/memory-cluster.ts";

export const OBJECT = 4096;

export class TransferFixture {
  readonly clock = new FakeClock();
  readonly cluster = new MemoryCluster(this.clock);
  readonly volumes: Volumes = this.cluster.connect();
  /** Its clock runs so fast that an import saves a checkpoint after every few steps. */
  readonly options: TransferOptions & { readonly objectSize: number };

  constructor(objectSize = OBJECT) {
    let nowMs = 0;
    const { clock } = this;
    const fastClock = {
      nowMs: () => (nowMs += 400),
      wallMs: () => clock.wallMs(),
      after: clock.after.bind(clock),
      soon: clock.soon,
    };
    this.options = { clock: fastClock, objectSize };
  }

  /** Runs `body`, and advances the time whenever it waits. */
  async run<T>(body: () => Promise<T>): Promise<T> {
    let isDone = false;
    const result = body().finally(() => {
      isDone = true;
    });
    result.catch(() => {});
    for (await setImmediate(); !isDone; await setImmediate()) this.clock.advance(200);
    return await result;
  }

  async create(name: string, size: number): Promise<void> {
    await this.volumes.create(name, { size, objectSize: this.options.objectSize });
  }

  async write(name: string, offset: number, data: Uint8Array): Promise<void> {
    const disk = await this.volumes.attach({ name });
    await disk.write(offset, data).finally(() => disk.close());
  }

  async read(spec: string): Promise<Buffer> {
    const disk = await this.volumes.attach(parseSpec(spec));
    return joinParts(await disk.read({ offset: 0, length: disk.size }).finally(() => disk.close()));
  }

  exportImage(spec: string, from = 0): Promise<Buffer> {
    return withExport(this.volumes, parseSpec(spec), this.options, async (source) => {
      const image = Buffer.alloc(source.size);
      for await (const { offset, data = [] } of source.readImage(from)) image.set(data, offset);
      return image;
    });
  }

  exportDiff(spec: string, from?: string): Promise<Buffer> {
    const { volumes, options } = this;
    const end = parseSpec(spec);
    return withExport(volumes, end, options, (source) =>
      from === undefined
        ? buffer(source.readDiff())
        : withExport(volumes, { ...end, snapshot: from }, options, (start) =>
            buffer(source.readDiff(start)),
          ),
    );
  }

  countDataObjects(): number {
    return this.cluster.listObjects().filter((name) => name.startsWith("data.")).length;
  }
}

export function withFixture(body: (fixture: TransferFixture) => Promise<void>) {
  return () => {
    const fixture = new TransferFixture();
    return fixture.run(() => body(fixture));
  };
}

export function noise(size: number, seed = 1): Buffer {
  return Buffer.from(randomBytes(createPrng(seed), size));
}

/** Comparing digests is much faster than `toEqual` on buffers. */
export function digest(bytes: Uint8Array): string {
  return `${bytes.byteLength} bytes, ${createHash("md5").update(bytes).digest("hex")}`;
}

export function fileOf(bytes: Uint8Array): Input {
  return {
    size: bytes.byteLength,
    read: async (offset, length) => bytes.subarray(offset, offset + length),
    fingerprint: async () => digest(bytes),
  };
}

/** Like a real pipe, it ignores the offset. */
export function pipeOf(bytes: Uint8Array): Input {
  let position = 0;
  return {
    size: undefined,
    async read(_, length) {
      position += length;
      return bytes.subarray(position - length, position);
    },
    fingerprint: async () => undefined,
  };
}

/** Calls `action` once, before the first read at or after `at`. */
export function interceptAt(input: Input, at: number, action: () => unknown): Input {
  let isDone = false;
  return {
    ...input,
    async read(offset, length) {
      if (offset >= at && !isDone) {
        isDone = true;
        await action();
      }
      return await input.read(offset, length);
    },
  };
}

export function buildDiff(header: DiffHeader, extents: readonly Extent[] = []): Promise<Buffer> {
  return buffer(encodeDiff(header, extents));
}

export function dataAt(offset: number, data: Uint8Array): Extent {
  return { offset, length: data.byteLength, data };
}
