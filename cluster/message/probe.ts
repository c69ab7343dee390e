/**
 * Liveness probes. OSDs send them to each other as heartbeats, and the controller sends them to
 * OSDs that are reported failed or have no session.
 *
 * The response carries the incrementals that the sender lacks, so map changes spread without every
 * OSD reading them from the monitors.
 */

import { epochCodec } from "../map/osd-info.ts";
import { bytes, list, oneOf, optional, str, u53 } from "../wire/codec.ts";
import { messageBody } from "../wire/registry.ts";

/** Maximum number of incrementals in one response. */
const MAX_SHARED_EPOCHS = 100;

export const osdPort = oneOf("data", "heartbeat");

export const PROBE_MESSAGES = {
  /** Carries the sender's map epoch. */
  probe: { id: 0x0310, body: messageBody({ epoch: epochCodec }) },
  /** `records` holds the encoded epoch records that follow the sender's epoch. */
  probed: {
    id: 0x0311,
    body: messageBody({
      nonce: u53,
      records: list(bytes, { max: MAX_SHARED_EPOCHS }),
      /** How long the responder has been unable to reach the sender, if at all. */
      unreachableMs: optional(u53),
      /** The responder's wall clock. */
      wallMs: u53,
    }),
  },
  /** A booting OSD asks a peer to connect to both of its ports. */
  connectBack: { id: 0x0312, body: messageBody({ address: str, heartbeatAddress: str }) },
  /** Names the port that the peer could not connect to, if any. */
  connectedBack: { id: 0x0313, body: messageBody({ failedPort: optional(osdPort) }) },
} as const;
