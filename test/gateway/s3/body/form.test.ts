import { PassThrough, Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { expect, test } from "vitest";
import { readForm } from "../../../../gateway/s3/body/form.ts";
import { ToyClock } from "../../store/toy-cluster.ts";

const TYPE = 'multipart/form-data; boundary="--x"';

const field = (name: string, value: string) =>
  `----x\r\nContent-Disposition: form-data; name="${name}"\r\n\r\n${value}\r\n`;
const FILE =
  '----x\r\nContent-Disposition: form-data; name="file"; filename="a\u00e4.txt"\r\n\r\none\r\ntwo\r\n';
const END = "----x--\r\n";

/** In pieces of a few bytes. */
function sent(text: string): Readable {
  const bytes = Buffer.from(text);
  const count = Math.ceil(bytes.byteLength / 7);
  const pieces = Array.from({ length: count }, (_, at) => bytes.subarray(7 * at, 7 * at + 7));
  return Readable.from(pieces, { objectMode: false });
}

test("fields are what stands before the file, by their first value and in any case", async () => {
  const form = field("Key", "\u00e4 b") + field("key", "other") + FILE + field("acl", "x") + END;
  const { fields, filename, file } = await readForm(sent(form), TYPE, new ToyClock());
  expect([...fields]).toEqual([["key", "\u00e4 b"]]);
  expect([filename, (await buffer(file)).toString()]).toEqual(["a\u00e4.txt", "one\r\ntwo"]);
});

test("a form that is none, has no file or is too large is refused", async () => {
  const refused = async (text: string, type = TYPE) =>
    await readForm(sent(text), type, new ToyClock()).then(
      () => "taken",
      (error: unknown) => (error as { code: string }).code,
    );
  expect(await refused(FILE + END, "text/plain")).toBe("MalformedPOSTRequest");
  expect(await refused(FILE + END, "multipart/form-data")).toBe("MalformedPOSTRequest");
  expect(await refused("nothing of it")).toBe("MalformedPOSTRequest");
  expect(await refused(field("key", "a") + END)).toBe("InvalidArgument");
  expect(await refused(field("key", "a").slice(0, -9))).toBe("MalformedPOSTRequest");
  const long = "MaxPostPreDataLengthExceededError";
  expect(await refused(field("key", "a".repeat(21 << 10)) + FILE + END)).toBe(long);
  const many = Array.from({ length: 101 }, (_, at) => field(`x-${at}`, "a")).join("");
  expect(await refused(many + FILE + END)).toBe(long);
});

test("a connection that is lost ends the file with an error", async () => {
  const source = new PassThrough();
  source.write(field("key", "a") + FILE.slice(0, -5));
  const { file } = await readForm(source, TYPE, new ToyClock());
  const reading = buffer(file);
  source.destroy(new Error("lost"));
  await expect(reading).rejects.toThrow();
});

test("a connection that is lost before the file is no form", async () => {
  const source = new PassThrough();
  source.write(field("key", "a"));
  const reading = readForm(source, TYPE, new ToyClock());
  await new Promise(setImmediate);
  source.destroy();
  await expect(reading).rejects.toMatchObject({ name: "S3Error" });
});

test("a truncated file fails even if it is read only after the form has ended", async () => {
  const source = Readable.from([Buffer.from(FILE)]);
  const { file } = await readForm(source, TYPE, new ToyClock());
  await new Promise(setImmediate);
  await expect(buffer(file)).rejects.toMatchObject({ code: "MalformedPOSTRequest" });
});

test("times out if the file does not start within a minute", async () => {
  const clock = new ToyClock();
  const reading = readForm(new PassThrough(), TYPE, clock);
  clock.pass(60_000);
  await expect(reading).rejects.toMatchObject({ code: "RequestTimeout" });
});

test("limits the number of parts, including parts that are not fields", async () => {
  const form = "----x\r\nA: b\r\n\r\nc\r\n".repeat(200) + FILE + END;
  await expect(readForm(sent(form), TYPE, new ToyClock())).rejects.toMatchObject({
    code: "MaxPostPreDataLengthExceededError",
  });
});
