/** Checks every regular expression in product code for super-linear backtracking with scslre. */
import { readdirSync, readFileSync } from "node:fs";
import { parseSync, Visitor } from "rolldown/utils";
import { analyse } from "scslre";
import { expect, test } from "vitest";

const PRODUCT_FOLDERS = [
  "agent",
  "block",
  "cli",
  "client",
  "cluster",
  "crush",
  "csi",
  "fs",
  "gateway",
  "monitor",
  "controller",
  "osd",
];

function findUnsafePatterns(path: string, source: string): string[] {
  const problems: string[] = [];
  const report = (offset: number, problem: string) =>
    problems.push(`${path}:${source.slice(0, offset).split("\n").length}: ${problem}`);
  const checkCall = ({ callee }: { callee: { start: number; end: number } }) => {
    if (source.slice(callee.start, callee.end) !== "RegExp") return;
    report(callee.start, "a pattern built at run time cannot be analysed; use a literal");
  };
  const { program, errors } = parseSync(path, source);
  for (const { message } of errors) report(0, message);
  new Visitor({
    CallExpression: checkCall,
    NewExpression: checkCall,
    Literal(node) {
      if (!("regex" in node)) return;
      const { reports } = analyse({ source: node.regex.pattern, flags: node.regex.flags });
      if (reports.length > 0) report(node.start, `${node.raw} takes super-linear time`);
    },
  }).visit(program);
  return problems;
}

test.each(["/^(a+)+$/", "/^ *[^,]*? *$/", "/ +$/", "new RegExp(text)", "RegExp(text)", "let 1"])(
  "reports %s",
  (source) => expect(findUnsafePatterns("example.ts", source)).toHaveLength(1),
);

test.each(PRODUCT_FOLDERS)("%s has no super-linear regular expression", (folder) => {
  const paths = readdirSync(folder, { recursive: true, encoding: "utf8" })
    .map((name) => `${folder}/${name}`)
    // The excluded folders contain AssemblyScript, which has no regular expressions.
    .filter((path) => path.endsWith(".ts") && !/\/(?:assembly|wire\/crc)\//.test(path));
  expect(paths).not.toEqual([]);
  expect(paths.flatMap((path) => findUnsafePatterns(path, readFileSync(path, "utf8")))).toEqual([]);
});
