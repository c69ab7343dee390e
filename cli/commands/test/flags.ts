/** The options and the help of `kelp test`. */
import { type Command, Option } from "@commander-js/extra-typings";
import { S3_PORT } from "../../../agent/layout/daemons.ts";
import { collect, integerParser, parseDuration, parseIp } from "../../args/parsers.ts";
import type { FlagsOf } from "../../args/subcommand.ts";

const HELP = `
Examples:
  kelp test -- pytest
  kelp test --bucket photos --explore --check ./verify.sh -- ./sync.sh
  kelp test --fixtures testdata/s3

KELP_ACCESS_KEY, KELP_SECRET_KEY and KELP_BUCKETS work as for kelp up.
The exit status is that of the command, or else of --check. With --explore, it
is 1 if the check found wrong data, or the command hung or is flaky. Without a
check, any failure of the command counts.`;

export type Flags = FlagsOf<typeof declareTest>;

export function declareTest(program: Command) {
  const behavior = new Option(
    "--behavior <name>",
    "be as strict as Amazon S3 (the default), or as lenient as a real Kelp cluster",
  ).choices(["amazon", "kelp"] as const);
  return program
    .command("test")
    .summary("run a program's tests against S3 in memory, and find its retry bugs")
    .description(
      "Start an S3 server in memory, and run a command with the AWS variables pointing at it. " +
        "Inherited AWS variables and profiles are cleared, but this is not a sandbox. Without a " +
        "command, print the variables and keep serving.",
    )
    .usage("[options] [-- command...]")
    .argument("[command...]", "the program to run, with its arguments")
    .passThroughOptions()
    .option("--bucket <name>", "create a bucket; can be repeated", collect)
    .option("--fixtures <dir>", "load each subdirectory as a bucket")
    .option("--region <name>", "the region of the cluster and its buckets (default: us-east-1)")
    .addOption(behavior)
    .option("--listen <ip>", "the address to serve on (default: 127.0.0.1)", parseIp)
    .option(
      "--port <port>",
      `0 picks a free port (default: 0 with a command, otherwise ${S3_PORT})`,
      (text) => (text === "0" ? 0 : integerParser(65_535)(text)),
    )
    .option("--explore", "rerun the command with one fault at a time, and report what breaks")
    .option("--budget <time>", "how long --explore starts new runs (default: 5m)", parseDuration)
    .option("--check <shell>", "verify the data after each run; a failure means wrong data")
    .option("--reset <shell>", "restore the command's local state before each run")
    .option("--fault <type:operation:n>", "inject a fault, as --explore prints it", collect)
    .addHelpText("after", HELP);
}
