/** Everything that monitors say to each other. */
import { createRegistry, type MessageOf } from "../../cluster/wire/registry.ts";
import { CONSENSUS_MESSAGES } from "./paxos.ts";
import { SESSION_MESSAGES } from "./session.ts";
import { ROWS_MESSAGES } from "./snapshot.ts";

export const monitorRegistry = createRegistry({
  ...CONSENSUS_MESSAGES,
  ...ROWS_MESSAGES,
  ...SESSION_MESSAGES,
});
export type MonitorMessage = MessageOf<typeof monitorRegistry>;
