/** Extracts `kelp` invocations from Markdown, and checks those in any other text. */
import type { CommandUnknownOpts } from "@commander-js/extra-typings";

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

/** A mention ends at punctuation. After an option, `kelp` is the name of a user or a namespace. */
const MENTION = /(?<![\w./@=-]|\s-[\w-]{1,20} )kelp(?= ([\w@=/:${} -]+))/g;
/** The words that follow the name of the program, or of a group of commands, in a sentence. */
const PROSE = new Set(
  `and as before can cannot command controls could for in is kelp must names needs on or over
  prints reports scheme shows to with`.split(/\s+/),
);
/** Labels for key derivation, and the user kelp in other programs' command lines. */
const NOT_A_COMMAND = /^(?:handshake|session|ensemble|disk key|touch|kelp-)/;

/** Returns the commands and long options that a text names, but that the program lacks. */
export function findUnknownCommands(program: CommandUnknownOpts, text: string): string[] {
  return [...text.matchAll(MENTION)].flatMap(([, line = ""]) => {
    if (NOT_A_COMMAND.test(line)) return [];
    const words = line.trim().split(" ");
    const path = ["kelp"];
    let command = program;
    for (const word of words) {
      const child = command.commands.find((each) =>
        [each.name(), ...each.aliases()].includes(word),
      );
      if (child === undefined) {
        const needsVerb = command.commands.length > 0 && command.registeredArguments.length === 0;
        const isVerb = /^[a-z][a-z-]*$/.test(word) && word !== "help" && !PROSE.has(word);
        if (needsVerb && isVerb) return [[...path, word].join(" ")];
        break;
      }
      path.push(word);
      command = child;
    }
    if (command.commands.length > 0) return [];
    const end = words.findIndex((word) => PROSE.has(word));
    const known = ["--help", ...command.options.map(({ long }) => long)];
    return (end < 0 ? words : words.slice(0, end))
      .flatMap((word) => /^--[a-z][a-z-]*/.exec(word) ?? [])
      .filter((option) => !known.includes(option))
      .map((option) => [...path, option].join(" "));
  });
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
