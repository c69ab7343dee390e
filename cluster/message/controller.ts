/** The registry of all messages to and from the controller. */
import { isFenceable } from "../base/ids.ts";
import { type Principal, pinnedOsd } from "../base/principal.ts";
import { GATEWAY_APPLICATION, GATEWAY_POOL_NAMES } from "../map/pool-info.ts";
import { bool, bytes, optional, record, str, u53, type VariantOf } from "../wire/codec.ts";
import { createRegistry, messageBody } from "../wire/registry.ts";
import { versioned } from "../wire/versioned.ts";
import { COMMAND_MESSAGES } from "./command.ts";
import { EPISODE_MESSAGES } from "./episode.ts";
import { LOAD_MESSAGES } from "./load.ts";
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

const MESSAGES = {
  ...OSD_REPORTS,
  ...CONTROLLER_RESPONSES,
  ...PROBE_MESSAGES,
  ...COMMAND_MESSAGES,
  ...QUERIES,
  ...QUERY_RESPONSES,
  ...EPISODE_MESSAGES,
  ...MUTE_MESSAGES,
  ...LOAD_MESSAGES,
  /** Records a change that does not affect the map. The response is `ack`. */
  audit: { id: 0x0382, body: messageBody({ author: str, text: str }) },
  /** Requests a new certificate for the key that the sender's connection uses. */
  renewCertificate: { id: 0x0383, body: messageBody({ willSave: bool }) },
  certificate: { id: 0x0384, body: messageBody({ der: bytes }) },
} as const;
export type ControllerMessage = VariantOf<typeof MESSAGES>;

export const controllerRegistry = createRegistry(MESSAGES, (principal, message) => {
  if (message.type === "renewCertificate") return true;
  if (message.type === "reportLoad") return principal.role !== "client";
  switch (principal.role) {
    case "admin":
      return !Object.hasOwn(OSD_REPORTS, message.type);
    case "osd":
      return permitsOsd(principal, message);
    case "gateway":
      return ["queryHealth", "audit"].includes(message.type) || isGatewayPoolSetup(message);
    case "nbd":
    case "nfs":
      // A standby also uses this query to check that it can reach the controller.
      if (message.type === "queryPoolDf" || isFencing(message)) return true;
      return message.type === "queryProgress" && principal.role === "nfs";
    case "client":
      // kelp disk erase uses the agent's credential on a storage-only host.
      return message.type === "queryPgMap" && principal.name.startsWith("agent.");
    default:
      return false;
  }
});

/** An OSD may send reports and probes, query PG states, and request or claim its ID. */
function permitsOsd(principal: Principal, message: ControllerMessage): boolean {
  const pinned = pinnedOsd(principal);
  switch (message.type) {
    case "osdCreate":
      return pinned === undefined;
    case "command": {
      const { command, force } = message;
      if (command.type !== "osdNew" || force === true) return false;
      return pinned === undefined || command.osd === pinned;
    }
    case "probe":
    case "connectBack":
    case "queryPgs":
      return true;
    default:
      return Object.hasOwn(OSD_REPORTS, message.type);
  }
}

/** Whether the message creates or tags one of the gateway's pools, and sets nothing else. */
function isGatewayPoolSetup(message: ControllerMessage): boolean {
  if (message.type !== "command" || message.force === true) return false;
  if (message.command.type !== "poolCreate" && message.command.type !== "poolSet") return false;
  const { type: _, confirm: __, name, application, ...settings } = message.command;
  return (
    Object.values<string>(GATEWAY_POOL_NAMES).includes(name) &&
    application === GATEWAY_APPLICATION &&
    Object.values(settings).every((value) => value === undefined)
  );
}

/** Whether the message blocklists a fenceable client for the default duration. */
function isFencing(message: ControllerMessage): boolean {
  if (message.type !== "command" || message.force === true) return false;
  if (message.command.type !== "blocklistAdd") return false;
  return isFenceable(message.command.address) && message.command.durationMs === undefined;
}

export type ControllerMessageOf<Type extends ControllerMessage["type"]> = Extract<
  ControllerMessage,
  { readonly type: Type }
>;

/** The data of a controller's election znode. */
export const controllerAddress = versioned(1, record({ name: str, address: str }));
