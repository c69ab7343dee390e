import { CommanderError, type CommandUnknownOpts } from "@commander-js/extra-typings";
import { describe, expect, test } from "vitest";
import { describeFailure, EXIT_CODE } from "../../cli/args/errors.ts";
import { createProgram } from "../../cli/program.ts";

interface Outcome {
  readonly out: string;
  readonly err: string;
  readonly error: unknown;
}

async function kelp(...args: string[]): Promise<Outcome> {
  let out = "";
  let err = "";
  const program = await createProgram(
    "1.2.3",
    {
      writeOut: (text) => {
        out += text;
      },
      writeErr: (text) => {
        err += text;
      },
    },
    args[0],
  );
  const error = await program.parseAsync(args, { from: "user" }).catch((thrown) => thrown);
  return { out, err, error };
}

function commandPaths(command: CommandUnknownOpts, args: readonly string[]): string[][] {
  return command.commands.flatMap((each) => {
    const path = [...args, each.name()];
    return [path, ...commandPaths(each, path)];
  });
}

describe("the command line", () => {
  test.each([["--version"], ["-V"]])("%s prints the version alone", async (flag) => {
    const { out, err, error } = await kelp(flag);
    expect({ out, err }).toEqual({ out: "1.2.3\n", err: "" });
    expect(describeFailure(error).exitCode).toBe(EXIT_CODE.ok);
  });

  test.each([
    [["--help"], "Exit codes:"],
    [["-h"], "Local cluster:"],
    [["help"], "Local cluster:"],
    [["-s", "--help"], "Usage: kelp status"],
    [["help", "up"], "Usage: kelp up"],
    [["up", "--help"], "Usage: kelp up"],
  ])("%j prints help in at most 80 columns", async (args, part) => {
    const { out, err, error } = await kelp(...args);
    expect(out).toContain(part);
    expect(err).toBe("");
    expect(out.split("\n").filter((line) => line.length > 80)).toEqual([]);
    expect(describeFailure(error).exitCode).toBe(EXIT_CODE.ok);
  });

  test("every command has help in at most 80 columns", async () => {
    const paths = commandPaths(await createProgram("1.2.3"), []);
    expect(paths.length).toBeGreaterThan(100);
    for (const path of paths) {
      const { out } = await kelp(...path, "--help");
      expect(out).toContain(`Usage: kelp ${path.join(" ")}`);
      const long = out.split("\n").filter((line) => line.length > 80);
      expect({ path, long }).toEqual({ path, long: [] });
    }
  });

  test("help lists every exit code", async () => {
    const { out } = await kelp("--help");
    const codes = [...out.matchAll(/^ {2}(\d+) /gm)].map(([, code]) => Number(code));
    expect(codes).toEqual(Object.values(EXIT_CODE));
  });

  test.each([
    [["stauts"], "kelp: unknown command 'stauts'\n(Did you mean status?)"],
    [["--verson"], "kelp: unknown option '--verson'\n(Did you mean --version?)"],
    [["osd", "out"], "kelp: missing required argument 'osds'"],
    [["up", "now"], "kelp: too many arguments for 'up'"],
    [["pu"], "(run kelp --help for a list of commands)"],
    [["osd", "x"], "(run kelp osd --help for a list of commands)"],
    [["quorum", "status", "--x"], "(run kelp quorum status --help for usage)"],
    [[], "Usage: kelp"],
  ])("%j is a usage error", async (args, message) => {
    const { out, err, error } = await kelp(...args);
    expect(error).toBeInstanceOf(CommanderError);
    expect(describeFailure(error).exitCode).toBe(EXIT_CODE.usage);
    expect(err).toContain(message);
    expect(out).toBe("");
  });
});

describe("help", () => {
  test("groups commands by task, with up first", async () => {
    const { out } = await kelp("--help");
    expect(out).toMatch(/\nLocal cluster:\n {2}up .*\n {2}down .*\n {2}env .*\n\nSeveral hosts:\n/);
    expect(out).not.toMatch(/^Commands:/m);
  });

  test("describes every command, argument and option", async () => {
    const undescribed = (command: CommandUnknownOpts): string[] => [
      ...(command.description() === "" ? [command.name()] : []),
      ...[...command.registeredArguments, ...command.options]
        .filter(({ description }) => description === "")
        .map((each) => `${command.name()} ${each.name()}`),
      ...command.commands.flatMap(undescribed),
    ];
    expect(undescribed(await createProgram("1.2.3"))).toEqual([]);
  });

  test("wraps the error for an invalid value at 80 columns", async () => {
    expect((await kelp("osd", "out", "x")).err).toMatch(
      /^kelp: 'x' is not valid for 'osds'\. Expected an OSD ID such as 3 or osd\.3\.\n\(/,
    );
    expect((await kelp("pg", "ls", "--stuck", "foo")).err).toMatch(
      /^kelp: 'foo' is not valid for '--stuck <condition>'\. Allowed choices are\n {2}inactive, unclean, undersized, stale\.\n\(/,
    );
  });
});

describe("lazy loading", () => {
  /** Returns the help of a command and of all its descendants. */
  const collectHelp = (command: CommandUnknownOpts | undefined): string[] =>
    command === undefined
      ? []
      : [command.helpInformation(), ...command.commands.flatMap(collectHelp)];

  test("loads only the named command, with the same help as in the full program", async () => {
    const full = await createProgram("1.2.3");
    for (const command of full.commands) {
      const name = command.name();
      const { commands } = await createProgram("1.2.3", {}, name);
      expect(collectHelp(commands.find((each) => each.name() === name))).toEqual(
        collectHelp(command),
      );
      expect(commands.length < full.commands.length, name).toBe(name !== "completion");
    }
  });

  test.each([undefined, "--help", "help", "statsu"])(
    "loads all commands for %j",
    async (firstArg) => {
      const program = await createProgram("1.2.3", {}, firstArg);
      expect(collectHelp(program)).toEqual(collectHelp(await createProgram("1.2.3")));
    },
  );
});
