/** Settings by section. */
export type Ini = Readonly<Record<string, Readonly<Record<string, string | number | boolean>>>>;

export function formatIni(sections: Ini): string {
  const lines = Object.entries(sections).flatMap(([section, settings]) => [
    `[${section}]`,
    ...Object.entries(settings).map(([name, value]) => `${name} = ${value}`),
  ]);
  return `${lines.join("\n")}\n`;
}
