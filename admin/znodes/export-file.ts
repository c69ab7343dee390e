/**
 * The file format of `kelp znode export`. It is a sequence of packets with ZooKeeper's framing:
 *
 *   signature   header   znode ... znode   end
 *
 * The first znode is the root of the export, and every other znode comes after its parent. The end
 * packet holds the SHA-256 of all earlier packets, so an incomplete file never verifies.
 *
 * The checksum is not a signature, and nothing is encrypted. The file has the znodes' data, the
 * password hashes in their ACLs, and the password of the import.
 */
import { createHash } from "node:crypto";
import { equalBytes, utf8 } from "../../cluster/base/bytes.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { bytes, decode, encode, record, type TypeOf, union } from "../../cluster/wire/codec.ts";
import { CodecError } from "../../cluster/wire/codec-error.ts";
import { aclList } from "../../cluster/zookeeper/protocol/acl.ts";
import { buffer, int, ustring } from "../../cluster/zookeeper/protocol/jute.ts";
import { PacketDecoder, PacketEncoder } from "../../cluster/zookeeper/protocol/packets.ts";
import { validatePath } from "../../cluster/zookeeper/protocol/path.ts";
import { isInSubtree, MAX_BATCH_ZNODES } from "./transfer.ts";

const SIGNATURE = utf8("kelp znode export, format 1");
/** A znode's data and its ACL each arrive in one response, which the client limits to 64 MiB. */
const MAX_PACKET_BYTES = 128 << 20;
/** A batch that is read from a file ends once its packets reach this size. */
const MAX_BATCH_BYTES = 4 << 20;

const exportFileHeader = record({
  root: ustring,
  /** A random password, with which an import keeps access to the znodes that it has created. */
  password: ustring,
});
export type ExportHeader = TypeOf<typeof exportFileHeader>;

const znode = record({
  path: ustring,
  data: buffer,
  acl: aclList,
  /** The number that the znode's next sequential child would get. */
  counter: int,
  /** The lowest counter that is above the numbers of all exported sequential children. */
  minCounter: int,
});
export type ExportedZnode = TypeOf<typeof znode>;

const packet = union({
  znode: { id: 1, body: znode },
  end: { id: 2, body: record({ sha256: bytes }) },
});

/** Yields one chunk per batch. If `batches` throws, the output has no end packet. */
export async function* encodeExport(
  exportHeader: ExportHeader,
  batches: AsyncIterable<readonly ExportedZnode[]> | Iterable<readonly ExportedZnode[]>,
): AsyncGenerator<Uint8Array> {
  const encoder = new PacketEncoder();
  const hash = createHash("sha256");
  const append = (body: Uint8Array): void => {
    hash.update(body);
    encoder.append((out) => out.raw(body));
  };
  append(SIGNATURE);
  append(encode(exportFileHeader, exportHeader));
  for await (const batch of batches) {
    for (const each of batch) append(encode(packet, { type: "znode", ...each }));
    yield encoder.take();
  }
  encoder.append((out) => packet.encode(out, { type: "end", sha256: hash.digest() }));
  yield encoder.take();
}

export interface ExportSource {
  /** The file name, for error messages. */
  readonly name: string;
  /** Reads the file from its start. */
  readonly read: () => AsyncIterable<Uint8Array> | Iterable<Uint8Array>;
}

/**
 * An export that has been verified. Each call of `batches` reads the source again. If that has
 * changed meanwhile, the checksum fails only at the end, after earlier batches have been yielded.
 */
export interface ExportFile extends ExportHeader {
  readonly znodeCount: number;
  readonly batches: () => AsyncIterable<readonly ExportedZnode[]>;
}

/** Reads the whole file. Throws OperationError if it is truncated, corrupt or not an export. */
export async function verifyExport(source: ExportSource): Promise<ExportFile> {
  const batches = decodeExport(source);
  for (let znodeCount = 0; ;) {
    const next = await batches.next();
    if (next.done) return { ...next.value, znodeCount, batches: () => decodeExport(source) };
    znodeCount += next.value.length;
  }
}

