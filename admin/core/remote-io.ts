/**
 * The clock, randomness, transport and compression with which an operation reads and writes backups
 * on a *remote*, which is an external S3 server.
 */
import { promisify } from "node:util";
import { deflateRaw, inflateRaw } from "node:zlib";
import { retryTimingOf } from "../../client/s3/s3-client.ts";
import type { Session } from "./context.ts";

const THREADED_ZLIB = { deflate: promisify(deflateRaw), inflate: promisify(inflateRaw) };

/** Defaults to HTTP and zlib's thread pool. A session's `remoteIo` overrides both. */
export function remoteIoOf({ machine, remoteIo }: Pick<Session, "machine" | "remoteIo">) {
  const { randomBytes } = machine;
  return { ...retryTimingOf(machine), randomBytes, zlib: THREADED_ZLIB, ...remoteIo };
}
