import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { sourcePath } from "../../harness/kelp-script.ts";
import { readTable } from "../s3-tests/outcomes.ts";

test("the Swift reference counts the recorded exceptions by cause", () => {
  const page = readFileSync(sourcePath("docs/reference/swift-compatibility.md"), "utf8");
  const table = readTable("exceptions.tsv", sourcePath("test/interop/swift-tests"));
  const rows = Array.from(table.values(), (row) => row.split("\t"));
  const count = (selected: string[][]) => {
    const skipped = selected.filter(([outcome]) => outcome === "skipped").length;
    return [selected.length - skipped, skipped];
  };
  const expected = Array.from(
    new Set(rows.map(([, cause]) => cause)),
    (cause) => `| ${count(rows.filter((row) => row[1] === cause)).join(" | ")} | ${cause} |`,
  );
  expect(page.match(/^\| \d+ \| \d+ \|.*/gm)?.sort()).toEqual(expected.sort());
  expect(page).toContain(`${count(rows).join(" fail and ")} are skipped`);
});
