/** Helpers for declaring subcommands. */
import type { Command } from "commander";
import { errorWithHint } from "../../cluster/base/operation-error.ts";

export const CONFIRM_FLAG = "--yes-i-really-mean-it";

export interface ConfirmFlags {
  readonly yesIReallyMeanIt?: true;
}

export function subcommand(parent: Command, name: string, summary: string): Command {
  const sentence = `${summary.charAt(0).toUpperCase()}${summary.slice(1)}.`;
  return parent.command(name).summary(summary).description(sentence);
}

/** Adds the confirmation flag that irreversible commands require. */
export function addConfirmOption(command: Command): Command {
  return command.option(CONFIRM_FLAG, "confirm an irreversible operation");
}

export function requireConfirmation({ yesIReallyMeanIt }: ConfirmFlags, consequence: string): void {
  if (yesIReallyMeanIt) return;
  throw errorWithHint("REJECTED", consequence, `Add ${CONFIRM_FLAG} to proceed.`);
}
