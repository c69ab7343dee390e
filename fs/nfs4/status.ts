/** nfsstat4 (RFC 8881, section 15), without the errors of pNFS, delegations and RPCSEC_GSS. */
import type { TypeOf } from "../../cluster/wire/codec.ts";
import { COMMON_STATUSES } from "../nfs/protocol.ts";
import { enumeration } from "../rpc/xdr.ts";

export const status = enumeration({
  ...COMMON_STATUSES,
  ACCESS: 13,
  DELAY: 10_008,
  SAME: 10_009,
  DENIED: 10_010,
  EXPIRED: 10_011,
  LOCKED: 10_012,
  GRACE: 10_013,
  SHARE_DENIED: 10_015,
  CLID_INUSE: 10_017,
  NOFILEHANDLE: 10_020,
  MINOR_VERS_MISMATCH: 10_021,
  STALE_CLIENTID: 10_022,
  STALE_STATEID: 10_023,
  OLD_STATEID: 10_024,
  BAD_STATEID: 10_025,
  NOT_SAME: 10_027,
  LOCK_RANGE: 10_028,
  SYMLINK: 10_029,
  ATTRNOTSUPP: 10_032,
  NO_GRACE: 10_033,
  RECLAIM_BAD: 10_034,
  RECLAIM_CONFLICT: 10_035,
  BADXDR: 10_036,
  LOCKS_HELD: 10_037,
  OPENMODE: 10_038,
  BADOWNER: 10_039,
  BADNAME: 10_041,
  BAD_RANGE: 10_042,
  OP_ILLEGAL: 10_044,
  ADMIN_REVOKED: 10_047,
  BADSESSION: 10_052,
  BADSLOT: 10_053,
  COMPLETE_ALREADY: 10_054,
  CONN_NOT_BOUND_TO_SESSION: 10_055,
  SEQ_MISORDERED: 10_063,
  SEQUENCE_POS: 10_064,
  REQ_TOO_BIG: 10_065,
  REP_TOO_BIG: 10_066,
  REP_TOO_BIG_TO_CACHE: 10_067,
  RETRY_UNCACHED_REP: 10_068,
  TOO_MANY_OPS: 10_070,
  OP_NOT_IN_SESSION: 10_071,
  CLIENTID_BUSY: 10_074,
  SEQ_FALSE_RETRY: 10_076,
  ENCR_ALG_UNSUPP: 10_079,
  NOT_ONLY_OP: 10_081,
  WRONG_TYPE: 10_083,
  UNION_NOTSUPP: 10_090,
  NOXATTR: 10_095,
  XATTR2BIG: 10_096,
});
export type Status = TypeOf<typeof status>;
export type ErrorStatus = Exclude<Status, "OK">;

/** Ends a COMPOUND with an error that is a final result. */
export class StatusError extends Error {
  override readonly name = "StatusError";
  readonly code: ErrorStatus;

  constructor(code: ErrorStatus, message: string = code) {
    super(message);
    this.code = code;
  }
}
