/**
 * Parses a gateway's large XML documents one at a time.
 *
 * An element tree can take 80 times the memory of its text, and anonymous clients can send
 * documents. Interleaving the slices of many documents would keep all their trees on the heap.
 */
import { S3Error } from "../protocol/s3-error.ts";
import { parseXmlInSlices, SLICE_LENGTH, type XmlElement } from "./xml-reader.ts";

const MAX_QUEUED_BYTES = 64 << 20;

export class XmlParseQueue {
  #queuedBytes = 0;
  #tail: Promise<void> = Promise.resolve();

  /** Throws SlowDown if the queue is full. A document that fits in one slice is not queued. */
  async parse(bytes: Uint8Array, pause: () => Promise<void>): Promise<XmlElement> {
    const size = bytes.byteLength;
    if (size <= SLICE_LENGTH) return await parseXmlInSlices(bytes, pause);
    if (this.#queuedBytes + size > MAX_QUEUED_BYTES) throw new S3Error("SlowDown");
    this.#queuedBytes += size;
    const parsed = this.#tail.then(pause).then(() => parseXmlInSlices(bytes, pause));
    const release = (): void => {
      this.#queuedBytes -= size;
    };
    this.#tail = parsed.then(release, release);
    return await parsed;
  }
}
