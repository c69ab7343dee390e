/** Messages, payloads and injectable bugs of the transport scenario. */
import { compareBytes } from "../../../cluster/base/bytes.ts";
import { createPrng, randomBytes } from "../../../cluster/base/prng.ts";
import { oneOf, record, u32, u53 } from "../../../cluster/wire/codec.ts";
import { createRegistry, type MessageOf } from "../../../cluster/wire/registry.ts";
import { versioned } from "../../../cluster/wire/versioned.ts";

/**
 * How a request is handled. "forward" first sends another request, and "garbled" throws a
 * CodecError.
 */
export const HANDLER_ACTIONS = ["respond", "reject", "garbled", "forward"] as const;
export type HandlerAction = (typeof HANDLER_ACTIONS)[number];

export const testRegistry = createRegistry({
  request: {
    id: 0x0100,
    body: versioned(1, record({ id: u53, action: oneOf(...HANDLER_ACTIONS) })),
  },
  response: { id: 0x0101, body: versioned(1, record({ id: u53 })) },
  /** A one-way message. Each messenger numbers its notes per peer. */
  note: { id: 0x0102, body: versioned(1, record({ sender: u53, sequence: u53, holdMs: u32 })) },
});
export type TestMessage = MessageOf<typeof testRegistry>;

export const MAX_PAYLOAD_SIZE = 4 << 20;
/** Payloads are slices of this buffer, so they are cheap to generate and verify. */
const POOL = randomBytes(createPrng(1), MAX_PAYLOAD_SIZE + (64 << 10));
const STRIDE = 7919;

export function payloadOf(key: number, size: number): Uint8Array {
  const from = (key * STRIDE) % (POOL.byteLength - size + 1);
  return POOL.subarray(from, from + size);
}

export function isPayloadOf(bytes: Uint8Array, key: number, size: number): boolean {
  return bytes.byteLength === size && compareBytes(bytes, payloadOf(key, size)) === 0;
}

/**
 * Deliberate bugs that the checker must detect:
 *
 * - lost-chunk: a stream occasionally drops received bytes.
 * - handled-twice: a request is occasionally delivered twice.
 * - early-end: a graceful close destroys its streams immediately.
 */
export const INJECTED_BUGS = ["lost-chunk", "handled-twice", "early-end"] as const;
export type InjectedBug = (typeof INJECTED_BUGS)[number] | "none";
