/** Builds the `kelp` command tree, loading only the command modules that an invocation needs. */
import {
  Command,
  type CommandUnknownOpts,
  type HelpConfiguration,
  type OutputConfiguration,
} from "@commander-js/extra-typings";
import { errorWithHint, isOperationError } from "../cluster/base/operation-error.ts";
import { EXIT_CODE_HELP } from "./args/errors.ts";
import { wrapHanging } from "./output/text.ts";

type CommandLoader = () => Promise<(program: Command) => void>;

const loadStatus = async () => (await import("./commands/status/status.ts")).registerStatus;

/** The top-level commands by help heading, in the order that `kelp --help` lists them. */
const COMMANDS: Readonly<Record<string, Readonly<Record<string, CommandLoader>>>> = {
  "Local cluster:": {
    up: async () => (await import("./commands/cluster/up.ts")).registerUp,
    down: async () => (await import("./commands/cluster/down.ts")).registerDown,
    env: async () => (await import("./commands/s3/env.ts")).registerEnv,
  },
  "Several hosts:": {
    bootstrap: async () => (await import("./commands/host/bootstrap.ts")).registerBootstrap,
    join: async () => (await import("./commands/host/join.ts")).registerJoin,
    token: async () => (await import("./commands/host/token.ts")).registerToken,
    agent: async () => (await import("./commands/host/agent.ts")).registerAgent,
    restart: async () => (await import("./commands/host/restart.ts")).registerRestart,
  },
  "Monitoring:": {
    dashboard: async () => (await import("./commands/status/dashboard.ts")).registerDashboardLink,
    status: loadStatus,
    "-s": loadStatus,
    health: loadStatus,
    progress: loadStatus,
    log: loadStatus,
    watch: async () => (await import("./commands/status/watch.ts")).registerWatch,
    df: async () => (await import("./commands/pool/df.ts")).registerDf,
    quorum: async () => (await import("./commands/monitor/quorum.ts")).registerQuorum,
    versions: async () => (await import("./commands/cluster/versions.ts")).registerVersions,
  },
  "Data and users:": {
    s3: async () => (await import("./commands/s3/s3.ts")).registerS3,
    volume: async () => (await import("./commands/volume/volume.ts")).registerVolume,
    fs: async () => (await import("./commands/fs/fs.ts")).registerFs,
    user: async () => (await import("./commands/gateway/user.ts")).registerUser,
    kms: async () => (await import("./commands/gateway/kms.ts")).registerKms,
    webhook: async () => (await import("./commands/gateway/webhook.ts")).registerWebhook,
    pool: async () => (await import("./commands/pool/pool.ts")).registerPool,
    object: async () => (await import("./commands/object/object.ts")).registerObject,
  },
  "Daemons:": {
    host: async () => (await import("./commands/host/host.ts")).registerHost,
    osd: async () => (await import("./commands/osd/osd.ts")).registerOsd,
    gateway: async () => (await import("./commands/gateway/gateway.ts")).registerGateway,
    nbd: async () => (await import("./commands/nbd/nbd.ts")).registerNbd,
    nfs: async () => (await import("./commands/nfs/nfs.ts")).registerNfs,
    monitor: async () => (await import("./commands/monitor/monitor.ts")).registerMonitor,
    controller: async () => (await import("./commands/cluster/controller.ts")).registerController,
  },
  "Administration:": {
    cluster: async () => (await import("./commands/cluster/cluster.ts")).registerCluster,
    check: async () => (await import("./commands/cluster/check.ts")).registerCheck,
    auth: async () => (await import("./commands/auth/auth.ts")).registerAuth,
    config: async () => (await import("./commands/cluster/config.ts")).registerConfig,
    undo: async () => (await import("./commands/map/undo.ts")).registerUndo,
    flag: async () => (await import("./commands/cluster/flag.ts")).registerFlag,
    blocklist: async () => (await import("./commands/cluster/blocklist.ts")).registerBlocklist,
  },
  "Data placement:": {
    pg: async () => (await import("./commands/pg/pg.ts")).registerPg,
    crush: async () => (await import("./commands/crush/crush.ts")).registerCrush,
    balancer: async () => (await import("./commands/map/balancer.ts")).registerBalancer,
    upmap: async () => (await import("./commands/map/upmap.ts")).registerUpmap,
  },
  "Other commands:": {
    bench: async () => (await import("./commands/bench/bench.ts")).registerBench,
    map: async () => (await import("./commands/map/map.ts")).registerMap,
    epochs: async () => (await import("./commands/map/epochs.ts")).registerEpochs,
    znode: async () => (await import("./commands/znode/znode.ts")).registerZnode,
    completion: async () => (await import("./commands/completion.ts")).registerCompletion,
  },
};

