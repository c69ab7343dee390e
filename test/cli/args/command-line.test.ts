import { type Command, Option } from "commander";
import { expect, test } from "vitest";
import { commandLine } from "../../../cli/args/command-line.ts";
import { osdOperand } from "../../../cli/args/operand.ts";

const greet = (program: Command): void => {
  program.command("greet").argument("<who>");
};

test("a command line has the commands that it is given", () => {
  expect(commandLine("1.2.3", {}, []).commands).toEqual([]);
  const { commands } = commandLine("1.2.3", {}, [greet]);
  expect(commands.map((command) => command.name())).toEqual(["greet"]);
});

async function complaint(register: (program: Command) => void, words: string[]): Promise<string> {
  let text = "";
  const writeErr = (written: string): void => {
    text += written;
  };
  const program = commandLine("1.2.3", { writeErr }, [register]);
  await expect(program.parseAsync(words, { from: "user" })).rejects.toThrow();
  return text;
}

test("wrong usage is thrown, and told with where the command's own usage stands", async () => {
  const text = await complaint(greet, ["greet"]);
  expect(text).toMatch(/^kelp: missing required argument 'who'/);
  expect(text).toContain("(kelp greet --help says how to use it)");
});

test("an impossible value is told in lines of a terminal", async () => {
  const choose = (program: Command): void => {
    const words = ["inactive", "unclean", "undersized", "stale"];
    const stuck = new Option("--stuck <trouble>").choices(words);
    program.command("out").argument("<osds>", "", osdOperand).addOption(stuck);
  };
  expect(await complaint(choose, ["out", "x"])).toMatch(
    /^kelp: 'x' is not valid for 'osds'\. An OSD is named by its id, as 3 or osd\.3\.\n\(/,
  );
  expect(await complaint(choose, ["out", "1", "--stuck", "foo"])).toMatch(
    /^kelp: 'foo' is not valid for '--stuck <trouble>'\. Allowed choices are inactive,\n {2}unclean, undersized, stale\.\n\(/,
  );
});
