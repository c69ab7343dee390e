import { randomBytes } from "node:crypto";
import { Writable } from "node:stream";
import { finished } from "node:stream/promises";
import { expect, test } from "vitest";
import { limitTlsWrites, MAX_TLS_WRITE_SIZE } from "../../../cluster/net/tls-writes.ts";

function openSocket(error?: Error) {
  const writes: Buffer[] = [];
  const socket = new Writable({
    writev(chunks, done) {
      writes.push(Buffer.concat(chunks.map(({ chunk }) => chunk)));
      setImmediate(done, error);
    },
  });
  limitTlsWrites(socket);
  return { socket, writes };
}

test("splits large writes and keeps small ones together", async () => {
  const { socket, writes } = openSocket();
  const max = MAX_TLS_WRITE_SIZE;
  const chunks = [max + 1, 3, 0, 2 * max, 4].map((size) => randomBytes(size));
  for (const chunk of chunks) socket.write(chunk);
  await finished(socket.end());
  expect(writes.map(({ length }) => length)).toEqual([max, 1, max, max, 7]);
  expect(Buffer.concat(writes).equals(Buffer.concat(chunks))).toBe(true);
});

test("stops at the first error", async () => {
  const { socket, writes } = openSocket(new Error("reset"));
  await expect(finished(socket.end(Buffer.alloc(2 * MAX_TLS_WRITE_SIZE)))).rejects.toThrow("reset");
  expect(writes).toHaveLength(1);
});
