/**
 * Message registry. Each message has a name, which is its `type` tag in the program, and a numeric
 * ID, which is its frame type on the wire:
 *
 *   const prepare = versioned(1, record({ ballot: u53 }));
 *   const registry = createRegistry({ prepare: { id: 0x0101, body: prepare } });
 *   type Message = MessageOf<typeof registry>; // { type: "prepare", ballot: number }
 *
 * Never reuse an ID. To change a message, add a new version of its body.
 */
import type { Principal } from "../base/principal.ts";
import { record, type VariantOf, type Variants, VariantTable } from "./codec.ts";
import { Reader } from "./reader.ts";
import { type Versioned, versioned } from "./versioned.ts";
import type { Writer } from "./writer.ts";

/** Lower IDs are reserved for transport frames. */
export const FIRST_MESSAGE_ID = 0x0100;
const LAST_MESSAGE_ID = 0xffff;

export interface Registry<Message> {
  /**
   * Writes the message's fields (Ceph's front segment, without the bulk payload) and returns its
   * type ID.
   */
  encode(out: Writer, message: Message): number;
  /**
   * Decodes a message's fields. Throws CodecError if the ID is unknown or `control` does not hold
   * exactly one message of that type.
   */
  decode(id: number, control: Uint8Array): Message;
  /** Whether the principal may send this request or one-way message (invariant S2). */
  permits(principal: Principal, message: Message): boolean;
}

export type MessageOf<R> = R extends Registry<infer Message> ? Message : never;

type Messages = Variants & Readonly<Record<string, { readonly body: Versioned<object> }>>;

/** The first version of a message body with these fields. */
export function messageBody<const F extends Parameters<typeof record>[0]>(fields: F) {
  return versioned(1, record(fields));
}

/** The monitor role may send every message. Other roles may send only what `permits` accepts. */
export function createRegistry<const M extends Messages>(
  messages: M,
  permits: (principal: Principal, message: VariantOf<M>) => boolean = () => false,
): Registry<VariantOf<M>> {
  const table = new VariantTable(messages, FIRST_MESSAGE_ID, LAST_MESSAGE_ID);
  return {
    permits: (principal, message) => principal.role === "monitor" || permits(principal, message),
    encode(out, message) {
      const { id, body } = table.lookup(message);
      body.encode(out, message);
      return id;
    },
    decode(id, control) {
      const input = new Reader(control);
      const message = table.decode(id, input);
      if (input.remaining > 0) {
        throw input.fail("TRAILING", `${message.type}: ${input.remaining} trailing bytes`);
      }
      return message as VariantOf<M>;
    },
  };
}
