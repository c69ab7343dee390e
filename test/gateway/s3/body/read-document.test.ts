import { PassThrough, Readable } from "node:stream";
import { expect, test } from "vitest";
import { textOf, utf8 } from "../../../../cluster/base/bytes.ts";
import { realClock } from "../../../../cluster/runtime/real-clock.ts";
import { DOCUMENT_TIMEOUT_MS, readDocument } from "../../../../gateway/s3/body/read-document.ts";
import { ToyClock } from "../../store/toy-cluster.ts";

function read(pieces: string[], headers: Record<string, string> = {}): Promise<Uint8Array> {
  const source = Readable.from(pieces.map(utf8));
  const form = { type: "unsigned" } as const;
  return readDocument(source, {
    headers,
    form,
    sizeMax: 10,
    budget: { freeBytes: 0 },
    clock: realClock,
  });
}

test("a document comes whole; a request without one has an empty one", async () => {
  expect(textOf(await read(["<Tag", "ging/>"]))).toBe("<Tagging/>");
  expect(await read([])).toHaveLength(0);
});

test.each([
  ["MaxMessageLengthExceeded", ["<Tagging/>", "\n"], {}],
  ["BadDigest", ["<Tagging/>"], { "content-md5": "rL0Y20xC+Fzt72VPzMSk2A==" }],
])("%s", async (code, pieces, headers) => {
  await expect(read(pieces, headers)).rejects.toMatchObject({ code });
});

test("a document that trickles in times out although it never stalls", async () => {
  const [source, clock] = [new PassThrough(), new ToyClock()];
  const form = { type: "unsigned" } as const;
  const document = readDocument(source, {
    headers: {},
    form,
    sizeMax: 100,
    budget: { freeBytes: 0 },
    clock,
  });
  while (clock.nowMs() < DOCUMENT_TIMEOUT_MS) {
    source.write(" ");
    await new Promise(setImmediate);
    clock.pass(10_000);
  }
  source.end();
  await expect(document).rejects.toMatchObject({ code: "RequestTimeout" });
});

test("unfinished documents share a memory budget, which small documents do not need", async () => {
  const budget = { freeBytes: 64 << 10 };
  const receive = (source: Readable) =>
    readDocument(source, {
      headers: {},
      form: { type: "unsigned" },
      sizeMax: 1 << 20,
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
