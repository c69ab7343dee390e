/** Validates and executes the commands of the transmission phase. */
import { estimateMemory, listExtents, ZEROS } from "../serving/requests.ts";
import type { RequestOptions } from "../volume/attachment.ts";
import type { VolumeReader } from "../volume/reader.ts";
import type { Session } from "./negotiation.ts";
import {
  COMMAND,
  COMMAND_FLAG,
  type ErrorName,
  encodeBlockStatus,
  encodeReadReply,
  encodeSimpleReply,
  type Reply,
  type Request,
} from "./protocol.ts";

const { fua, noHole, dontFragment, one, fastZero } = COMMAND_FLAG;

/** Returns the error for a request that must not be executed. */
export function checkRequest(session: Session, request: Request): ErrorName | undefined {
  const { command, flags, offset, length } = request;
  const allowedFlags = findAllowedFlags(session, command);
  if (allowedFlags === undefined || (flags & ~allowedFlags) !== 0) return "EINVAL";
  if (command === COMMAND.flush) return offset === 0 && length === 0 ? undefined : "EINVAL";
  const isWrite = command === COMMAND.write || command === COMMAND.writeZeroes;
  if (session.isReadOnly && (isWrite || command === COMMAND.trim)) return "EPERM";
  if (length === 0 || (hasPayload(command) && length > session.maxPayloadSize)) return "EINVAL";
  if (offset + length > session.size) return isWrite ? "ENOSPC" : "EINVAL";
  // Zeros that must be allocated are written like any other data.
  return (flags & noHole) !== 0 && (flags & fastZero) !== 0 ? "ENOTSUP" : undefined;
}

/** Returns undefined if the command is not available. */
function findAllowedFlags(session: Session, command: number): number | undefined {
  switch (command) {
    case COMMAND.read:
      return session.isStructured ? fua | dontFragment : fua;
    case COMMAND.write:
    case COMMAND.flush:
    case COMMAND.trim:
      return fua;
    case COMMAND.writeZeroes:
      return fua | noHole | fastZero;
    case COMMAND.blockStatus:
      return session.hasAllocationContext ? fua | one : undefined;
    default:
      return undefined;
  }
}

export function isChange({ command }: Request): boolean {
  return command === COMMAND.write || command === COMMAND.writeZeroes || command === COMMAND.trim;
}

/** Whether the request or its reply carries `length` bytes of data. */
function hasPayload(command: number): boolean {
  return command === COMMAND.read || command === COMMAND.write;
}

/** Estimates the memory that a valid request needs, in bytes. */
export function estimateCost({ attachment }: Session, request: Request): number {
  const { command, flags, offset } = request;
  const { objectSize } = attachment.volume;
  const writesZeros = (flags & noHole) !== 0;
  const length = writesZeros ? Math.min(request.length, ZEROS.length) : request.length;
  return estimateMemory({ offset, length }, objectSize, writesZeros || hasPayload(command));
}

/** Every change is durable before its reply, so FLUSH and FUA have nothing to do. */
export async function executeRequest(
  { attachment, isStructured }: Session,
  request: Request,
  payload: Uint8Array,
  options: RequestOptions,
): Promise<Reply> {
  const { offset, length } = request;
  switch (request.command) {
    case COMMAND.read:
      return encodeReadReply(request, await attachment.read(request, options), isStructured);
    case COMMAND.blockStatus: {
      const maxCount = (request.flags & one) !== 0 ? 1 : Infinity;
      const list = (reader: VolumeReader) => listExtents(reader, request, maxCount);
      return [encodeBlockStatus(request, await attachment.withReader(request, list, options))];
    }
    case COMMAND.write:
      await attachment.write(offset, payload, options);
      break;
    case COMMAND.trim:
      await attachment.discard(request, options);
      break;
    case COMMAND.writeZeroes:
      if ((request.flags & noHole) === 0) await attachment.writeZeroes(request, options);
      else
        for (let done = 0; done < length; done += ZEROS.length)
          await attachment.write(offset + done, ZEROS.subarray(0, length - done), options);
      break;
  }
  return [encodeSimpleReply(request)];
}
