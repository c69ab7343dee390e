/** The source and target interfaces that replication and import share. */
import type { ObjectLock } from "../../client/class/bucket-index/index-values.ts";
import type { ByteRange } from "../../client/striping.ts";
import type { Envelope, ObjectMetadata } from "../service/object-metadata.ts";

export interface ListedVersion {
  readonly key: string;
  /** The S3 version ID, which is "null" for a version that was written without versioning. */
  readonly id: string;
  readonly isDeleteMarker: boolean;
  readonly size: number;
  /** Without quotes. Empty for a delete marker. */
  readonly etag: string;
  readonly modifiedAtMs: number;
}

export interface VersionPart {
  readonly number: number;
  readonly size: number;
  readonly checksum?: string | undefined;
}

/** A version without its data. A delete marker has no headers or tags. */
export interface DescribedVersion
  extends ListedVersion,
    Pick<ObjectMetadata, "headers" | "checksum"> {
  readonly tags: readonly { readonly key: string; readonly value: string }[];
  readonly lock?: ObjectLock | undefined;
  readonly encryption?: Envelope["mode"] | undefined;
  /** Undefined unless the version is a multipart object with a known layout. */
  readonly parts?: readonly VersionPart[] | undefined;
}

/** Streams plaintext. It opens nothing until it is iterated, and can be called again for a retry. */
export type ReadRange = (range: ByteRange) => AsyncIterable<Uint8Array>;

export interface VersionListing<Listed = ListedVersion> {
  /** Yields pages in S3's order: by the UTF-8 bytes of the key, and then newest first. */
  list(): AsyncIterable<readonly Listed[]>;
}

export interface VersionSource<Listed = ListedVersion, Described = DescribedVersion>
  extends VersionListing<Listed> {
  /** Returns undefined if the version has been deleted since it was listed. */
  describe(version: Listed): Promise<Described | undefined>;
  read(version: Described, range: ByteRange): AsyncIterable<Uint8Array>;
}

export interface VersionTarget<Described = DescribedVersion> {
  /** Stores a version or a delete marker, and returns its ID at the target. */
  put(version: Described, read: ReadRange): Promise<string>;
  /** Updates the tags and lock of an earlier copy. Returns false if that copy no longer exists. */
  update(version: Described, targetId: string): Promise<boolean>;
}

/** A problem with one version that a retry does not solve. Later versions of its key are copied. */
export class UncopyableError extends Error {}

/** The pending queue stores this text, by which a failback recognizes SSE-C versions. */
export const CUSTOMER_KEY_ERROR = "it is encrypted with a customer key (SSE-C)";