const MAX_HELP_WIDTH = 80;

const HELP: HelpConfiguration = {
  sortSubcommands: true,
  sortOptions: true,
  // Omit arguments from command lists, to leave room for the summaries.
  subcommandTerm: (command) => command.name(),
};

/**
 * Creates the program. It throws instead of exiting, so that main.ts decides the exit code.
 *
 * If `firstArg` names a command, only that command's module is loaded: loading all of them takes
 * several times as long as running a typical command.
 */
export async function createProgram(
  version: string,
  output: OutputConfiguration = {},
  firstArg?: string,
): Promise<Command> {
  // Subcommands inherit these settings when they are created, so configure them first.
  const program = new Command("kelp")
    .exitOverride()
    // An option after a subcommand belongs to it, even if the parent has one of the same name.
    .enablePositionalOptions()
    .configureOutput({
      ...output,
      getOutHelpWidth: helpWidth,
      getErrHelpWidth: helpWidth,
      outputError: (text, write) => write(wrapHanging(formatUsageError(text), helpWidth())),
    })
    .configureHelp(HELP)
    .description("Kelp: Ceph-style object, block and file storage on a ZooKeeper-compatible core.")
    .version(version, "-V, --version", "print the version")
    .helpOption("-h, --help", "print this help")
    .helpCommand("help [command]", "print help for a command")
    .addHelpText("after", `\n${EXIT_CODE_HELP}`);

  for (const [load, heading] of selectLoaders(firstArg)) {
    (await load())(program.commandsGroup(heading));
  }
  // These apply to the top level only: keep the order of COMMANDS, with help in the last group.
  program
    .configureHelp({ ...HELP, sortSubcommands: false })
    .helpCommand("help [command]", "print help for a command");
  addHelpHints(program, program.name());
  return program;
}

/**
 * Runs a command. If it needs confirmation and `ask` obtains it, the command runs again with --yes,
 * so no session or lock is held while the user decides.
 */
export async function runProgram(
  version: string,
  args: readonly string[],
  ask?: (consequence: string) => Promise<boolean>,
): Promise<void> {
  const program = await createProgram(version, {}, args[0]);
  try {
    await program.parseAsync(args, { from: "user" });
  } catch (error) {
    if (ask === undefined || !isOperationError(error, "UNCONFIRMED")) throw error;
    if (!(await ask(error.message))) {
      throw errorWithHint("REJECTED", "cancelled", "Nothing was changed.", error);
    }
    program.hook("preAction", (_, command) => void command.setOptionValue("yes", true));
    await program.parseAsync(args, { from: "user" });
  }
}

/** Returns the loaders to run, each with its help heading. */
function selectLoaders(firstArg: string | undefined): Map<CommandLoader, string> {
  const all = Object.entries(COMMANDS).flatMap(([heading, commands]) =>
    Object.entries(commands).map(([name, load]) => ({ name, load, heading })),
  );
  // Completion scripts are generated from the complete tree.
  const named = all.filter(({ name }) => name === firstArg && name !== "completion");
  return new Map((named.length > 0 ? named : all).map(({ load, heading }) => [load, heading]));
}

/** Shortens commander's messages for invalid values. The parser's own explanation follows them. */
function formatUsageError(text: string): string {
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

/** Makes each usage error point to the help of the command that failed. */
function addHelpHints(command: CommandUnknownOpts, path: string): void {
  const topic = command.commands.length > 0 ? "a list of commands" : "usage";
  command.showHelpAfterError(`(run ${path} --help for ${topic})`);
  for (const child of command.commands) addHelpHints(child, `${path} ${child.name()}`);
}

function helpWidth(): number {
  return Math.min(process.stdout.columns ?? MAX_HELP_WIDTH, MAX_HELP_WIDTH);
}
