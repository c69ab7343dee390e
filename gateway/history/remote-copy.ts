/** Keeps the link to a remote busy while its versions are copied into a bucket, in bounded memory. */
import { type Segment, STRIPE_BYTES } from "../../client/class/bucket-index/index-values.ts";
import { splitRange } from "../../client/striping.ts";
import { assert } from "../../cluster/base/assert.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import type { ReadSegment, StoredVersion, VersionWriter } from "./version-writer.ts";

export const MAX_REMOTE_KEYS = 64;
const MAX_SMALL_BYTES = 1 << 20;
const MAX_LARGE_COPIES = 4;
/** A large copy downloads this many stripes, also of later parts, while it writes a window. */
const READ_AHEAD_STRIPES = 3;

export class RemoteCopier {
  readonly #largeCopies = new Semaphore(MAX_LARGE_COPIES);

  copy(writer: VersionWriter, { summary, data }: StoredVersion, read: ReadSegment) {
    if (data.type === "inline" || summary.size <= MAX_SMALL_BYTES) return writer.copy(read);
    return this.#largeCopies.run(async () => {
      const upcoming = startReads(data.segments, read);
      const started: { segment: Segment; offset: number; result: Promise<Uint8Array> }[] = [];
      const copied = writer.copy((segment, { offset }) => {
        while (started.length <= READ_AHEAD_STRIPES) {
          const { done, value } = upcoming.next();
          if (done) break;
          started.push(value);
        }
        const next = started.shift();
        assert(next?.segment === segment && next.offset === offset, "reads must be in order");
        return next.result;
      });
      try {
        return await copied;
      } finally {
        await Promise.allSettled(started.map(({ result }) => result));
      }
    });
  }
}

function* startReads(segments: readonly Segment[], read: ReadSegment) {
  for (const segment of segments) {
    for (const { index, length } of splitRange({ offset: 0, length: segment.size }, STRIPE_BYTES)) {
      const offset = index * STRIPE_BYTES;
      const result = read(segment, { offset, length });
      result.catch(() => {}); // Rethrown when the writer reaches this stripe.
      yield { segment, offset, result };
    }
  }
}
