/**
 * Size limits for client requests. A request that does not fit into one message between members can
 * never be replicated, so it must be rejected on arrival.
 *
 * The tightest constraint is the Paxos promise, which carries all entries after the snapshot:
 *
 *   MAX_BYTES_SINCE_CHECKPOINT   4 MiB   applied, but uncommitted again after a restart
 *   2 x in-flight window         8 MiB   from this leader and the previous one; each is
 *                                        MAX_BYTES_IN_FLIGHT or one larger value
 *
 * A znode's snapshot record holds a path, an ACL and data, each from a single request. It is thus
 * at most three requests long, which also fits into one payload.
 */

/** Upper limit of jute.maxbuffer: the size of a client packet, excluding its length prefix. */
export const MAX_REQUEST_BYTES = 4 << 20;
/** Maximum total size of a client's identities, which accompany each of its writes. */
export const MAX_IDENTITY_BYTES = 16 << 10;
/** Maximum size of a log entry: the request, the identities and the framing. */
export const MAX_ENTRY_BYTES = MAX_REQUEST_BYTES + 2 * MAX_IDENTITY_BYTES;
