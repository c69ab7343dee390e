/**
 * Pre-encoded ZooKeeper request packets; only the xid is set when one is sent. The load generator
 * shares the machine with the servers, so it must be cheap.
 */
import { encode } from "../../cluster/wire/codec.ts";
import {
  OPERATIONS,
  type OperationName,
  type RequestOf,
} from "../../cluster/zookeeper/client/operations.ts";
import { OPEN_ACL } from "../../cluster/zookeeper/protocol/acl.ts";

const HEADER_SIZE = 12;
const XID_OFFSET = 4;
const TYPE_OFFSET = 8;

/** Layout: int size, int xid, int type, body. */
export type Frame = Buffer;

function frame(type: number, body: Uint8Array): Frame {
  const packet = Buffer.allocUnsafe(HEADER_SIZE + body.byteLength);
  packet.writeInt32BE(packet.byteLength - 4, 0);
  packet.writeInt32BE(0, XID_OFFSET);
  packet.writeInt32BE(type, TYPE_OFFSET);
  packet.set(body, HEADER_SIZE);
  return packet;
}

export function setXid(packet: Frame, xid: number): void {
  packet.writeInt32BE(xid, XID_OFFSET);
}

function request<N extends OperationName>(name: N, body: RequestOf<N>): Frame {
  const { code, request: codec } = OPERATIONS[name];
  return frame(code, encode(codec as never, body as never));
}

export const createFrame = (path: string, data: Uint8Array): Frame =>
  request("create", { path, data, acl: OPEN_ACL, flags: 0 });
export const deleteFrame = (path: string): Frame => request("delete", { path, version: -1 });
export const existsFrame = (path: string): Frame => request("exists", { path, watch: false });
export const getFrame = (path: string, watch: boolean): Frame =>
  request("getData", { path, watch });
export const setFrame = (path: string, data: Uint8Array): Frame =>
  request("setData", { path, data, version: -1 });
export const syncFrame = (path: string): Frame => request("sync", { path });
export const closeFrame = (): Frame => request("closeSession", {});
export const pingFrame = (): Frame => request("ping", {});
