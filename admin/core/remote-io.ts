/** What an operation needs to reach a remote, and to read and write the backups there. */
import { promisify } from "node:util";
import { deflateRaw, inflateRaw } from "node:zlib";
import type { Session } from "./context.ts";

const THREADED_ZLIB = { deflate: promisify(deflateRaw), inflate: promisify(inflateRaw) };

/** Uses HTTP and the thread pool, unless the session replaces them. */
export function remoteIoOf({ machine, remoteIo }: Pick<Session, "machine" | "remoteIo">) {
  const { clock, randomBytes } = machine;
  const random = () => randomBytes(4).readUInt32BE() / 2 ** 32;
  return { clock, randomBytes, random, zlib: THREADED_ZLIB, ...remoteIo };
}
