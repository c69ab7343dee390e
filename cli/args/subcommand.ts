/** Helpers for declaring subcommands. The compiler infers their arguments and flags. */
import {
  type Command,
  type CommandUnknownOpts,
  Option,
  type OptionValues,
} from "@commander-js/extra-typings";
import { OperationError } from "../../cluster/base/operation-error.ts";

/** Other spellings that every command with a standard verb accepts. */
export const VERB_ALIASES: Readonly<Record<string, readonly string[]>> = {
  ls: ["list"],
  info: ["show", "stat"],
  create: ["add"],
  // `add` is for members of something that exists, such as the monitors of an ensemble.
  add: ["create"],
  set: ["modify"],
  rm: ["remove", "delete"],
};

export function subcommand(parent: CommandUnknownOpts, name: string, summary: string): Command {
  const sentence = `${summary.charAt(0).toUpperCase()}${summary.slice(1)}.`;
  return parent
    .command(name)
    .aliases(VERB_ALIASES[name] ?? [])
    .summary(summary)
    .description(sentence);
}

/** The flags of the command that a function declares, or of an option group. */
export type FlagsOf<Declare> = Declare extends { readonly flags?: infer Flags extends OptionValues }
  ? Flags
  : Declare extends (...args: never) => { opts(): infer Flags }
    ? Flags
    : never;

export interface OptionGroup<Added, Settings extends unknown[]> {
  <Args extends unknown[], Flags extends OptionValues>(
    command: Command<Args, Flags>,
    ...settings: Settings
  ): Command<Args, Flags & Added>;
  /** Never set. It carries the type for `FlagsOf`. */
  readonly flags?: Added;
}

/** Declares shared options. Adding them to a command keeps the types inferred for it so far. */
export function optionGroup<Added, Settings extends unknown[]>(
  add: (command: Command, ...settings: Settings) => { opts(): Added },
): OptionGroup<Added, Settings> {
  return add as unknown as OptionGroup<Added, Settings>;
}

/** Adds `--yes` to an irreversible command, with Ceph's spelling as a hidden alias. */
export const addConfirmOption = optionGroup((command) => {
  command.addOption(
    new Option("--yes-i-really-mean-it", "same as --yes").hideHelp().implies({ yes: true }),
  );
  return command.option("-y, --yes", "do not ask for confirmation");
});

export type ConfirmFlags = FlagsOf<typeof addConfirmOption> & {
  /** The consequence that the user has accepted, if `yes` comes from a prompt. */
  confirmed?: string;
};

/**
 * Call this before changing anything: once the user has confirmed, the command runs again. It asks
 * again if the confirmed text lacks `detail`, because the cluster has changed during the question.
 */
export function requireConfirmation(flags: ConfirmFlags, consequence: string, detail = ""): void {
  const wasShown = flags.confirmed?.includes(detail) ?? true;
  if (!flags.yes || !wasShown) throw new OperationError("UNCONFIRMED", consequence);
}

/** An answer at the prompt covers only the text that was shown, and no later step of the command. */
export function requireExactConfirmation(flags: ConfirmFlags, consequence: string): void {
  if (flags.confirmed !== undefined) delete flags.yes;
  if (flags.confirmed !== consequence) requireConfirmation(flags, consequence);
}
