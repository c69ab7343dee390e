import { CommanderError, type CommandUnknownOpts } from "@commander-js/extra-typings";
import { describe, expect, test, vi } from "vitest";
import { describeFailure, EXIT_CODE } from "../../cli/args/errors.ts";
import { VERB_ALIASES } from "../../cli/args/subcommand.ts";
import { createProgram, runProgram } from "../../cli/program.ts";
import { FakeCoordinator, runInProcess } from "./kelp-command.ts";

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
    args,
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
    [["--help", "--all"], "Exit codes:"],
    [["--", "osd", "help"], "Usage: kelp osd"],
    [["-h"], "Usage: kelp <command>"],
    [["help"], "Usage: kelp <command>"],
    [["-s", "--help"], "Usage: kelp status"],
    [["help", "up"], "Usage: kelp up"],
    [["bucket", "help", "ls"], "Usage: kelp bucket ls"],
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
    const { out } = await kelp("--help", "--all");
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
    [["osd", "add"], "kelp disk"],
    [["monitor", "ls", "--x"], "(run kelp monitor ls --help for usage)"],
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
  test("fits one screen with the prompt, and describes commands that exist", async () => {
    const lines = (await kelp("--help")).out.split("\n");
    expect(lines.length).toBeLessThanOrEqual(24);
    const rows = lines.slice(2, -3).map((line) => line.split(/ {2,}/));
    expect(rows.filter(([, , description]) => !description)).toEqual([]);
    const shown = rows.flatMap(([, names = ""]) => names.split(", "));
    expect(shown).toEqual(expect.arrayContaining(["osd", "watch", "bench", "disk"]));
    const { commands } = await createProgram("1.2.3");
    expect(commands.map((each) => each.name())).toEqual(expect.arrayContaining(shown));
    expect((await kelp("--help", "--all")).out).not.toMatch(/^Commands:/m);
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
      const { commands } = await createProgram("1.2.3", {}, [name]);
      expect(collectHelp(commands.find((each) => each.name() === name))).toEqual(
        collectHelp(command),
      );
      expect(commands.length < full.commands.length, name).toBe(name !== "completion");
    }
  });
});

describe("conventions", async () => {
  const walk = (parent: CommandUnknownOpts, prefix = ""): [string, CommandUnknownOpts][] =>
    parent.commands.flatMap((each) => [
      [prefix + each.name(), each],
      ...walk(each, `${prefix}${each.name()} `),
    ]);
  const commands = walk(await createProgram("1.2.3"));
  const pathsWhere = (matches: (command: CommandUnknownOpts) => boolean) =>
    commands
      .filter(([, command]) => matches(command))
      .map(([path]) => path)
      .sort();
  const hasOption = ({ options }: CommandUnknownOpts, flag: string) =>
    options.some(({ long }) => long === flag);
  const hasVerb = (group: CommandUnknownOpts, verb: string) =>
    group.commands.some((each) => [each.name(), ...each.aliases()].includes(verb));

  test("synonyms of the standard verbs are aliases, never names", () => {
    const synonyms = /^(?:list|show|stat|describe|modify|update|edit|remove|delete|del)$/;
    expect(pathsWhere((each) => synonyms.test(each.name()))).toEqual([]);
    for (const [path, each] of commands) {
      expect(each.aliases(), path).toEqual(
        expect.arrayContaining([...(VERB_ALIASES[each.name()] ?? [])]),
      );
    }
  });

  test("a group with create also has ls and rm", () => {
    const without = (verb: string) =>
      pathsWhere((each) => hasVerb(each, "create") && !hasVerb(each, verb));
    // `user info` lists a user's keys, and a master key can only be disabled.
    expect([without("ls"), without("rm")]).toEqual([["user key"], ["gateway kms"]]);
  });

  test("a removal takes --yes, unless it loses no data or only the one object that it names", () => {
    const removals = /^(?:rm|destroy|purge|lost|rollback|recreate)$/;
    expect(pathsWhere((each) => removals.test(each.name()) && !hasOption(each, "--yes"))).toEqual(
      [
        "alert",
        "cluster blocklist",
        "config",
        "crush rule",
        "gateway class",
        "host token",
        "monitor",
        "object",
        "pg upmap",
      ].map((group) => `${group} rm`),
    );
  });

  test("--yes has Ceph's spelling as a hidden alias", () => {
    expect(pathsWhere((each) => hasOption(each, "--yes-i-really-mean-it"))).toEqual(
      pathsWhere((each) => hasOption(each, "--yes")),
    );
    expect(pathsWhere((each) => each.helpInformation().includes("really-mean"))).toEqual([]);
  });
});

describe("confirmation", () => {
  const coordinator = FakeCoordinator.forEachTest();

  test.each([true, false])(
    "the answer %s decides whether the command takes effect",
    async (answer) => {
      const args = (verb: string) => [
        "znode",
        ...verb.split(" "),
        "--server",
        coordinator.address,
        "--",
        "/a",
      ];
      await runInProcess(args("create"));
      expect((await runInProcess(args("rm -r"))).exitCode).toBe(EXIT_CODE.rejected);
      const ask = vi.fn(async () => answer);
      const stdout = vi.spyOn(process.stdout, "write").mockReturnValue(true);
      const error = await runProgram("1.2.3", args("rm -r"), ask).catch((thrown) => thrown);
      stdout.mockRestore();
      expect(ask.mock.calls).toEqual([[expect.stringContaining("/a")]]);
      expect(error?.code).toBe(answer ? undefined : "REJECTED");
      expect((await runInProcess(args("info"))).exitCode === 0).toBe(!answer);
    },
  );
});
