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
const loadHistory = async () => (await import("./commands/history/history.ts")).registerHistory;

/** The top-level commands by help heading, in the order that `kelp --help --all` lists them. */
const COMMANDS: Readonly<Record<string, Readonly<Record<string, CommandLoader>>>> = {
  Start: {
    up: async () => (await import("./commands/cluster/up.ts")).registerUp,
    down: async () => (await import("./commands/cluster/down.ts")).registerDown,
    bootstrap: async () => (await import("./commands/host/setup.ts")).registerBootstrap,
    join: async () => (await import("./commands/host/setup.ts")).registerJoin,
    apply: async () => (await import("./commands/cluster/apply.ts")).registerApply,
    endpoint: async () => (await import("./commands/cluster/endpoint.ts")).registerEndpoint,
  },
  Observe: {
    status: loadStatus,
    health: loadStatus,
    watch: async () => (await import("./commands/status/watch.ts")).registerWatch,
    top: async () => (await import("./commands/status/top.ts")).registerTop,
    doctor: async () => (await import("./commands/host/doctor.ts")).registerDoctor,
    dashboard: async () => (await import("./commands/status/dashboard.ts")).registerDashboardLink,
    df: async () => (await import("./commands/pool/df.ts")).registerDf,
    log: loadStatus,
    versions: async () => (await import("./commands/cluster/versions.ts")).registerVersions,
  },
  Store: {
    bucket: async () => (await import("./commands/gateway/bucket.ts")).registerBucket,
    s3: async () => (await import("./commands/s3/s3.ts")).registerS3,
    volume: async () => (await import("./commands/volume/volume.ts")).registerVolume,
    fs: async () => (await import("./commands/fs/fs.ts")).registerFs,
    history: loadHistory,
    restore: loadHistory,
    user: async () => (await import("./commands/gateway/user.ts")).registerUser,
    env: async () => (await import("./commands/s3/env.ts")).registerEnv,
  },
  Maintain: {
    plan: async () => (await import("./commands/cluster/plan.ts")).registerPlan,
    disk: async () => (await import("./commands/osd/disk.ts")).registerDisk,
    host: async () => (await import("./commands/host/host.ts")).registerHost,
    osd: async () => (await import("./commands/osd/osd.ts")).registerOsd,
    backup: async () => (await import("./commands/backup/backup.ts")).registerBackup,
    alert: async () => (await import("./commands/cluster/alert.ts")).registerAlert,
    remote: async () => (await import("./commands/gateway/remote.ts")).registerRemote,
    check: async () => (await import("./commands/cluster/check.ts")).registerCheck,
    restart: async () => (await import("./commands/host/restart.ts")).registerRestart,
  },
  Internals: {
    cluster: async () => (await import("./commands/cluster/cluster.ts")).registerCluster,
    config: async () => (await import("./commands/cluster/config.ts")).registerConfig,
    auth: async () => (await import("./commands/auth/auth.ts")).registerAuth,
    pool: async () => (await import("./commands/pool/pool.ts")).registerPool,
    pg: async () => (await import("./commands/pg/pg.ts")).registerPg,
    crush: async () => (await import("./commands/crush/crush.ts")).registerCrush,
    map: async () => (await import("./commands/map/map.ts")).registerMap,
    object: async () => (await import("./commands/object/object.ts")).registerObject,
    znode: async () => (await import("./commands/znode/znode.ts")).registerZnode,
  },
  Daemons: {
    agent: async () => (await import("./commands/host/agent.ts")).registerAgent,
    monitor: async () => (await import("./commands/monitor/members.ts")).registerMonitor,
    controller: async () => (await import("./commands/cluster/controller.ts")).registerController,
    gateway: async () => (await import("./commands/servers.ts")).registerGateway,
    nbd: async () => (await import("./commands/servers.ts")).registerNbd,
    nfs: async () => (await import("./commands/servers.ts")).registerNfs,
    csi: async () => (await import("./commands/csi.ts")).registerCsi,
  },
  Tools: {
    test: async () => (await import("./commands/test/test.ts")).registerTest,
    bench: async () => (await import("./commands/bench/bench.ts")).registerBench,
    completion: async () => (await import("./commands/completion.ts")).registerCompletion,
  },
};

/**
 * The subcommands that run a daemon. They are loaded separately, so that `osd ls` does not load an
 * OSD, and `osd run` does not load the other `osd` commands.
 */
const RUN_COMMANDS = new Map(
  Object.entries({
    osd: () => import("./commands/osd/osd-run.ts"),
    monitor: () => import("./commands/monitor/monitor-run.ts"),
    gateway: () => import("./commands/gateway/gateway-run.ts"),
    nbd: () => import("./commands/nbd/nbd-run.ts"),
    nfs: () => import("./commands/nfs/nfs-run.ts"),
  }),
);

