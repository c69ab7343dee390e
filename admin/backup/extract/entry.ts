/** The contents of a backup, in one form for buckets, volumes and file systems. */
import { isOperationError } from "../../../cluster/base/operation-error.ts";
import { CodecError } from "../../../cluster/wire/codec-error.ts";
import type { ByteString, Inode } from "../../../fs/store/schema.ts";
import { isServiceError } from "../../../gateway/service-error.ts";

/** Authenticated data, or a description of a range that is lost. */
export type Piece =
  { readonly offset: number; readonly data: Uint8Array } | { readonly loss: string };

export interface Entry extends Partial<Pick<Inode, "mode" | "uid" | "gid" | "target" | "device">> {
  /** The key or path in the subject, for messages. */
  readonly path: string;
  /** The components of the path in the destination. */
  readonly names: readonly ByteString[];
  readonly isRenamed?: boolean;
  readonly type: Inode["type"];
  readonly size: number;
  readonly modifiedMs: number;
  /** The same for all hard links to a file, and undefined for a file with one name. */
  readonly linkId?: string | undefined;
  /** The sequence number of an object's noncurrent version. */
  readonly version?: number | undefined;
  /** An object's HTTP headers, or a file's extended attributes in base64. */
  readonly metadata?: Readonly<Record<string, string>> | undefined;
  /** Set for SSE-C. `read` then yields ciphertext, which can only be verified. */
  readonly needsCustomerKey?: boolean;
  /** Set for a Swift large object, to say where its data is. `read` then yields its manifest. */
  readonly segmentsNote?: string | undefined;
  /** Yields the pieces that start at `from` or later, in order. The rest of the file is zeros. */
  read(from: number): AsyncIterable<Piece> | Iterable<Piece>;
}

/** A part of a backup that is missing or damaged. */
export interface Loss {
  readonly path: string;
  readonly loss: string;
}

/** Returns the message of an error that damage in the backup has caused, and throws any other. */
export function describeDamage(error: unknown): string {
  if (isOperationError(error) && error.reason === "DamagedBackup") return error.message;
  if (error instanceof CodecError || isServiceError(error, "DECRYPTION_FAILED"))
    return (error as Error).message;
  throw error;
}

export function lostRange(offset: number, length: number): Piece {
  return { loss: `bytes ${offset} to ${offset + length - 1} are missing or damaged` };
}
