// biome-ignore lint/suspicious/noControlCharactersInRegex: this is how colours begin.
const PAINTED = /\x1b\[[\d;]*m|[^\x1b]+/g;

/** Lines of at most that width: broken at spaces, or anywhere in a word that is too long. */
export function wrapped(text: string, width: number): string[] {
  const lines: string[] = [];
  let rest = text;
  while (rest.length > width) {
    const space = rest.lastIndexOf(" ", width);
    const end = space > 0 ? space : width;
    lines.push(rest.slice(0, end).trimEnd());
    rest = rest.slice(end).trimStart();
  }
  return [...lines, rest];
}

/** At its spaces, the rest further in. What has none, a path, stays whole: somebody will copy it. */
export function hanging(line: string, columns: number): string {
  const indent = " ".repeat(2 + line.search(/\S|$/));
  const lines: string[] = [];
  let current = "";
  for (const word of line.split(/(?<=\S) /)) {
    const longer = current === "" ? word : `${current} ${word}`;
    if (current === "" || longer.length <= columns) {
      current = longer;
      continue;
    }
    lines.push(current);
    current = `${indent}${word}`;
  }
  return [...lines, current].join("\n");
}

/** What does not fit into that width ends with dots. */
export function cut(text: string, width: number): string {
  return text.length <= width ? text : `${text.slice(0, Math.max(0, width - 3))}...`;
}

/** As much of a line as that many columns show, with all of its colours: what would end one may stand behind. */
export function cutPainted(line: string, width: number): string {
  let left = width;
  // Colours and the letters between them.
  return line.replaceAll(PAINTED, (piece) => {
    if (piece.startsWith("\x1b")) return piece;
    const shown = piece.slice(0, Math.max(0, left));
    left -= piece.length;
    return shown;
  });
}
