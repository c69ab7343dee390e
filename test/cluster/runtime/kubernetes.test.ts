import { Readable } from "node:stream";
import { expect, test } from "vitest";
import { parseNodeLabel } from "../../../cluster/runtime/kubernetes.ts";

const parse = (body: string, statusCode = 200, label = "zone") =>
  parseNodeLabel(Object.assign(Readable.from([Buffer.from(body)]), { statusCode }), label);
const node = (labels: unknown) => JSON.stringify({ metadata: { name: "n", labels } });

test("returns only a label that is a non-empty string", async () => {
  expect(await parse(node({ zone: "a" }))).toBe("a");
  for (const labels of [undefined, null, 7, {}, { zone: "" }, { zone: {} }]) {
    expect(await parse(node(labels))).toBeUndefined();
  }
  expect(await parse(node({}), 200, "constructor")).toBeUndefined();
});

test("an invalid response is an error, not a missing label", async () => {
  await expect(parse("{}", 403)).rejects.toThrow("allow the service account");
  await expect(parse(node({}), 404)).rejects.toThrow("status 404");
  await expect(parse("null")).rejects.toThrow("not a Node");
  await expect(parse("{")).rejects.toThrow("JSON");
  await expect(parse(" ".repeat(3 << 20))).rejects.toThrow("too large");
});
