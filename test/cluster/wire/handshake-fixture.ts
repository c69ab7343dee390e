import { assertDefined } from "../../../cluster/base/assert.ts";
import { type Frame, FrameDecoder } from "../../../cluster/wire/frame.ts";
import { HANDSHAKE_LIMITS } from "../../../cluster/wire/handshake.ts";

export function nonce(byte: number): Uint8Array {
  return new Uint8Array(32).fill(byte);
}

/** Decodes the frame that one handshake step sent. */
export function frameOf(chunks: readonly Uint8Array[]): Frame {
  const decoder = new FrameDecoder(HANDSHAKE_LIMITS);
  for (const chunk of chunks) decoder.push(chunk);
  return assertDefined(decoder.next(), "a handshake frame");
}
