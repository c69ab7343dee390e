/** The operations that create and destroy client IDs and sessions. */
import { encode } from "../../cluster/wire/codec.ts";
import { isPrivileged } from "../nfs/access.ts";
import type { Call } from "../rpc/service.ts";
import { hyper64 } from "../rpc/xdr.ts";
import { fromKey } from "../state/collections.ts";
import type { Origin } from "../state/types.ts";
import { type Implementations, requireHandle } from "./context.ts";
import { type Args, DIRECTION, EXCHANGE, type Result, SESSION } from "./protocol.ts";
import { mayMountAny } from "./root-directory.ts";
import { StatusError } from "./status.ts";

/** The flags of EXCHANGE_ID that a client may set. */
const VALID_EXCHANGE_FLAGS = EXCHANGE.update | 0x7_0103;
/** Version 4.2 adds this flag. */
const SUPPORTS_FENCING = 4;
/** The directions of BIND_CONN_TO_SESSION: fore, back, "fore or both" and "back or both". */
const VALID_DIRECTIONS = [1, 2, 3, 7];
/** The size of a message that contains only a SEQUENCE. */
const MIN_MESSAGE_SIZE = 80;

export const SESSION_OPERATIONS = {
  async exchangeId({ server, call, args }, { ownerId, verifier, flags, protection }) {
    const validFlags = VALID_EXCHANGE_FLAGS | (args.minorVersion > 1 ? SUPPORTS_FENCING : 0);
    // Both kinds of state protection need RPCSEC_GSS.
    if (protection.type === "ssv") throw new StatusError("ENCR_ALG_UNSUPP");
    if (protection.type === "machine" || flags & ~validFlags) throw new StatusError("INVAL");
    const { exports, state, sessions } = server;
    if (!(await mayMountAny(exports, call.peer))) throw new StatusError("ACCESS");
    const identity = {
      ownerId: fromKey(ownerId),
      verifier: encode(hyper64, verifier),
      ...originOf(call),
    };
    const client = state.clients.exchangeId(identity, (flags & EXCHANGE.update) !== 0);
    return {
      clientId: client.id,
      sequence: nextSequence(sessions.entryOf(client).lastCreated),
      flags: EXCHANGE.nonPnfs + (client.isConfirmed ? EXCHANGE.confirmed : 0),
      protection,
      serverMinorId: 0,
      serverOwner: server.serverOwner,
      serverScope: server.serverOwner,
      implementation: [],
    };
  },

  async createSession({ server: { state, sessions }, call, args: { minorVersion } }, args) {
    const { sequence } = args;
    checkSessionOptions(args);
    const client = state.clients.find(args.clientId, originOf(call));
    const entry = sessions.entryOf(client);
    if (sequence === nextSequence(entry.lastCreated))
      await state.clients.confirm(client, originOf(call));
    // A retry may have created the session during the confirmation.
    if (sequence === entry.lastCreated?.sequence) return entry.lastCreated;
    if (sequence !== nextSequence(entry.lastCreated)) throw new StatusError("SEQ_MISORDERED");
    const { id, limits, backChannel } = sessions.create(client, args.fore, minorVersion);
    const flags = args.flags & SESSION.backChannel;
    backChannel.configure(args);
    if (flags !== 0) backChannel.bind(call.peer);
    const back = { ...args.back, headerPadding: 0, rdmaDepth: [] };
    entry.lastCreated = { sessionId: id, sequence, flags, fore: limits, back };
    return entry.lastCreated;
  },

  destroySession({ server, call, args, slot, position }, { sessionId }) {
    const session = server.sessions.find(sessionId, call.peer);
    if (session === slot?.session && position < args.operations.length - 1)
      throw new StatusError("NOT_ONLY_OP");
    server.sessions.destroy(session);
    return {};
  },

  /** Without state protection, any connection from the client's host can use the fore channel. */
  bindConnToSession({ server, call, position }, { sessionId, direction }) {
    if (position > 0) throw new StatusError("NOT_ONLY_OP");
    const { backChannel } = server.sessions.find(sessionId, call.peer);
    if (!VALID_DIRECTIONS.includes(direction)) throw new StatusError("INVAL");
    if (direction & DIRECTION.back) backChannel.bind(call.peer);
    return { sessionId, direction: direction & DIRECTION.both, usesRdma: false };
  },

  backchannelCtl({ session }, args) {
    session.backChannel.configure(args);
    return {};
  },

  async destroyClientid({ server: { state }, call }, { clientId }) {
    await state.clients.destroy(state.clients.find(clientId, originOf(call)));
    return {};
  },

  reclaimComplete({ server, client, current }, { isForOneFileSystem }) {
    // The form for one file system matters only after a migration.
    if (isForOneFileSystem) requireHandle(current);
    else server.state.clients.completeReclaim(client);
    return {};
  },

  /** A SEQUENCE in the first position is handled in compound.ts. */
  sequence() {
    throw new StatusError("SEQUENCE_POS");
  },

  setSsv() {
    throw new StatusError("INVAL");
  },
} satisfies Implementations;

function originOf({ peer, credential }: Call): Origin {
  const principal = credential === undefined ? "none" : `sys:${credential.uid}`;
  return { host: peer.host, isPrivileged: isPrivileged(peer), principal };
}

function nextSequence(lastCreated: Result<"createSession"> | undefined): number {
  return ((lastCreated?.sequence ?? 0) + 1) >>> 0;
}

function checkSessionOptions({ flags, fore, back }: Args<"createSession">): void {
  if (flags & ~(SESSION.persist | SESSION.backChannel | SESSION.rdma))
    throw new StatusError("INVAL");
  const sizes = [fore, back].flatMap((each) => [each.maxRequestSize, each.maxResponseSize]);
  if (Math.min(...sizes) < MIN_MESSAGE_SIZE || fore.slotCount === 0 || fore.maxOperations === 0)
    throw new StatusError("TOOSMALL");
}
