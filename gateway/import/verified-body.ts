/** Checks the data of an imported version against the source's ETag and checksum. */
import { createHash, hash } from "node:crypto";
import { compositeChecksum, type Hash, startHash } from "../../client/s3/checksums.ts";
import type { ByteRange } from "../../client/striping.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import type { DescribedVersion, ReadRange } from "../replication/versions.ts";
import { CopyReader } from "../service/object-data.ts";
import type { ObjectBody } from "../service/object-service.ts";

export class VerifiedBody {
  readonly #version: DescribedVersion;
  readonly #read: ReadRange;
  readonly #onBytes: (count: number) => void;
  /** Computes the checksum of the whole object. */
  readonly #whole: Hash | undefined;
  readonly #received: { range: ByteRange; md5: Buffer; checksum: string }[] = [];
  #stream: AsyncGenerator<Uint8Array> | undefined;

  constructor(version: DescribedVersion, read: ReadRange, onBytes: (count: number) => void) {
    this.#version = version;
    this.#read = read;
    this.#onBytes = onBytes;
    const { checksum } = version;
    this.#whole = checksum?.type === "FULL_OBJECT" ? startHash(checksum.algorithm) : undefined;
  }

  /** Opens the whole object, or each of its parts in order. */
  readonly open = (range: ByteRange): ObjectBody => {
    this.#stream = this.#receive(range);
    return { source: new CopyReader(this.#stream, []), size: range.length };
  };

  /** Releases the connection of an unfinished read. */
  async close(): Promise<void> {
    await this.#stream?.return(undefined);
  }

  /**
   * Returns the digests to store. After a mismatch, a second download tells corruption in transit,
   * which throws, from a wrong digest at the source, which must not keep the data from moving.
   */
  async verify() {
    const etag = this.#computeEtag() ?? this.#version.etag;
    const checksum = this.#computeChecksum();
    const isIntact =
      etag === this.#version.etag &&
      (!checksum || checksum.value === this.#version.checksum?.value);
    for (const { range, md5 } of isIntact ? [] : this.#received) {
      const second = createHash("md5");
      for await (const chunk of this.#read(range)) second.update(chunk);
      if (!md5.equals(second.digest()))
        throw new OperationError("FAILED", "its data was corrupted in transit");
    }
    const checksums = checksum ? this.#received.map((part) => part.checksum) : [];
    return { etag, checksum, checksums, isIntact };
  }

  async *#receive(range: ByteRange): AsyncGenerator<Uint8Array> {
    const { parts, checksum } = this.#version;
    const md5 = createHash("md5");
    const part = parts && checksum && startHash(checksum.algorithm);
    for await (const chunk of this.#read(range)) {
      for (const hasher of [md5, part, this.#whole]) hasher?.update(chunk);
      this.#onBytes(chunk.byteLength);
      yield chunk;
    }
    this.#received.push({
      range,
      md5: md5.digest(),
      checksum: part?.digest().toString("base64") ?? "",
    });
  }

  /** Returns undefined if the source's ETag cannot be derived from the data. */
  #computeEtag(): string | undefined {
    const { etag, parts, encryption } = this.#version;
    if (encryption === "SSE-KMS" || !/^[0-9a-f]{32}(?:-\d+)?$/.test(etag)) return undefined;
    const digests = Buffer.concat(this.#received.map(({ md5 }) => md5));
    if (!etag.includes("-")) return digests.toString("hex");
    return parts && `${hash("md5", digests)}-${parts.length}`;
  }

  #computeChecksum(): DescribedVersion["checksum"] {
    const { checksum, parts } = this.#version;
    if (checksum === undefined) return undefined;
    if (this.#whole) return { ...checksum, value: this.#whole.digest().toString("base64") };
    return parts && { ...checksum, value: compositeChecksum(checksum.algorithm, this.#received) };
  }
}
