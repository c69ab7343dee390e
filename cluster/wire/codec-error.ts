/** Errors in decoding bytes from a peer or a disk. Callers compare codes, never messages. */
const CODEC_ERRORS = {
  BAD_CHECKSUM: "the data was corrupted in transit or on disk",
  BAD_MAGIC: "the other end does not speak this protocol; check the address and port",
  BAD_STATE: "the stream is unusable after an earlier error; close the connection",
  BAD_TEXT: "a string is not valid UTF-8",
  DUPLICATE: "a map has a duplicate key",
  OUT_OF_RANGE: "a value is out of range for its field",
  TOO_LARGE: "a length or count exceeds its limit",
  TRAILING: "there are trailing bytes after the value",
  TRUNCATED: "the input is truncated",
  UNKNOWN_FEATURE: "the cluster has enabled a feature that this build lacks",
  UNKNOWN_TYPE: "unknown type ID; the sender may be a newer version",
  UNKNOWN_VERSION: "unsupported format version; the writer may be a newer version",
} as const;

export type CodecErrorCode = keyof typeof CODEC_ERRORS;

/**
 * The only error that malformed input can make a decoder throw. `path` names the field
 * ("accept.entries[3].key"). It is built as the error propagates, so it costs nothing on success.
 */
export class CodecError extends Error {
  override readonly name = "CodecError";
  readonly code: CodecErrorCode;
  /** Offset in the input. For a frame, the stream offset at which the frame begins. */
  readonly offset: number;
  readonly #detail: string;
  #path = "";

  constructor(code: CodecErrorCode, detail: string, offset: number) {
    super(describe("", detail, offset));
    this.code = code;
    this.offset = offset;
    this.#detail = detail;
  }

  get path(): string {
    return this.#path;
  }

  /** Prefixes the path with the enclosing field name, message type or list index. */
  prepend(segment: string | number): void {
    const head = typeof segment === "number" ? `[${segment}]` : segment;
    const separator = this.#path === "" || this.#path.startsWith("[") ? "" : ".";
    this.#path = head + separator + this.#path;
    this.message = describe(this.#path, this.#detail, this.offset);
  }
}

/** Returns `error`, after prefixing its path with `segment` if it is a CodecError. */
export function prependPath(error: unknown, segment: string | number): unknown {
  if (error instanceof CodecError) error.prepend(segment);
  return error;
}

function describe(path: string, detail: string, offset: number): string {
  return `${path === "" ? "" : `${path}: `}${detail} (at byte ${offset})`;
}