/** Yields batches before the checksum is verified. Returns the header once the file is verified. */
async function* decodeExport(source: ExportSource): AsyncGenerator<ExportedZnode[], ExportHeader> {
  const parser = new ExportParser(source.name);
  let batch: ExportedZnode[] = [];
  let batchBytes = 0;
  for await (const chunk of source.read()) {
    for (const { znode, size } of parser.parse(chunk)) {
      batch.push(znode);
      batchBytes += size;
      if (batch.length < MAX_BATCH_ZNODES && batchBytes < MAX_BATCH_BYTES) continue;
      yield batch;
      batch = [];
      batchBytes = 0;
    }
  }
  const exportHeader = parser.finish();
  if (batch.length > 0) yield batch;
  return exportHeader;
}

const LENGTH_PREFIX_SIZE = 4;
const NOT_AN_EXPORT = "is not a znode export, or was written by a newer version of Kelp";

class ExportParser {
  readonly #name: string;
  readonly #decoder = new PacketDecoder(MAX_PACKET_BYTES);
  readonly #hash = createHash("sha256");
  #expected: "signature" | "header" | "root" | "descendant" | "nothing" = "signature";
  #header: ExportHeader = { root: "", password: "" };
  #unparsedBytes = 0;

  constructor(name: string) {
    this.#name = name;
  }

  *parse(chunk: Uint8Array): Generator<{ readonly znode: ExportedZnode; readonly size: number }> {
    const decoder = this.#decoder;
    this.#unparsedBytes += chunk.byteLength;
    decoder.push(chunk);
    try {
      for (let body = decoder.next(); body !== undefined; body = decoder.next()) {
        this.#unparsedBytes -= LENGTH_PREFIX_SIZE + body.byteLength;
        const znode = this.#parsePacket(body);
        if (znode !== undefined) yield { znode, size: body.byteLength };
      }
    } catch (error) {
      if (!(error instanceof CodecError)) throw error;
      throw this.#expected === "signature"
        ? this.#fail(NOT_AN_EXPORT)
        : this.#corrupt(error.message);
    }
  }

  /** Call this at the end of the input. Throws unless the file was complete. */
  finish(): ExportHeader {
    if (this.#expected === "signature") {
      throw this.#fail(this.#unparsedBytes === 0 ? "is empty" : NOT_AN_EXPORT);
    }
    if (this.#expected !== "nothing") throw this.#fail("is truncated; export the tree again");
    if (this.#unparsedBytes > 0) throw this.#corrupt("data follows the checksum");
    return this.#header;
  }

  /** Advances the parser by one packet. Returns undefined if the packet is not a znode. */
  #parsePacket(body: Uint8Array): ExportedZnode | undefined {
    const expected = this.#expected;
    if (expected === "nothing") throw this.#corrupt("data follows the checksum");
    if (expected === "root" || expected === "descendant") return this.#parseZnodeOrEnd(body);
    this.#hash.update(body);
    if (expected === "signature") {
      if (!equalBytes(body, SIGNATURE)) throw this.#fail(NOT_AN_EXPORT);
      this.#expected = "header";
    } else {
      this.#header = decode(exportFileHeader, body);
      this.#expected = "root";
    }
    return undefined;
  }

  #parseZnodeOrEnd(body: Uint8Array): ExportedZnode | undefined {
    const parsed = decode(packet, body);
    const expectsRoot = this.#expected === "root";
    if (parsed.type === "end") {
      if (!equalBytes(parsed.sha256, this.#hash.digest())) throw this.#corrupt("checksum mismatch");
      if (expectsRoot) throw this.#corrupt("it has no znodes");
      this.#expected = "nothing";
      return undefined;
    }
    const { path } = parsed;
    const { root } = this.#header;
    const problem = validatePath(path);
    if (problem !== undefined) throw this.#corrupt(problem);
    const isDescendant = path !== root && isInSubtree(path, root);
    const isExpected = expectsRoot ? path === root : isDescendant;
    if (!isExpected) throw this.#corrupt(`unexpected znode ${path}`);
    this.#hash.update(body);
    this.#expected = "descendant";
    return parsed;
  }

  #corrupt(detail: string): OperationError {
    return this.#fail(`is corrupt (${detail}); export the tree again`);
  }

  #fail(problem: string): OperationError {
    return new OperationError("FAILED", `${this.#name} ${problem}`);
  }
}
