import { expect, test } from "vitest";
import { ResponseParser } from "../../../bench/s3-load/response-parser.ts";

const OK = "HTTP/1.1 200 OK\r\n";
const CHUNKED_XML = `${OK}Content-Type: application/xml\r\nTransfer-Encoding: chunked\r\n\r\n`;

test.each([
  ["an object", `${OK}Content-Length: 6\r\n\r\n\r\n\r\nab`, { length: 6, text: undefined }],
  ["no content", "HTTP/1.1 204 No Content\r\n\r\n", { status: 204, length: 0 }],
  [
    "chunks",
    `${CHUNKED_XML}3\r\n<a>\r\n5;x\r\n0\r\n\r\n\r\n0\r\nt: 1\r\n\r\n`,
    { text: "<a>0\r\n\r\n" },
  ],
  [
    "an interim response",
    `HTTP/1.1 100 Continue\r\n\r\n${OK}content-length:0\r\n\r\n`,
    { status: 200 },
  ],
  [
    "an error",
    "HTTP/1.1 503 Busy\r\nConnection: close\r\nContent-Length: 2\r\n\r\nno",
    { status: 503, text: "no", isLast: true },
  ],
])("parses %s in pieces of any size", (_, text, expected) => {
  const parser = new ResponseParser();
  for (let size = 1; size <= text.length; size++) {
    const results = [];
    for (let at = 0; at < text.length; at += size) {
      const piece = Buffer.from(text.slice(at, at + size));
      results.push(parser.push(piece));
      piece.fill(0);
    }
    expect(results.pop()).toMatchObject(expected);
    expect(results.filter(Boolean)).toEqual([]);
  }
});

test.each([
  ["SSH-2.0-OpenSSH", "not HTTP"],
  [`${OK}\r\n`, "no valid Content-Length"],
  [`${OK}Content-Length: 1\r\n\r\nab`, "longer than its declared length"],
  [`${CHUNKED_XML}z\r\n`, "invalid chunk size"],
  [OK + "x".repeat(70_000), "headers are too large"],
])("rejects invalid response %#", (text, message) => {
  expect(() => new ResponseParser().push(Buffer.from(text))).toThrow(message);
});

test("compares each piece of a body with the expected data", () => {
  const parse = (rest: string) => {
    const [parser, expected] = [new ResponseParser(), Buffer.from("abcd")];
    parser.push(Buffer.from(`${OK}Content-Length: 4\r\n\r\nab`), expected);
    return parser.push(Buffer.from(rest), expected);
  };
  expect(parse("cd")).toMatchObject({ length: 4 });
  expect(() => parse("ab")).toThrow("wrong data");
});
