import { Command, type OutputConfiguration } from "commander";
import { hanging } from "../output/wrap.ts";
import { EXIT_CODE_HELP } from "./exit-code.ts";

/** A wider terminal does not make prose easier to read. */
const HELP_WIDTH_MAX = 80;

/** `kelp` with those commands that are added to it. Throws instead of exiting, so that one place decides how the process ends. */
export function commandLine(
  version: string,
  output: OutputConfiguration,
  commands: readonly ((program: Command) => void)[],
): Command {
  const program = new Command("kelp");
  // Commands inherit these settings when they are made, so they come before the commands.
  program
    .exitOverride()
    // Flags behind the name of a command are that command's, also where its parent has the same.
    .enablePositionalOptions()
    .configureOutput({
      ...output,
      getOutHelpWidth: helpWidth,
      getErrHelpWidth: helpWidth,
      outputError: (text, write) => write(hanging(usageError(text), helpWidth())),
    })
    .configureHelp({
      sortSubcommands: true,
      sortOptions: true,
      // What a command takes stands in its own help; here it would leave no room for what it does.
      subcommandTerm: (command) => command.name(),
    })
    .description("Kelp, an object store whose cluster map lives in a ZooKeeper-compatible tree.")
    .version(version, "-V, --version", "print the version")
    .helpOption("-h, --help", "print this help")
    .helpCommand("help [command]", "print the help of a command")
    .addHelpText("after", `\n${EXIT_CODE_HELP}`);
  for (const register of commands) register(program);
  pointToHelp(program, program.name());
  return program;
}

/** Commander's own words, less clumsy where a value is impossible: a rule of ours follows that says what it may be. */
function usageError(text: string): string {
  return text
    .replace(/^error: /, "kelp: ")
    .replace(
      /^kelp: command-argument value ('.*') is invalid for argument ('[^']*')\./,
      "kelp: $1 is not valid for $2.",
    )
    .replace(
      /^kelp: option ('[^']*') argument ('.*') is invalid\./,
      "kelp: $2 is not valid for $1.",
    );
}

/** What is wrong with the usage of a command is told with where that command's own usage stands. */
function pointToHelp(command: Command, words: string): void {
  const says = command.commands.length > 0 ? "lists the commands" : "says how to use it";
  command.showHelpAfterError(`(${words} --help ${says})`);
  for (const inner of command.commands) pointToHelp(inner, `${words} ${inner.name()}`);
}

function helpWidth(): number {
  return Math.min(process.stdout.columns ?? HELP_WIDTH_MAX, HELP_WIDTH_MAX);
}
