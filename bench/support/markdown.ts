/** Helpers for the generated sections of docs/reference/benchmarks.md. */

/** `align` applies to every column but the first. */
export function markdownTable(
  titles: readonly string[],
  rows: readonly (readonly string[])[],
  align: "left" | "right" = "left",
): string {
  const rule = titles.map((_, index) => (index > 0 && align === "right" ? "--:" : "---"));
  const formatRow = (cells: readonly string[]) => `| ${cells.join(" | ")} |`;
  return [formatRow(titles), `|${rule.join("|")}|`, ...rows.map(formatRow)].join("\n");
}

/** Replaces the text between the heading `## title` and the next heading of that level. */
export function replaceSection(page: string, title: string, text: string): string {
  const heading = `\n## ${title}\n`;
  const start = page.indexOf(heading);
  if (start < 0) throw new Error(`the page has no section "${title}"`);
  const end = page.indexOf("\n## ", start + 1);
  return `${page.slice(0, start)}${heading}\n${text}\n${end < 0 ? "" : page.slice(end)}`;
}
