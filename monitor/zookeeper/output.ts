/**
 * Output buffering. Replies and watch events are collected per client and sent as one write at the
 * end of the step. Replies are appended to a pooled buffer. An event is encoded once and shared by
 * all its recipients.
 */
import { encode, record } from "../../cluster/wire/codec.ts";
import { Writer } from "../../cluster/wire/writer.ts";
import { int } from "../../cluster/zookeeper/protocol/jute.ts";
import {
  EVENT_TYPES,
  KEEPER_STATES,
  replyHeader,
  watcherEvent,
  XIDS,
} from "../../cluster/zookeeper/protocol/records.ts";
import type { TriggerType } from "../tree/batch.ts";
import { chargeMemory } from "./admission.ts";
import { destroyClient } from "./connection.ts";
import type { Client, Output, ServerState } from "./server-state.ts";

const HEADER_SIZE = 16;
const LENGTH_PREFIX_SIZE = 4;
/** Largest body that is copied into the output buffer. Larger ones are sent by reference. */
const MAX_COPY_BYTES = 16 << 10;
const WRITER_SLAB_SIZE = 64 << 10;
const MAX_POOLED_WRITERS = 64;

const eventPacket = record({ size: int, header: replyHeader, event: watcherEvent });

export interface Reply {
  readonly xid: number;
  readonly zxid: number;
  readonly error: number;
  readonly response: Uint8Array | undefined;
}

export function writeReply(state: ServerState, client: Client, reply: Reply): void {
  const { response } = reply;
  const bodySize = response === undefined ? 0 : response.byteLength;
  const output = getOutput(state, client);
  const writer = getWriter(state, output);
  writer.i32be(HEADER_SIZE + bodySize);
  writer.i32be(reply.xid);
  writer.i32be(Math.floor(reply.zxid / 2 ** 32));
  writer.i32be(reply.zxid | 0);
  writer.i32be(reply.error);
  output.bytes += LENGTH_PREFIX_SIZE + HEADER_SIZE + bodySize;
  client.counts.packetsSent += 1;
  state.counts.packetsSent += 1;
  if (response !== undefined && bodySize > 0) {
    if (bodySize <= MAX_COPY_BYTES) writer.raw(response);
    else writeChunk(output, response);
  }
  // Check now as well as at the end of the step: one step can complete a thousand large reads.
  if (client.unsentBytes + output.bytes > state.limits.maxOutputBytes)
    closeSlowClient(state, client);
}

/** Encodes a watch event packet, which is identical for all recipients. */
export function encodeEvent(type: TriggerType, path: string, zxid: number): Uint8Array {
  const event = { type: EVENT_TYPES[type], state: KEEPER_STATES.SyncConnected, path };
  const header = { xid: XIDS.notification, zxid, err: 0 };
  const packet = encode(eventPacket, { size: 0, header, event });
  new DataView(packet.buffer, packet.byteOffset).setInt32(
    0,
    packet.byteLength - LENGTH_PREFIX_SIZE,
    false,
  );
  return packet;
}

export function writeEvent(state: ServerState, client: Client, packet: Uint8Array): void {
  const output = getOutput(state, client);
  writeChunk(output, packet);
  output.bytes += packet.byteLength;
  client.counts.packetsSent += 1;
  state.counts.packetsSent += 1;
  state.counts.eventsSent += 1;
  state.counts.eventBytes += packet.byteLength;
}

/** Writes bytes without a reply header: a connect response or four-letter command output. */
export function writeRaw(state: ServerState, client: Client, bytes: Uint8Array): void {
  const output = getOutput(state, client);
  writeChunk(output, bytes);
  output.bytes += bytes.byteLength;
  client.counts.packetsSent += 1;
  state.counts.packetsSent += 1;
}

/** Whether responses must pause until the client has read some of its output. */
export function isOutputFull({ limits }: ServerState, client: Client): boolean {
  return client.unsentBytes + (client.output?.bytes ?? 0) >= limits.pauseOutputBytes;
}

/** Emits the buffered output at the end of a step, and disconnects slow clients. */
export function flushOutputs(state: ServerState): void {
  const { clientsWithOutput } = state;
  if (clientsWithOutput.length === 0) return;
  state.clientsWithOutput = [];
  for (const client of clientsWithOutput) {
    const { output } = client;
    if (output === undefined) continue;
    releaseWriter(state, output);
    if (!state.clients.has(client.id)) continue;
    if (client.session !== 0 && client.timeoutMs < state.minServedTimeoutMs) {
      if (client.phase === "open") state.heldClients.add(client);
      chargeMemory(state, client);
      continue;
    }
    client.output = undefined;
    client.wasServed = true;
    setUnsent(state, client, client.unsentBytes + output.bytes);
    if (client.unsentBytes > state.limits.maxOutputBytes) {
      closeSlowClient(state, client);
      continue;
    }
    state.effects.push({ type: "write", client: client.id, chunks: output.chunks });
  }
}

/** Makes the end of this step reconsider the client's output, if it is held. */
export function retryOutput(state: ServerState, client: Client): void {
  if (state.heldClients.delete(client)) state.clientsWithOutput.push(client);
}

/** Updates the client's unsent byte count and the server's total. */
export function setUnsent(state: ServerState, client: Client, bytes: number): void {
  state.unsentBytes += bytes - client.unsentBytes;
  client.unsentBytes = bytes;
  chargeMemory(state, client);
}

function closeSlowClient(state: ServerState, client: Client): void {
  state.counts.slowClientsClosed += 1;
  const reason = "the client is not reading its responses";
  destroyClient(state, client, reason, "warn");
}

function getOutput(state: ServerState, client: Client): Output {
  if (state.heldClients.size > 0) retryOutput(state, client);
  if (client.output !== undefined) return client.output;
  const output: Output = { chunks: [], bytes: 0, writer: undefined };
  client.output = output;
  state.clientsWithOutput.push(client);
  return output;
}

function getWriter(state: ServerState, output: Output): Writer {
  output.writer ??= state.writers.pop() ?? new Writer(WRITER_SLAB_SIZE);
  return output.writer;
}

function writeChunk(output: Output, bytes: Uint8Array): void {
  if (output.writer !== undefined && output.writer.length > 0) {
    output.chunks.push(output.writer.finish());
  }
  output.chunks.push(bytes);
}

function releaseWriter(state: ServerState, output: Output): void {
  const { writer } = output;
  if (writer === undefined) return;
  if (writer.length > 0) output.chunks.push(writer.finish());
  output.writer = undefined;
  if (state.writers.length < MAX_POOLED_WRITERS) state.writers.push(writer);
}
