/** Registers programs with the host's rpcbind (RFC 1833), which tells clients their port. */
import { connect, isIPv6 } from "node:net";
import { ClusterError } from "../../cluster/base/error.ts";
import { parseAddress } from "../../cluster/net/address.ts";
import { record, type TypeOf } from "../../cluster/wire/codec.ts";
import { Reader } from "../../cluster/wire/reader.ts";
import {
  decodeReplyHeader,
  encodeCall,
  LAST_FRAGMENT,
  MARK_SIZE,
  NO_AUTH,
  type Program,
} from "./message.ts";
import { bool, string, uint } from "./xdr.ts";

const SOCKET_PATH = "/var/run/rpcbind.sock";
const TIMEOUT_MS = 2_000;
const RPCBIND = { program: 100_000, version: 3 };
const SET = 1;
const UNSET = 2;

const mapping = record({
  program: uint,
  version: uint,
  network: string(),
  address: string(),
  owner: string(),
});
type Mapping = TypeOf<typeof mapping>;

/**
 * Registers all programs or none, and resolves with a function that unregisters them. A registration
 * of the same address, left by a crashed server, is adopted. One of another address is an error.
 */
export async function registerPrograms(
  programs: readonly Program[],
  boundAddress: string,
  socketPath = SOCKET_PATH,
): Promise<() => Promise<void>> {
  const registered: Mapping[] = [];
  const unregister = async (): Promise<void> => {
    // If rpcbind has stopped, there is nothing to remove.
    await Promise.allSettled(registered.splice(0).map((each) => send(socketPath, UNSET, each)));
  };
  try {
    for (const each of programs.flatMap((program) => mappingsOf(program, boundAddress))) {
      if (!(await send(socketPath, SET, each))) {
        const hint = `stop that server, or run "rpcinfo -d ${each.program} ${each.version}"`;
        throw new Error(`program ${each.program} is registered at another address; ${hint}`);
      }
      registered.push(each);
    }
    return unregister;
  } catch (cause) {
    await unregister();
    throw registrationError(cause as Error);
  }
}

function registrationError(cause: NodeJS.ErrnoException): ClusterError {
  const { message, code } = cause;
  const reason = code === undefined ? message : `${message}; check that rpcbind is running`;
  return new ClusterError("CANNOT_LISTEN", `cannot register with rpcbind: ${reason}`, { cause });
}

function mappingsOf({ id, version }: Program, boundAddress: string): Mapping[] {
  const { host, port } = parseAddress(boundAddress);
  return (host === "::" ? [host, "0.0.0.0"] : [host]).map((each) => ({
    program: id,
    version,
    network: isIPv6(each) ? "tcp6" : "tcp",
    address: `${each}.${port >> 8}.${port & 0xff}`,
    owner: "kelp",
  }));
}

async function send(path: string, procedure: number, args: Mapping): Promise<boolean> {
  const header = { xid: 1, procedure, credential: NO_AUTH, ...RPCBIND };
  const socket = connect({ path, signal: AbortSignal.timeout(TIMEOUT_MS) }).on("error", () => {});
  socket.write(Buffer.concat(encodeCall(header, mapping, args)));
  let reply = Buffer.alloc(0);
  for await (const chunk of socket) {
    reply = Buffer.concat([reply, chunk]);
    if (reply.length < MARK_SIZE) continue;
    const input = new Reader(reply);
    if (uint.decode(input) - LAST_FRAGMENT > input.remaining) continue;
    const { status } = decodeReplyHeader(input);
    if (status.type !== "SUCCESS") throw new Error(`the call was refused with ${status.type}`);
    return bool.decode(input);
  }
  throw new Error("the connection was closed without a reply");
}
