import { PassThrough, Readable } from "node:stream";
import { expect, test } from "vitest";
import { decodeUtf8, utf8 } from "../../../../cluster/base/bytes.ts";
import { realClock } from "../../../../cluster/runtime/real-clock.ts";
import { DOCUMENT_TIMEOUT_MS, readDocument } from "../../../../gateway/s3/body/read-document.ts";
import { FakeClock } from "../../store/fake-cluster.ts";

function read(chunks: string[], headers: Record<string, string> = {}): Promise<Uint8Array> {
  const source = Readable.from(chunks.map(utf8));
  const payload = { type: "unsigned" } as const;
  return readDocument(source, {
    headers,
    payload,
    maxBytes: 10,
    budget: { freeBytes: 0 },
    clock: realClock,
  });
}

test("reads a whole document, and returns no bytes for an empty body", async () => {
  expect(decodeUtf8(await read(["<Tag", "ging/>"]))).toBe("<Tagging/>");
  expect(await read([])).toHaveLength(0);
});

test.each([
  ["MaxMessageLengthExceeded", ["<Tagging/>", "\n"], {}],
  ["BadDigest", ["<Tagging/>"], { "content-md5": "rL0Y20xC+Fzt72VPzMSk2A==" }],
])("fails with %s", async (code, chunks, headers) => {
  await expect(read(chunks, headers)).rejects.toMatchObject({ code });
});

test("a document that arrives too slowly times out, even if the body never stalls", async () => {
  const [source, clock] = [new PassThrough(), new FakeClock()];
  const payload = { type: "unsigned" } as const;
  const document = readDocument(source, {
    headers: {},
    payload,
    maxBytes: 100,
    budget: { freeBytes: 0 },
    clock,
  });
  while (clock.nowMs() < DOCUMENT_TIMEOUT_MS) {
    source.write(" ");
    await new Promise(setImmediate);
    clock.advance(10_000);
  }
  source.end();
  await expect(document).rejects.toMatchObject({ code: "RequestTimeout" });
});

test("documents being received share a memory budget, from which small documents are exempt", async () => {
  const budget = { freeBytes: 64 << 10 };
  const receive = (source: Readable) =>
    readDocument(source, {
      headers: {},
      payload: { type: "unsigned" },
      maxBytes: 1 << 20,
      budget,
      clock: realClock,
    });
  const complete = (size: number) => receive(Readable.from([Buffer.alloc(size)]));
  const slow = new PassThrough();
  const unfinished = receive(slow);
  slow.write(Buffer.alloc(70_000));
  await expect.poll(() => budget.freeBytes).toBe(0);

  await expect(complete(40_000)).rejects.toMatchObject({ code: "SlowDown" });
  expect(await complete(1_000)).toHaveLength(1_000);
  slow.destroy(new Error("connection reset"));
  await expect(unfinished).rejects.toThrow();
  expect(await complete(64 << 10)).toHaveLength(64 << 10);
});
