/**
 * Whether a daemon is there: OSDs ask each other, and the controller asks those that are reported or have no session. Who is
 * asked hands over what its asker lacks of the map, so that a change reaches everybody without a read of the tree by each.
 */
import { epochCodec } from "../map/osd-info.ts";
import { bytes, list, oneOf, optional, record, str, u53 } from "../wire/codec.ts";
import { versioned } from "../wire/versioned.ts";

/** Increments that are handed over at once. */
export const HANDOVER_MAX = 100;

export const osdPort = oneOf("data", "heartbeat");

export const PROBE_MESSAGES = {
  /** With the epoch of the map that the asker has. */
  probe: { id: 0x0310, body: versioned(1, record({ epoch: epochCodec })) },
  /** By the process with that nonce; the records that come next, encoded. */
  probed: {
    id: 0x0311,
    body: versioned(
      1,
      record({
        nonce: u53,
        records: list(bytes, { max: HANDOVER_MAX }),
        /** How long the responder has been unable to reach the sender, if at all. */
        unreachableMs: optional(u53),
      }),
    ),
  },
  /** A booting OSD asks a peer to connect to both of its ports. */
  connectBack: { id: 0x0312, body: versioned(1, record({ address: str, heartbeatAddress: str })) },
  /** Names the port that the peer could not connect to, if any. */
  connectedBack: { id: 0x0313, body: versioned(1, record({ failedPort: optional(osdPort) })) },
} as const;
