import { randomBytes } from "node:crypto";
import { Writable } from "node:stream";
import { finished } from "node:stream/promises";
import { expect, test } from "vitest";
import { limitTlsWrites, MAX_TLS_WRITE_SIZE } from "../../../cluster/net/tls-writes.ts";

function openSocket(error?: Error) {
  const writes: Buffer[] = [];
  class RecordingSocket extends Writable {
    override _writev(chunks: { chunk: Buffer }[], done: (error?: Error) => void): void {
      writes.push(Buffer.concat(chunks.map(({ chunk }) => chunk)));
      setImmediate(done, error);
    }
  }
  const socket = new RecordingSocket({ decodeStrings: false });
  limitTlsWrites(socket);
  return { socket, writes };
}

test("splits large writes and keeps small ones together", async () => {
  const { socket, writes } = openSocket();
  const max = MAX_TLS_WRITE_SIZE;
  const chunks = [max + 1, 3, 0, 2 * max, 4, 5].map((size) => randomBytes(size));
  for (const chunk of chunks) socket.write(chunk);
  await finished(socket.end());
  expect(writes.map(({ length }) => length)).toEqual([max, 1, 3, max, max, 9]);
  expect(Buffer.concat(writes).equals(Buffer.concat(chunks))).toBe(true);
});

test("splits a string by its encoded bytes", async () => {
  const { socket, writes } = openSocket();
  const text = "€".repeat(MAX_TLS_WRITE_SIZE + 1);
  await finished(socket.end(text));
  expect([writes.length, Buffer.concat(writes).toString() === text]).toEqual([4, true]);
});

test("stops at the first error", async () => {
  const { socket, writes } = openSocket(new Error("reset"));
  await expect(finished(socket.end(Buffer.alloc(2 * MAX_TLS_WRITE_SIZE)))).rejects.toThrow("reset");
  expect(writes).toHaveLength(1);
});
