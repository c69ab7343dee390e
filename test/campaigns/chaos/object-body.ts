/**
 * Self-verifying object bodies. Every line contains the write ID, the object size and its own
 * offset, so mixed, misplaced or missing data can be detected without a record of what was written.
 */
const LINE_SIZE = 128;

export function createBody(writeId: string, size: number): Buffer {
  const lines: string[] = [];
  for (let offset = 0; offset < size; offset += LINE_SIZE) {
    lines.push(`${writeId} ${size} ${offset} `.padEnd(LINE_SIZE - 1, ".").concat("\n"));
  }
  return Buffer.from(lines.join("").slice(0, size), "latin1");
}

/**
 * Returns the ID of the write that produced these exact bytes, or undefined if they are corrupt.
 */
export function identifyWrite(bytes: Uint8Array): string | undefined {
  const body = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const [writeId = "", size = ""] = body.toString("latin1", 0, LINE_SIZE).split(" ", 2);
  if (size !== `${bytes.byteLength}`) return undefined;
  return createBody(writeId, bytes.byteLength).equals(body) ? writeId : undefined;
}

/** Returns the value to record for a read: the write ID, or a description of the corrupt bytes. */
export function describeBody(bytes: Uint8Array): string {
  const preview = Buffer.from(bytes.subarray(0, 60)).toString("latin1");
  return identifyWrite(bytes) ?? `${bytes.byteLength} bytes that match no write: ${preview}`;
}
