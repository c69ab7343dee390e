/** The joining host's side of a join. It sends no secret to an unverified server (invariant N5). */
import { once } from "node:events";
import { connect, type TLSSocket } from "node:tls";
import { keyIdOf, readPrincipal } from "../../cluster/auth/certificate.ts";
import { toHex } from "../../cluster/base/bytes.ts";
import { errorWithHint } from "../../cluster/base/operation-error.ts";
import type { JoinToken } from "../../cluster/coordination/join-tokens.ts";
import { formatAddress } from "../../cluster/net/address.ts";
import {
  type Applicant,
  frameMessage,
  JOIN_PORT,
  type JoinResult,
  joinRequest,
  joinResponse,
  MAX_RESPONSE_SIZE,
  readMessage,
} from "./join-protocol.ts";

const CONNECT_TIMEOUT_MS = 5_000;
const RESPONSE_TIMEOUT_MS = 120_000;

/** Returns the local address from which the cluster is reached. Sends no request. */
export async function findOwnAddress(token: JoinToken, preferred?: string): Promise<string> {
  const socket = await connectToCluster(token, preferred);
  const { localAddress = "" } = socket;
  socket.destroy();
  return localAddress;
}

/**
 * Throws OperationError only if the request was not sent. A lost response yields "failed", because
 * the cluster may have acted on the request.
 */
export async function requestJoin(token: JoinToken, applicant: Applicant): Promise<JoinResult> {
  const request = frameMessage(joinRequest, { token: token.secret, ...applicant });
  const result = await exchangeMessages(token, request, applicant.address);
  if (result !== undefined && result.type !== "diskKeys") return result;
  return { type: "failed", message: "the cluster did not respond" };
}

/**
 * Sends one request to a verified server. Returns undefined if the response is missing or
 * malformed. Throws if no server could be verified, in which case nothing was sent.
 */
export async function exchangeMessages(token: JoinToken, request: Buffer, localAddress?: string) {
  const socket = await connectToCluster(token, localAddress);
  socket.setTimeout(RESPONSE_TIMEOUT_MS, () => socket.destroy());
  socket.write(request);
  const response = await readMessage(socket, joinResponse, MAX_RESPONSE_SIZE).catch(() => {});
  socket.destroy();
  return response?.result;
}

/** Connects to the first of the token's servers that passes `checkServer`. Throws if none does. */
async function connectToCluster(token: JoinToken, localAddress?: string): Promise<TLSSocket> {
  const problems: string[] = [];
  for (const host of token.servers) {
    const target = { host, port: JOIN_PORT, localAddress };
    // The server is verified below, against the token instead of a trust store.
    const socket = connect({ ...target, rejectUnauthorized: false, minVersion: "TLSv1.3" });
    socket.on("error", () => {});
    const signal = AbortSignal.timeout(CONNECT_TIMEOUT_MS);
    const problem = await once(socket, "secureConnect", { signal })
      .then(() => checkServer(socket, token))
      .catch(({ code }: NodeJS.ErrnoException) => (signal.aborted ? "no response" : `${code}`));
    if (problem === undefined) return socket;
    socket.destroy();
    problems.push(`  ${formatAddress(host, target.port)}: ${problem}`);
  }
  const problem = ["cannot reach the token's cluster; nothing was changed", ...problems].join("\n");
  const hint = "Check the network and firewall, or get a new token with kelp host add.";
  throw errorWithHint("TIMEOUT", problem, hint);
}

/**
 * Returns undefined if the server holds the key of the token's cluster, or else the reason to
 * reject it. This is the only check of its certificate: host name and expiry are not verified.
 */
function checkServer(socket: TLSSocket, { authority }: JoinToken): string | undefined {
  // Use the certificate object from the handshake. Do not parse its DER again: the parser would
  // prefer a PEM certificate that an attacker has embedded in it.
  const certificate = socket.getPeerX509Certificate();
  const wrongAuthority = "its CA is not the one that the token pins";
  if (certificate?.issuerCertificate === undefined) return wrongAuthority;
  const { publicKey } = certificate.issuerCertificate;
  if (keyIdOf(publicKey) !== toHex(authority)) return wrongAuthority;
  if (!certificate.verify(publicKey)) return wrongAuthority;
  // The CA's signature is not enough, because every OSD and gateway has a certificate from this CA
  // too. Only a holder of the cluster key has a self-issued one.
  if (readPrincipal(certificate)?.isSelfIssued !== true) return "it does not hold the cluster key";
  return undefined;
}
