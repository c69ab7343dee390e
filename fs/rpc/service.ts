/** Binds RPC programs to their handlers, and decodes calls to them. */
import { tryDecode } from "../../cluster/wire/codec.ts";
import { CodecError } from "../../cluster/wire/codec-error.ts";
import { Reader } from "../../cluster/wire/reader.ts";
import {
  type ArgsOf,
  AUTH_BADCRED,
  AUTH_NONE,
  AUTH_SYS,
  type CallHeader,
  type Credential,
  callHeader,
  type NameOf,
  type Procedure,
  type Program,
  type ReplyStatus,
  type ResultOf,
  RPC_VERSION,
  systemCredential,
} from "./message.ts";

export interface Peer {
  /** The client's IP address. IPv4 addresses have the same form on IPv4 and IPv6 sockets. */
  readonly host: string;
  /** The client's source port. */
  readonly port: number;
  /** Whether both ends of the connection have loopback addresses. */
  readonly isLoopback: boolean;
  /** When the server accepted the connection, by its monotonic clock. */
  readonly connectedAtMs: number;
  /** Aborted when the connection closes. */
  readonly signal: AbortSignal;
  /** Sends a call to the client. Resolves with its reply, or undefined if the connection closes. */
  callBack?(encode: (xid: number) => Uint8Array[]): Promise<Uint8Array | undefined>;
}

export interface Call {
  readonly peer: Peer;
  readonly xid: number;
  readonly procedure: BoundProcedure;
  /** Undefined for AUTH_NONE. */
  readonly credential: Credential | undefined;
  readonly args: unknown;
  readonly encodedArgs: Uint8Array;
  /** Set by the handler, for `kelp top`. */
  fileSystem: string | undefined;
}

/** A call that is answered with an RPC error. */
export interface RefusedCall {
  readonly xid: number;
  readonly refusal: ReplyStatus;
}

export interface Handler<Args, Result> {
  /** If this rejects, the connection is closed without a reply. */
  run(args: Args, call: Call): Promise<Result>;
  /** Returns the memory to reserve, if the result can exceed a few KiB. */
  resultCost?(args: Args): number;
}

export type Handlers<P extends Program> = {
  readonly [N in NameOf<P>]: Handler<ArgsOf<P, N>, ResultOf<P, N>>;
};

/** The fields of a result that appear in metrics. `label` replaces the procedure's name. */
interface ResultSummary {
  readonly status?: string;
  readonly label?: string;
}

interface BoundProcedure extends Procedure, Handler<unknown, ResultSummary> {
  readonly name: string;
}

export interface Service {
  readonly program: Program;
  readonly procedures: ReadonlyMap<number, BoundProcedure>;
}

export function createService<P extends Program>(program: P, handlers: Handlers<P>): Service {
  const procedures = Object.entries(program.procedures).map(
    ([name, procedure]) => ({ name, ...procedure, ...handlers[name] }) as BoundProcedure,
  );
  return { program, procedures: new Map(procedures.map((each) => [each.id, each])) };
}

/** Returns undefined if the record does not start with the header of a call. */
export function decodeCall(
  services: readonly Service[],
  peer: Peer,
  record: Uint8Array,
): Call | RefusedCall | undefined {
  const input = new Reader(record);
  let header: CallHeader | undefined;
  try {
    header = callHeader.decode(input);
    const { xid } = header;
    const procedure = findProcedure(services, header);
    if ("type" in procedure) return { xid, refusal: procedure };
    const { flavor, body } = header.credential;
    const credential = flavor === AUTH_SYS ? tryDecode(systemCredential, body) : undefined;
    if (credential === undefined && flavor !== AUTH_NONE)
      return { xid, refusal: { type: "AUTH_ERROR", reason: AUTH_BADCRED } };
    const start = input.offset;
    // Like other servers, ignore any bytes after the arguments.
    const args = procedure.args.decode(input);
    const encodedArgs = record.subarray(start, input.offset);
    return { peer, xid, procedure, credential, args, encodedArgs, fileSystem: undefined };
  } catch (error) {
    if (!(error instanceof CodecError)) throw error;
    return header && { xid: header.xid, refusal: { type: "GARBAGE_ARGS" } };
  }
}

function findProcedure(
  services: readonly Service[],
  header: CallHeader,
): BoundProcedure | ReplyStatus {
  if (header.rpcVersion !== RPC_VERSION)
    return { type: "RPC_MISMATCH", low: RPC_VERSION, high: RPC_VERSION };
  const candidates = services.filter(({ program }) => program.id === header.program);
  const service = candidates.find(({ program }) => program.version === header.version);
  if (service !== undefined)
    return service.procedures.get(header.procedure) ?? { type: "PROC_UNAVAIL" };
  if (candidates.length === 0) return { type: "PROG_UNAVAIL" };
  const versions = candidates.map(({ program }) => program.version);
  return { type: "PROG_MISMATCH", low: Math.min(...versions), high: Math.max(...versions) };
}
