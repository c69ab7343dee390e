import type { Ticket } from "../../gateway/ticket.ts";

/** The ticket of requests that tests pass to a gateway without a socket. */
export const UNLIMITED_TICKET: Ticket = {
  heldBytes: Infinity,
  spareBytes: Infinity,
  admit: () => undefined,
  reserve: async () => {},
  borrow: (maxBytes) => maxBytes,
  release: () => {},
  pace: () => undefined,
  run: (_kind, work) => work(),
};
