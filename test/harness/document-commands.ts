/** Extracts `kelp` invocations from Markdown. */

export interface DocumentedCommand {
  readonly words: readonly string[];
  /** True in a code block. Inline code may omit required arguments. */
  readonly isComplete: boolean;
}

const BLOCK = /^```(\w*)\n([\s\S]*?)^```/gm;
const PREFIX = String.raw`(?:\$ |npx |until |while )*kelp `;

export function extractCommands(markdown: string): DocumentedCommand[] {
  const complete = [...markdown.matchAll(BLOCK)].flatMap(([, , code = ""]) =>
    [...code.replaceAll(/\\\n\s*/g, "").matchAll(new RegExp(`^\\s*${PREFIX}(.*)$`, "gm"))].map(
      ([, rest = ""]) => ({ words: splitArguments(rest), isComplete: true }),
    ),
  );
  const spans = markdown.replaceAll(BLOCK, "").matchAll(/`(?:npx )?kelp ([^`]+)`/g);
  const parts = [...spans].map(([, rest = ""]) => ({
    words: splitArguments(rest),
    isComplete: false,
  }));
  return [...complete, ...parts];
}

/** Splits a line like a shell, stopping at a comment, pipe, redirection or separator. */
function splitArguments(line: string): string[] {
  const words: string[] = [];
  for (const [word] of line.matchAll(/(?:"[^"]*"|'[^']*'|[^\s"';])+|;/g)) {
    if (/^(?:#|;|\||&|\d?[<>])/.test(word)) break;
    // The deployment guide sets $N to the number of the host.
    words.push(word.replaceAll(/["']/g, "").replaceAll(/\$N\b/g, "1"));
  }
  return words;
}
