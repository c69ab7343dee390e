/** The registry of all messages to and from the controller. */
import { bool, optional, record, str, u53 } from "../wire/codec.ts";
import { createRegistry, type MessageOf, messageBody } from "../wire/registry.ts";
import { versioned } from "../wire/versioned.ts";
import { COMMAND_MESSAGES } from "./command.ts";
import { CONTROLLER_RESPONSES, OSD_REPORTS } from "./osd-report.ts";
import { PROBE_MESSAGES } from "./probe.ts";
import { QUERIES, QUERY_RESPONSES } from "./query.ts";

/** Mutes affect only health reporting and are not part of the map. The response is `health`. */
const MUTE_MESSAGES = {
  mute: {
    id: 0x0380,
    /**
     * Without a duration the mute does not expire. A sticky mute stays even if the check worsens.
     */
    body: messageBody({ code: str, durationMs: optional(u53), isSticky: bool }),
  },
  unmute: { id: 0x0381, body: messageBody({ code: str }) },
} as const;

export const controllerRegistry = createRegistry({
  ...OSD_REPORTS,
  ...CONTROLLER_RESPONSES,
  ...PROBE_MESSAGES,
  ...COMMAND_MESSAGES,
  ...QUERIES,
  ...QUERY_RESPONSES,
  ...MUTE_MESSAGES,
  /** Adds a cluster log event for a change that does not affect the map. The response is `ack`. */
  audit: { id: 0x0382, body: messageBody({ author: str, text: str }) },
});
export type ControllerMessage = MessageOf<typeof controllerRegistry>;

export type ControllerMessageOf<Type extends ControllerMessage["type"]> = Extract<
  ControllerMessage,
  { readonly type: Type }
>;

/** The data of a controller's election znode. */
export const controllerAddress = versioned(1, record({ name: str, address: str }));
