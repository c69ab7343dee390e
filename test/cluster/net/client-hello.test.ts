import type { Socket } from "node:net";
import { Duplex, Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { connect } from "node:tls";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { peekFirstRecord, readServerName } from "../../../cluster/net/client-hello.ts";

test.each(["TLSv1.2", "TLSv1.3"] as const)(
  "a damaged %s hello yields a valid name or none",
  async (maxVersion) => {
    const hello = await new Promise<Buffer>((write) => {
      connect({ socket: new Duplex({ read() {}, write }), servername: "A.test", maxVersion });
    });
    expect(readServerName(hello)).toBe("a.test");
    const names = new Set<string | undefined>();
    for (let offset = 0; offset < hello.length; offset++) {
      names.add(readServerName(hello.subarray(0, offset)));
      for (const byte of [0, 1, 0x2a, 0x2e, 0xff])
        names.add(readServerName(Buffer.from(hello).fill(byte, offset, offset + 1)));
    }
    // X509Certificate.checkHost throws for a NUL, and treats a leading dot as a wildcard.
    for (const name of names) expect(name ?? "none").toMatch(/^\w[\w.-]*$/);
  },
);

/** A TLS vector: the parts, preceded by their total length in `width` bytes. */
function vector(width: number, ...parts: Uint8Array[]): Buffer {
  const bytes = Buffer.concat([Buffer.alloc(width), ...parts]);
  bytes.writeUIntBE(bytes.length - width, 0, width);
  return bytes;
}

const extension = (type: number, body: Uint8Array) =>
  Buffer.concat([Uint8Array.of(type >> 8, type), vector(2, body)]);
const field = (maxLength: number) => fc.uint8Array({ maxLength, size: "max" });
const otherExtensions = fc.array(
  fc.tuple(fc.integer({ min: 1, max: 0xffff }), field(600)).map((each) => extension(...each)),
  { maxLength: 4 },
);
const hellos = fc
  .tuple(field(32), field(400), otherExtensions, fc.option(fc.domain()), otherExtensions)
  .map(([session, suites, before, name, after]) => {
    const list = vector(2, Uint8Array.of(0), vector(2, Buffer.from(name ?? "")));
    const extensions = vector(2, ...before, ...(name ? [extension(0, list)] : []), ...after);
    const fields = [Buffer.alloc(34), vector(1, session), vector(2, suites), Uint8Array.of(1, 0)];
    const message = vector(2, Uint8Array.of(1), vector(3, ...fields, extensions));
    return { name: name ?? undefined, hello: Buffer.concat([Uint8Array.of(22, 3, 1), message]) };
  });

test("finds the name among any extensions and in any segments, and consumes no data", async () => {
  const cuts = fc.array(fc.oneof(fc.nat(6), fc.nat(2_000)));
  await fc.assert(
    fc.property(hellos, cuts, async ({ name, hello }, offsets) => {
      const starts = [0, ...offsets.toSorted((left, right) => left - right)];
      const segments = starts.map((start, index) => hello.subarray(start, starts[index + 1]));
      const socket = new Readable({ read() {} });
      const peeked = new Promise<Buffer>((resolve) => peekFirstRecord(socket as Socket, resolve));
      for (const segment of segments) socket.push(segment);
      expect(readServerName(await peeked)).toBe(name);
      socket.push(null);
      expect(hello.equals(await buffer(socket))).toBe(true);
    }),
    { numRuns: 40 },
  );
});