/** `kelp --help` fits an 80x24 screen, and is written out here so that it loads no command. */
const OVERVIEW = `Usage: kelp <command> [options]

Start     up, down    start or stop a complete cluster on this machine
          bootstrap   create a cluster on this server; others then run kelp join
          apply       set up users and storage from a file
Observe   status      show health, capacity and activity
          health      show what is wrong and what to do
          watch, top  follow the cluster live as it heals, or its busiest users
          doctor      check clocks, ports, disks and certificates
          dashboard   print a sign-in link for the web dashboard
Store     bucket      create, configure and share buckets
          s3          list, copy, share and delete objects
          volume, fs  manage block volumes, and file systems that mount over NFS
          restore     get deleted or overwritten data back; see kelp history
          user        manage users, keys and quotas
Maintain  disk, host  list, add, replace and remove disks and hosts
          osd         inspect, kill and start the daemons that serve the disks
          backup      back up to another S3 server, and restore from it
          alert       get a message when the cluster needs help
Tools     test        run your tests against S3 in memory, and find retry bugs
          bench       compare placement algorithms, or measure an S3 server

Run kelp <command> --help for details, or kelp --help --all for all commands.
`;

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
 * With `args`, only the modules for that command line are loaded: loading all of them takes several
 * times as long as running a typical command.
 */
export async function createProgram(
  version: string,
  output: OutputConfiguration = {},
  args?: readonly string[],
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
      outputError,
    })
    .configureHelp(HELP)
    .description("Kelp: Ceph-style object, block and file storage on a ZooKeeper-compatible core.")
    .version(version, "-V, --version", "print the version")
    .helpOption("-h, --help", "print this help")
    .helpCommand("help [command]", "print help for a command");

  // Completion scripts are generated from the complete tree.
  if (args === undefined || args[0] === "completion" || args.join(" ") === "--help --all") {
    await loadAllCommands(program, version);
  } else {
    await loadCommand(program, version, args);
    program.helpInformation = () => OVERVIEW;
  }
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
  const program = await createProgram(version, {}, args);
  for (let isFirst = true; ; isFirst = false) {
    try {
      await program.parseAsync(args, { from: "user" });
      return;
    } catch (error) {
      if (ask === undefined || !isOperationError(error, "UNCONFIRMED")) throw error;
      const hint = isFirst ? "Nothing was changed." : "Any steps reported above are not undone.";
      if (!(await ask(error.message))) throw errorWithHint("REJECTED", "cancelled", hint, error);
      program.hook("preAction", (_, command) => {
        command.setOptionValue("yes", true).setOptionValue("confirmed", error.message);
      });
    }
  }
}

async function loadAllCommands(program: Command, version: string): Promise<void> {
  for (const [heading, loaders] of Object.entries(COMMANDS)) {
    for (const [name, load] of Object.entries(loaders)) {
      // One module may register several commands.
      if (findCommand(program, name) === undefined) (await load())(program);
      const command = findCommand(program, name)?.helpGroup(`${heading}:`);
      if (command) (await RUN_COMMANDS.get(name)?.())?.registerRun(command, version);
    }
  }
  // These apply to the top level only: keep the order of COMMANDS, with help in the last group.
  program
    .configureHelp({ ...HELP, sortSubcommands: false })
    .commandsGroup("Tools:")
    .helpCommand("help [command]", "print help for a command")
    .addHelpText("after", `\n${EXIT_CODE_HELP}`);
}

async function loadCommand(
  program: Command,
  version: string,
  args: readonly string[],
): Promise<void> {
  const [first = "", verb = ""] = args.filter(
    (arg, index) => arg !== "--" && (index > 0 || arg !== "help"),
  );
  const name = first === "-s" ? "status" : first;
  const loaders = new Map(Object.values(COMMANDS).flatMap((group) => Object.entries(group)));
  const load = loaders.get(name);
  if (load === undefined) {
    // Commander needs only the names to suggest a correction.
    for (const known of loaders.keys()) program.command(known);
    return;
  }
  const loadRun = RUN_COMMANDS.get(name);
  // For a monitor, the word `run` is optional.
  const isDaemon = loadRun !== undefined && (verb === "run" || verb.startsWith("--config"));
  if (!isDaemon) (await load())(program);
  const command = findCommand(program, name) ?? program.command(name);
  if (findCommand(command, verb) === undefined) (await loadRun?.())?.registerRun(command, version);
}

function findCommand(parent: Command, name: string): Command | undefined {
  const found = parent.commands.find((each) => [each.name(), ...each.aliases()].includes(name));
  return found as Command | undefined;
}

function outputError(text: string, write: (text: string) => void): void {
  write(wrapHanging(formatUsageError(text), helpWidth()));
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
  const elsewhere = path === "kelp osd" ? "\n(to add or remove an OSD, use kelp disk)" : "";
  command.showHelpAfterError(`(run ${path} --help for ${topic})${elsewhere}`);
  for (const child of command.commands) addHelpHints(child, `${path} ${child.name()}`);
}

function helpWidth(): number {
  return Math.min(process.stdout.columns || MAX_HELP_WIDTH, MAX_HELP_WIDTH);
}
