import { PassThrough, Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { expect, test } from "vitest";
import { readForm } from "../../../../gateway/s3/body/form.ts";
import { FakeClock } from "../../store/fake-cluster.ts";

const TYPE = 'multipart/form-data; boundary="--x"';

const field = (name: string, value: string) =>
  `----x\r\nContent-Disposition: form-data; name="${name}"\r\n\r\n${value}\r\n`;
const FILE =
  '----x\r\nContent-Disposition: form-data; name="file"; filename="a\u00e4.txt"\r\n\r\none\r\ntwo\r\n';
const END = "----x--\r\n";

/** Streams the text in 7-byte chunks. */
function sent(text: string): Readable {
  const bytes = Buffer.from(text);
  const count = Math.ceil(bytes.byteLength / 7);
  const chunks = Array.from({ length: count }, (_, at) => bytes.subarray(7 * at, 7 * at + 7));
  return Readable.from(chunks, { objectMode: false });
}

test("returns the fields before the file, lowercased, with the first value of each", async () => {
  const form = field("Key", "\u00e4 b") + field("key", "other") + FILE + field("acl", "x") + END;
  const { fields, filename, file } = await readForm(sent(form), TYPE, new FakeClock());
  expect([...fields]).toEqual([["key", "\u00e4 b"]]);
  expect([filename, (await buffer(file)).toString()]).toEqual(["a\u00e4.txt", "one\r\ntwo"]);
});

test("rejects a form that is malformed, has no file or is too large", async () => {
  const outcomeOf = async (text: string, type = TYPE) =>
    await readForm(sent(text), type, new FakeClock()).then(
      () => "taken",
      (error: unknown) => (error as { code: string }).code,
    );
  expect(await outcomeOf(FILE + END, "text/plain")).toBe("MalformedPOSTRequest");
  expect(await outcomeOf(FILE + END, "multipart/form-data")).toBe("MalformedPOSTRequest");
  expect(await outcomeOf("not a form")).toBe("MalformedPOSTRequest");
  expect(await outcomeOf(field("key", "a") + END)).toBe("InvalidArgument");
  expect(await outcomeOf(field("key", "a").slice(0, -9))).toBe("MalformedPOSTRequest");
  const long = "MaxPostPreDataLengthExceededError";
  expect(await outcomeOf(field("key", "a".repeat(21 << 10)) + FILE + END)).toBe(long);
  const many = Array.from({ length: 101 }, (_, at) => field(`x-${at}`, "a")).join("");
  expect(await outcomeOf(many + FILE + END)).toBe(long);
});

test("a disconnect during the file fails the file stream", async () => {
  const source = new PassThrough();
  source.write(field("key", "a") + FILE.slice(0, -5));
  const { file } = await readForm(source, TYPE, new FakeClock());
  const reading = buffer(file);
  source.destroy(new Error("lost"));
  await expect(reading).rejects.toThrow();
});

test("a disconnect before the file fails the form", async () => {
  const source = new PassThrough();
  source.write(field("key", "a"));
  const reading = readForm(source, TYPE, new FakeClock());
  await new Promise(setImmediate);
  source.destroy();
  await expect(reading).rejects.toMatchObject({ name: "S3Error" });
});

test("a truncated file fails even if it is read only after the form has ended", async () => {
  const source = Readable.from([Buffer.from(FILE)]);
  const { file } = await readForm(source, TYPE, new FakeClock());
  await new Promise(setImmediate);
  await expect(buffer(file)).rejects.toMatchObject({ code: "MalformedPOSTRequest" });
});

test("times out if the file does not start within a minute", async () => {
  const clock = new FakeClock();
  const reading = readForm(new PassThrough(), TYPE, clock);
  clock.advance(60_000);
  await expect(reading).rejects.toMatchObject({ code: "RequestTimeout" });
});

test("limits the number of parts, including parts that are not fields", async () => {
  const form = "----x\r\nA: b\r\n\r\nc\r\n".repeat(200) + FILE + END;
  await expect(readForm(sent(form), TYPE, new FakeClock())).rejects.toMatchObject({
    code: "MaxPostPreDataLengthExceededError",
  });
});
