/** `kelp versions`: shows the builds that the daemons run, and enables cluster features. */
import { Argument, type Command } from "@commander-js/extra-typings";
import { sanitize } from "../../../cluster/base/format.ts";
import { errorWithHint } from "../../../cluster/base/operation-error.ts";
import { surveyBuilds } from "../../../cluster/coordination/build-survey.ts";
import {
  type Build,
  type DaemonBuild,
  findBlockers,
  groupByVersion,
  listOsdBuilds,
  parseBuild,
} from "../../../cluster/map/build.ts";
import { FEATURES, type Feature } from "../../../cluster/map/features.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { withRetries } from "../../../cluster/zookeeper/recipe/retry.ts";
import { formatList } from "../../../controller/commands/format.ts";
import {
  addConfirmOption,
  type ConfirmFlags,
  requireConfirmation,
  subcommand,
} from "../../args/subcommand.ts";
import {
  addControllerOptions,
  type ControllerFlags,
  executeOrPreview,
  withContext,
} from "../../connect/controller.ts";
import type { ClusterSession } from "../../connect/coordinator.ts";
import { addQueryOptions, withMap } from "../../connect/coordinator.ts";
import { print } from "../../output/output.ts";
import {
  type Cell,
  formatTable,
  numberColumn,
  type TableOptions,
  tabulate,
  textColumn,
  withStandardWidth,
} from "../../output/table.ts";

const KINDS = [
  "monitor",
  "controller",
  "osd",
  "gateway",
  "nbd",
  "nfs",
  "agent",
  "dashboard",
] as const;

export interface VersionReport {
  readonly builds: readonly {
    readonly kind: DaemonBuild["kind"];
    /** Undefined for daemons whose build is unknown. */
    readonly build: Build | undefined;
    readonly daemons: readonly string[];
  }[];
  readonly features: readonly {
    readonly name: Feature;
    readonly isEnabled: boolean;
    /** The daemons that hold back a feature that is not enabled. */
    readonly blockers: readonly string[];
  }[];
}

export function registerVersions(program: Command): void {
  const versions = subcommand(
    program,
    "versions",
    "show the daemons' builds and the cluster features",
  );
  addQueryOptions(versions.command("ls", { isDefault: true }).alias("list"))
    .summary("list the builds and features")
    .description("List the builds of each kind of daemon, and the state of each feature.")
    .action((flags) =>
      withMap(flags, async (map, session) =>
        print(flags, await readVersions(session, map), formatVersions),
      ),
    );
  addConfirmOption(
    addControllerOptions(subcommand(versions, "enable", "enable a cluster feature permanently")),
  )
    .addArgument(new Argument("<feature>", "feature name").choices(FEATURES))
    .action(enable);
}

async function readVersions(session: ClusterSession, map: OsdMap): Promise<VersionReport> {
  const surveyed = await withRetries(session.client, () => surveyBuilds(session, REAL_MACHINE));
  const all = [...surveyed, ...listOsdBuilds(map)];
  const builds = KINDS.flatMap((kind) =>
    [...groupByVersion(all.filter((daemon) => daemon.kind === kind))].map(([version, daemons]) => ({
      kind,
      build: version === undefined ? undefined : parseBuild(version),
      daemons,
    })),
  );
  const features = FEATURES.map((name) => {
    const isEnabled = map.features.has(name);
    return { name, isEnabled, blockers: isEnabled ? [] : findBlockers(all, name) };
  });
  return { builds, features };
}

function formatVersions({ builds, features }: VersionReport, terminal: TableOptions): string[] {
  const options = withStandardWidth(terminal);
  const titles = new Set(builds.map(({ build }) => formatBuild(build)));
  const buildTables = [...titles].flatMap((title) => {
    const rows = builds.filter(({ build }) => formatBuild(build) === title);
    const table = tabulate(rows, options, [
      textColumn("KIND", (row) => row.kind),
      numberColumn("COUNT", (row) => row.daemons.length),
      textColumn("DAEMONS", (row) => formatList(row.daemons)),
    ]);
    return [`${sanitize(title)}\n`, ...table, "\n"];
  });
  const featureRows = features.map(({ name, isEnabled, blockers }): Cell[] => {
    if (isEnabled) return [name, { text: "enabled", style: "good" }];
    const state = { text: blockers.length > 0 ? "pending" : "ready", style: "warning" } as const;
    return [name, state, formatList(blockers)];
  });
  const featureColumns = [{ title: "FEATURE" }, { title: "STATE" }, { title: "HELD BACK BY" }];
  return [...buildTables, ...formatTable(featureColumns, featureRows, options)];
}

function formatBuild(build: Build | undefined): string {
  if (!build?.release) return "Release unknown";
  const { release, minWireVersion: min, maxWireVersion: max } = build;
  return `Release ${release}, wire version ${min === max ? min : `${min}-${max}`}`;
}

async function enable(feature: Feature, flags: ControllerFlags & ConfirmFlags): Promise<void> {
  await withContext(flags, async (context) => {
    // The controller checks this too, but only after the operator has confirmed.
    const { features } = await readVersions(context.session, await context.map());
    const { blockers = [] } = features.find(({ name }) => name === feature) ?? {};
    if (blockers.length > 0) {
      const problem = `not every daemon is known to support ${feature}`;
      const hint = `Upgrade, start or remove ${formatList(blockers)}.`;
      throw errorWithHint("REJECTED", problem, hint);
    }
    requireConfirmation(
      flags,
      `once ${feature} is enabled, builds without it cannot run in this cluster`,
    );
    await executeOrPreview(context, flags, { type: "featureEnable", feature });
  });
}
