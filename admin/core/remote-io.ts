/** What an operation needs to reach a remote, and to read and write the backups there. */
import { promisify } from "node:util";
import { deflateRaw, inflateRaw } from "node:zlib";
import { retryTimingOf } from "../../client/s3/s3-client.ts";
import type { Session } from "./context.ts";

const THREADED_ZLIB = { deflate: promisify(deflateRaw), inflate: promisify(inflateRaw) };

/** Uses HTTP and the thread pool, unless the session replaces them. */
export function remoteIoOf({ machine, remoteIo }: Pick<Session, "machine" | "remoteIo">) {
  const { randomBytes } = machine;
  return { ...retryTimingOf(machine), randomBytes, zlib: THREADED_ZLIB, ...remoteIo };
}
