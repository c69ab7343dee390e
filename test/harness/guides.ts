import { readdirSync, readFileSync } from "node:fs";

/** Returns the text of the tutorial, each page of the owner's manual and each how-to guide. */
export function readGuides(): string[] {
  const paths = ["docs/manual", "docs/how-to"].flatMap((folder) =>
    readdirSync(folder).map((name) => `${folder}/${name}`),
  );
  return ["docs/getting-started.md", ...paths].map((path) => readFileSync(path, "utf8"));
}

/** Returns the text under a heading of a how-to guide, including its subsections. */
export function readHowTo(page: string, heading: string): string {
  const text = readFileSync(new URL(`../../docs/how-to/${page}.md`, import.meta.url), "utf8");
  const [before, after] = text.split(`# ${heading}\n`);
  const level = /\n(#+)$/.exec(before ?? "")?.[1];
  if (after === undefined || level === undefined)
    throw new Error(`${page}.md has no section "${heading}"`);
  // A single # would also match comments in code blocks.
  return after.split(new RegExp(`^#{2,${level.length + 1}} `, "m"))[0] ?? "";
}

/** Returns the commands of the `sh` blocks in Markdown, without their comments. */
export function listShellCommands(markdown: string): string[] {
  return [...markdown.matchAll(/^```sh\n(.*?)^```$/gms)]
    .flatMap(([, code = ""]) => code.split("\n"))
    .map((line) => line.replace(/(?:^| )# .*/, "").trim())
    .filter((line) => line !== "");
}
