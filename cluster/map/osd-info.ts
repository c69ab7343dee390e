/** Per-OSD entries of the OSD map: state (`OsdInfo`) and weights (`OsdReweight`). */
import { MAX_DEVICES } from "../../crush/map/limits.ts";
import { WEIGHT_ONE } from "../../crush/map/weight.ts";
import { type Epoch, epoch, type OsdId, osdId, type PeerName } from "../base/ids.ts";
import {
  bool,
  type Codec,
  checked,
  oneOf,
  optional,
  record,
  str,
  type TypeOf,
  u32,
  u53,
} from "../wire/codec.ts";

/** Maximum number of OSD IDs. They are array indexes, as in the CRUSH map. */
export const MAX_OSD_COUNT = MAX_DEVICES;

export const epochCodec: Codec<Epoch> = checked(u53, epoch);
export const osdIdCodec: Codec<OsdId> = checked(u32, (id) =>
  id < MAX_OSD_COUNT ? osdId(id) : undefined,
);

/** Undefined if the peer is not an OSD. */
export function osdIdOfPeer(peer: PeerName): OsdId | undefined {
  const id = Number(/^osd\.(\d+)$/.exec(peer)?.[1] ?? Number.NaN);
  return id < MAX_OSD_COUNT ? osdId(id) : undefined;
}

/** Fullness levels, as defined by the map's full ratios. */
export const FULLNESS = ["ok", "nearfull", "backfillfull", "full"] as const;
export type Fullness = (typeof FULLNESS)[number];

export const osdInfo = record({
  /** UUID of the OSD's store. Empty if the ID is new or destroyed. */
  uuid: str,
  /** First-boot epoch: when this store first booted, or 0 if it never has (invariant O28). */
  born: epochCodec,
  /** Random ID of the current or last process, or 0 before the first boot (invariant C5). */
  nonce: u53,
  up: bool,
  /** `host:port` for peers and clients. */
  address: str,
  heartbeatAddress: str,
  /** The host name that the OSD reported at boot. */
  host: str,
  version: str,
  upFrom: epochCodec,
  /** The last epoch in which the OSD is known to have been alive (Ceph's up_thru). */
  upThru: epochCodec,
  downAt: epochCodec,
  /** The epoch up to which an operator declared the OSD's data lost, or 0. */
  lostAt: epochCodec,
  /** The last interval that ended with a clean shutdown. */
  cleanFrom: epochCodec,
  cleanTo: epochCodec,
  /** The ID may be reused by a new store. */
  destroyed: bool,
  fullness: oneOf(...FULLNESS),
  /** The reweight (16.16 fixed point) before an automatic mark-out. Restored at boot. */
  weightBeforeOut: optional(u32),
  /** The OSD has never been up. Its first boot marks it in. */
  isNew: bool,
});
export type OsdInfo = TypeOf<typeof osdInfo>;

const NEVER = epoch(0);

export const NEW_OSD: OsdInfo = {
  uuid: "",
  born: NEVER,
  nonce: 0,
  up: false,
  address: "",
  heartbeatAddress: "",
  host: "",
  version: "",
  upFrom: NEVER,
  upThru: NEVER,
  downAt: NEVER,
  lostAt: NEVER,
  cleanFrom: NEVER,
  cleanTo: NEVER,
  destroyed: false,
  fullness: "ok",
  weightBeforeOut: undefined,
  isNew: true,
};

/** Both values are 16.16 fixed point, from 0 to 1. */
export const reweightCodec = record({
  /** The fraction of its CRUSH-assigned data that the OSD accepts. 0 means out. */
  weight: u32,
  /** The probability that the OSD accepts the primary role of a PG. */
  primaryAffinity: u32,
});
export type OsdReweight = TypeOf<typeof reweightCodec>;

export const DEFAULT_REWEIGHT: OsdReweight = { weight: WEIGHT_ONE, primaryAffinity: WEIGHT_ONE };
