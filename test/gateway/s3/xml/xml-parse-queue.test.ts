import { expect, test } from "vitest";
import { XmlParseQueue } from "../../../../gateway/s3/xml/xml-parse-queue.ts";
import { XML_SIZE_MAX } from "../../../../gateway/s3/xml/xml-reader.ts";

const LARGE = Buffer.from(`<a>${"x".repeat(100_000)}</a>`);

test("does not interleave the slices of large documents", async () => {
  const queue = new XmlParseQueue();
  const order: string[] = [];
  const parse = (name: string) => queue.parse(LARGE, async () => void order.push(name));
  await Promise.all([parse("a"), parse("b")]);
  expect(order.join("")).toBe("aaaabbbb");
});

test("a full queue rejects only large documents, and recovers after parse errors", async () => {
  const queue = new XmlParseQueue();
  const parse = (bytes: Uint8Array) =>
    queue
      .parse(bytes, async () => {})
      .then(
        () => "parsed",
        ({ code }) => code,
      );
  const malformed = Array(16).fill(Buffer.alloc(XML_SIZE_MAX));
  const outcomes = await Promise.all([...malformed, LARGE, Buffer.from("<a/>")].map(parse));
  expect(outcomes.slice(-3)).toEqual(["MalformedXML", "SlowDown", "parsed"]);
  expect(await parse(LARGE)).toBe("parsed");
});
