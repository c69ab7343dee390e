/** Detects a change of a stored encoding. See "Changing a format" in CONTRIBUTING.md. */
import { readdirSync, readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { toHex } from "../../cluster/base/bytes.ts";
import { RULES_VERSION } from "../../monitor/tree/state.ts";
import { digestValue, listFormats } from "./formats.ts";

const DIRECTORY = "test/upgrade/releases";

test.each(readdirSync(DIRECTORY).filter((name) => name.endsWith(".tsv")))(
  "the samples in %s decode to the same values, and encode to the same bytes",
  (file) => {
    const formats = listFormats();
    const lines = readFileSync(`${DIRECTORY}/${file}`, "utf8").trimEnd().split("\n");
    const actual = lines.map((line) => {
      const [name = "", , hex = ""] = line.split("\t");
      const format = formats.get(name);
      try {
        const value = format?.decode(Buffer.from(hex, "hex"));
        return format && `${name}\t${digestValue(value)}\t${toHex(format.encode(value))}`;
      } catch (error) {
        return `${name}\t${error}`;
      }
    });
    expect(actual).toEqual(lines);
  },
);

test("the monitors' apply logic keeps its version until an ensemble can negotiate one", () => {
  expect(RULES_VERSION).toBe(1);
});
