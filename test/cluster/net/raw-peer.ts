/** A peer driven frame by frame, for testing protocol violations. */
import { assertDefined } from "../../../cluster/base/assert.ts";
import type { ByteStream } from "../../../cluster/net/stream.ts";
import { type Frame, FrameDecoder } from "../../../cluster/wire/frame.ts";

export class RawPeer {
  readonly frames: Frame[] = [];
  closeReason: string | undefined;
  readonly #stream: ByteStream;

  constructor(stream: ByteStream) {
    this.#stream = stream;
    const decoder = new FrameDecoder({ maxControlSize: 1 << 20, maxPayloadSize: 1 << 24 });
    stream.start({
      data: (chunk) => {
        decoder.push(chunk);
        for (let frame = decoder.next(); frame; frame = decoder.next()) this.frames.push(frame);
      },
      drain: () => {},
      close: (reason) => {
        this.closeReason = reason;
      },
    });
  }

  write(chunks: readonly Uint8Array[]): void {
    if (this.closeReason === undefined) this.#stream.write(chunks);
  }

  /** Stops reading, like a hung process. */
  pause(): void {
    this.#stream.pause();
  }

  /** Removes and returns the oldest received frame of this type. */
  take(type: number): Frame {
    const frame = this.frames.find((each) => each.type === type);
    this.frames.splice(0, this.frames.length, ...this.frames.filter((each) => each !== frame));
    return assertDefined(frame, `a frame of type ${type}`);
  }
}
