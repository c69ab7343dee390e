/**
 * Parser for Java properties files, the syntax of zoo.cfg. "#" and "!" start a comment; "=", ":" or
 * whitespace ends a key; a trailing backslash continues the line; \t, \n, \r, \f and \uXXXX are
 * escapes. Values are trimmed, as in ZooKeeper.
 */

/** One key and value, with their 1-based positions for error messages. */
export interface ZooCfgEntry {
  readonly key: string;
  readonly value: string;
  readonly position: SourcePosition;
  /** Position of the value, or the end of the line if it is empty. */
  readonly valuePosition: SourcePosition;
}

export interface SourcePosition {
  readonly path: string;
  readonly line: number;
  readonly column: number;
}

export interface ConfigText {
  readonly path: string;
  readonly text: string;
}

/** A character of a logical line and its position in the file. */
interface SourceChar {
  readonly char: string;
  readonly isEscaped: boolean;
  readonly line: number;
  readonly column: number;
}

const ESCAPES: Readonly<Record<string, string>> = { t: "\t", n: "\n", r: "\r", f: "\f" };

export function formatPosition({ path, line, column }: SourcePosition): string {
  return `${path}:${line}:${column}`;
}

export function readEntries({ path, text }: ConfigText): ZooCfgEntry[] {
  const lines = text.split(/\r\n|\r|\n/);
  const entries: ZooCfgEntry[] = [];
  for (let index = 0; index < lines.length; index++) {
    const start = (lines[index] ?? "").search(/[^ \t\f]/);
    const first = lines[index]?.[start];
    if (first === undefined || first === "#" || first === "!") continue;
    const chars: SourceChar[] = [];
    let isContinued = readLine(chars, lines[index] ?? "", index + 1);
    while (isContinued && index + 1 < lines.length) {
      index += 1;
      isContinued = readLine(chars, lines[index] ?? "", index + 1);
    }
    if (chars.length > 0) entries.push(parseEntry(path, chars));
  }
  return entries;
}

/** Appends a physical line without its leading whitespace. Returns true if it is continued. */
function readLine(chars: SourceChar[], line: string, lineNumber: number): boolean {
  const start = line.search(/[^ \t\f]/);
  for (let at = start < 0 ? line.length : start; at < line.length; at++) {
    const column = at + 1;
    const char = line[at] as string;
    if (char !== "\\") {
      chars.push({ char, isEscaped: false, line: lineNumber, column });
      continue;
    }
    const next = line[at + 1];
    if (next === undefined) return true;
    const code = /^u([0-9a-fA-F]{4})/.exec(line.slice(at + 1))?.[1];
    const unescaped =
      code === undefined ? (ESCAPES[next] ?? next) : String.fromCharCode(Number.parseInt(code, 16));
    chars.push({ char: unescaped, isEscaped: true, line: lineNumber, column });
    at += code === undefined ? 1 : 5;
  }
  return false;
}

function parseEntry(path: string, chars: readonly SourceChar[]): ZooCfgEntry {
  const isBlank = ({ char, isEscaped }: SourceChar): boolean => !isEscaped && /[ \t\f]/.test(char);
  const isSeparator = ({ char, isEscaped }: SourceChar): boolean => !isEscaped && /[=:]/.test(char);
  let keyEnd = chars.findIndex((char) => isBlank(char) || isSeparator(char));
  if (keyEnd < 0) keyEnd = chars.length;
  let at = keyEnd;
  const skipBlanks = (): void => {
    while (at < chars.length && isBlank(chars[at] as SourceChar)) at += 1;
  };
  skipBlanks();
  if (at < chars.length && isSeparator(chars[at] as SourceChar)) at += 1;
  skipBlanks();
  const text = (part: readonly SourceChar[]): string => part.map(({ char }) => char).join("");
  const positionAt = (index: number): SourcePosition => {
    const char = chars[Math.min(index, chars.length - 1)] as SourceChar;
    const beyond = index < chars.length ? 0 : 1;
    return { path, line: char.line, column: char.column + beyond };
  };
  return {
    key: text(chars.slice(0, keyEnd)).trim(),
    value: text(chars.slice(at)).trim(),
    position: positionAt(0),
    valuePosition: positionAt(at),
  };
}
