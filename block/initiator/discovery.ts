/** A SendTargets client. iscsiadm can discover only under the host's own initiator name. */
import { connect } from "node:net";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { parseAddress } from "../../cluster/net/address.ts";
import {
  createHeader,
  encodeKeys,
  FIELD,
  MAX_TEXT_SIZE,
  NO_TAG,
  OPCODE,
} from "../iscsi/protocol.ts";

const TIMEOUT_MS = 15_000;
const MAX_RESPONSE_BYTES = 2 * MAX_TEXT_SIZE;
const IMMEDIATE = 0x40;
/** Login flags for the transition from the operational stage to the full feature phase. */
const FINISH_LOGIN = 0x87;

/** Returns the portals of the target's running servers, or none if the initiator has no access. */
export async function discoverPortals(
  portal: string,
  initiator: string,
  target: string,
): Promise<string[]> {
  const login = encodeRequest("loginRequest", {
    InitiatorName: initiator,
    SessionType: "Discovery",
  });
  login[FIELD.flags] = FINISH_LOGIN;
  const query = encodeRequest("textRequest", { SendTargets: target }, NO_TAG);
  const socket = connect({ ...parseAddress(portal), signal: AbortSignal.timeout(TIMEOUT_MS) });
  // Kelp's target answers these in order, and closes the connection after the logout.
  socket.write(Buffer.concat([login, query, encodeRequest("logoutRequest", {})]));
  let responses = "";
  for await (const chunk of socket.setEncoding("latin1")) {
    responses += chunk;
    if (responses.length > MAX_RESPONSE_BYTES)
      throw new OperationError("FAILED", `the discovery response from ${portal} is too long`);
  }
  return responses.split("\0").flatMap((key) => /^TargetAddress=([^,]+),/.exec(key)?.[1] ?? []);
}

function encodeRequest(name: keyof typeof OPCODE, keys: Record<string, string>, transferTag = 0) {
  const header = createHeader(IMMEDIATE | OPCODE[name], 0, transferTag);
  const data = encodeKeys(Object.entries(keys));
  header.writeUIntBE(data.length, FIELD.dataLength, 3);
  return Buffer.concat([header, data, Buffer.alloc(-data.length & 3)]);
}
