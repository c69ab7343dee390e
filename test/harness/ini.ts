/** Settings by section. */
export type Ini = Readonly<Record<string, Readonly<Record<string, string | number | boolean>>>>;

/** Parses the format of `formatIni`. Blank lines are ignored. */
export function parseIni(text: string): Ini {
  const sections = text.split(/^\[/m).slice(1);
  return Object.fromEntries(
    sections.map((section) => {
      const [header = "", ...lines] = section.split("\n").filter((line) => line !== "");
      return [header.slice(0, -1), Object.fromEntries(lines.map((line) => line.split(" = ")))];
    }),
  );
}

export function formatIni(sections: Ini): string {
  const lines = Object.entries(sections).flatMap(([section, settings]) => [
    `[${section}]`,
    ...Object.entries(settings).map(([name, value]) => `${name} = ${value}`),
  ]);
  return `${lines.join("\n")}\n`;
}
