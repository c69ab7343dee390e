/**
 * Reads the server name indication (SNI) from the first TLS record of a connection.
 *
 * Node's SNICallback adds a certificate to the default one instead of replacing it, so a server
 * with an ECDSA default never presents an RSA certificate. HTTPS ports therefore choose their
 * certificate before the handshake starts.
 */
import type { Socket } from "node:net";
import { HANDSHAKE_RECORD } from "./tls.ts";

const RECORD_HEADER_SIZE = 5;
const MAX_RECORD_SIZE = 16 << 10;
/** The session ID follows the handshake header, the version and the client's random bytes. */
const SESSION_ID_OFFSET = RECORD_HEADER_SIZE + 4 + 2 + 32;
const SERVER_NAME_EXTENSION = 0;

/** Pauses the socket once it has a whole TLS record, or other data. The data remains unread. */
export function peekFirstRecord(socket: Socket, onRecord: (data: Buffer) => void): void {
  let data = Buffer.alloc(0);
  const close = (): void => void socket.destroy();
  const onData = (chunk: Buffer): void => {
    data = Buffer.concat([data, chunk]);
    if (data[0] === HANDSHAKE_RECORD && !hasCompleteRecord(data)) return;
    socket.pause().off("end", close).off("data", onData).unshift(data);
    onRecord(data);
  };
  socket.on("end", close).on("data", onData);
}

function hasCompleteRecord(data: Buffer): boolean {
  const size = data.length - RECORD_HEADER_SIZE;
  return size >= 0 && size >= Math.min(data.readUInt16BE(3), MAX_RECORD_SIZE);
}

/** Returns the lowercase name, or undefined if there is no valid one. OpenSSL checks the rest. */
export function readServerName(hello: Buffer): string | undefined {
  const u8 = (offset: number) => hello[offset] ?? 0;
  const u16 = (offset: number) => (u8(offset) << 8) | u8(offset + 1);
  const cipherSuites = SESSION_ID_OFFSET + 1 + u8(SESSION_ID_OFFSET);
  const compression = cipherSuites + 2 + u16(cipherSuites);
  const extensions = compression + 1 + u8(compression);
  for (let offset = extensions + 2; offset < hello.length; offset += 4 + u16(offset + 2)) {
    if (u16(offset) !== SERVER_NAME_EXTENSION) continue;
    // The name follows the extension's header, the list's length, and its own type and length.
    const name = hello.toString("latin1", offset + 9, offset + 9 + u16(offset + 7));
    return /^\w[\w.-]{0,252}$/.test(name) ? name.toLowerCase() : undefined;
  }
  return undefined;
}
