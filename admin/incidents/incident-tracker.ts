/**
 * Runs in the active controller, and finds the causes of the health checks. It publishes them as
 * "findings" in a znode, for clients and for the next controller. See admin/view/incidents.ts for
 * how causes become incidents.
 *
 * It also starts the jobs for the capacity forecast, the rack tolerance and the usage survey.
 */
import { decodeUtf8Lossy } from "../../cluster/base/bytes.ts";
import { INCIDENTS_PATH, PATHS, RESTART_PATH } from "../../cluster/coordination/paths.ts";
import { writeRackTolerance } from "../../cluster/coordination/rack-tolerance.ts";
import { DEFAULT_GRACE_MS } from "../../cluster/jobs/job-runner.ts";
import { encode, tryDecode } from "../../cluster/wire/codec.ts";
import { ensurePath } from "../../cluster/zookeeper/recipe/ensure-path.ts";
import { readNode } from "../../cluster/zookeeper/recipe/update-node.ts";
import type { LeaderState } from "../../controller/core/controller-state.ts";
import { baseMapOf } from "../../controller/core/pending-map.ts";
import { assessRacks } from "../../controller/core/rack-checks.ts";
import type { LeaderJobContext } from "../../controller/daemon/start-controller.ts";
import { TOO_MANY_REPAIRS } from "../../controller/health/health-osd.ts";
import { forecastMarkOuts } from "../../controller/membership/membership.ts";
import {
  codesOf,
  DISKLESS_CODES,
  type Findings,
  findingsRecord,
  groupIncidents,
} from "../view/incidents.ts";
import { checkForecast, UsageSurvey } from "./capacity-checks.ts";
import type { DiskChecks } from "./disk-checks.ts";
import { findOtherFiles, OTHER_FILES_ID } from "./other-files.ts";
import { type Facts, type Fault, findOutages } from "./outages.ts";
import type { ServerChecks } from "./server-checks.ts";

/** A new controller raises most checks within this time. */
const STARTUP_MS = 30_000;
/**
 * A rolling restart creates a marker znode, which makes the outage of a daemon expected. An older
 * marker than this is ignored, so that a stuck command cannot suppress alerts.
 */
export const MAX_RESTART_MS = 600_000;

export class IncidentTracker {
  readonly #context: LeaderJobContext;
  readonly #servers: ServerChecks;
  readonly #disks: DiskChecks;
  readonly #usage: UsageSurvey;
  #published: Findings | undefined;

  constructor(context: LeaderJobContext, servers: ServerChecks, disks: DiskChecks) {
    this.#context = context;
    this.#servers = servers;
    this.#disks = disks;
    const { jobs, client, controller } = context;
    this.#usage = new UsageSurvey(disks.operations);
    jobs.start({ name: "incidents", deletesData: false, intervalMs: 1_000, run: this.#update });
    jobs.start({
      name: "capacity forecast",
      deletesData: false,
      intervalMs: STARTUP_MS,
      run: async (_, alerts) =>
        checkForecast(client, await this.#readStatus(), controller.state.leader, alerts),
    });
    const run = async () => {
      const status = await this.#readStatus();
      await writeRackTolerance(client, assessRacks(controller.state, status, servers.listHosts()));
    };
    jobs.start({ name: "rack tolerance", deletesData: false, intervalMs: 10_000, run });
    jobs.start({
      name: "usage survey",
      isLongRunning: true,
      deletesData: false,
      intervalMs: 5_000,
      run: () => this.#usage.update(controller.state.leader),
    });
  }

  /**
   * Returns the current incidents. The absence of an incident proves that it has ended only if
   * `isComplete` is true and none of its codes is in `pendingCodes`. Those are the checks that this
   * controller cannot judge yet. Throws if the controller is not active.
   */
  async read() {
    const status = await this.#readStatus();
    // The time since the end of the startup period, which is negative during it.
    const ageMs = status.controller.electedAgoMs - STARTUP_MS;
    const pendingCodes = ageMs < DEFAULT_GRACE_MS ? codesOf("jobs") : [];
    if (ageMs < this.#context.settings().mixedVersionsDelay)
      pendingCodes.push("DAEMON_OLD_VERSION");
    // Only its agent can tell whether the disk of a running OSD is still bad.
    if ([...(this.#disks.agents?.values() ?? [])].includes(false))
      pendingCodes.push("DISK_FAILING", ...DISKLESS_CODES);
    const isComplete = ageMs >= 0 && this.#published !== undefined;
    return { incidents: groupIncidents(status, this.#published), isComplete, pendingCodes };
  }

  async #readStatus() {
    const response = await this.#context.controller.query({ type: "queryStatus" });
    if (response.type !== "status") throw new Error("this controller is not active");
    return response.status;
  }

  /** Recomputes the findings, and publishes them if they have changed. */
  readonly #update = async (): Promise<void> => {
    const { client, controller } = this.#context;
    const { leader } = controller.state;
    const term = controller.termPath;
    const { agents } = this.#disks;
    if (leader === undefined || term === undefined || agents === undefined) return;
    const previous = this.#published ?? (await this.#readStoredFindings());
    const earlier = previous?.causes ?? [];
    const faults = [...this.#listFaults(leader)];
    const { pipeline, membership } = leader;
    const map = pipeline.published;
    const codes = leader.health.checks.map(({ code }) => code);
    const lacksSpace = codesOf("capacity").some((code) => codes.includes(code));
    // With nothing to explain, skip the coordinator reads for `restartMarker` and `isLocal`.
    const isQuiet = faults.length + earlier.length === 0 && !lacksSpace;
    const restartMarker = isQuiet ? undefined : await readNode(client, RESTART_PATH);
    const wallMs = client.clock.wallMs();
    const restart = parseRestart(restartMarker, wallMs, agents);
    const markOuts = forecastMarkOuts(membership, baseMapOf(pipeline), client.clock.nowMs());
    const isLocal = isQuiet ? false : await this.#isLocal(agents);
    const facts = { map, faults, agents, wallMs, codes, markOuts, isLocal, restart };
    const disklessCount = faults.filter(
      ({ code, osd }) =>
        osd !== undefined && DISKLESS_CODES.includes(code) && map.osds.get(osd)?.up,
    ).length;
    const causes = findOutages(
      facts,
      earlier.filter(({ id }) => id !== OTHER_FILES_ID),
    );
    const { cause, notes } = findOtherFiles({ ...facts, stats: leader.osds });
    if (cause !== undefined) causes.push(cause);
    const usage = [...notes, ...this.#usage.read(leader)];
    const findings = { term, causes, disklessCount, usage };
    if (JSON.stringify(findings) === JSON.stringify(this.#published)) return;
    await ensurePath(client, INCIDENTS_PATH);
    const data = encode(findingsRecord, findings);
    // `term` is this controller's election znode, so the write fails if it has been deposed.
    await client.transaction().check(term).setData(INCIDENTS_PATH, data).commit();
    this.#published = findings;
  };

  /** Returns what the previous controller has published. */
  async #readStoredFindings(): Promise<Findings | undefined> {
    const node = await readNode(this.#context.client, INCIDENTS_PATH);
    return node && tryDecode(findingsRecord, node.data);
  }

  /** A cluster that `kelp up` runs has a registered agent, but no joined hosts. */
  async #isLocal(agents: Facts["agents"]): Promise<boolean> {
    if (agents.size > 0) return false;
    const stat = await this.#context.client.exists(PATHS.agent);
    return (stat?.numChildren ?? 0) > 0;
  }

  *#listFaults({ pipeline: { published: map }, osds, membership }: LeaderState): Generator<Fault> {
    yield* this.#disks.faults;
    yield* this.#servers.listFaults(this.#context.controller.state.monitors);
    for (const [osd, { isConfirmed, reason }] of membership.unreachable)
      if (isConfirmed) yield { code: "OSD_UNREACHABLE", osd, detail: reason };
    for (const [osd, { up }] of map.osds) {
      const { diskName, repairs = 0 } = osds.entries.get(osd)?.stat ?? {};
      const detail = diskName && `Disk: ${diskName}`;
      if (repairs >= TOO_MANY_REPAIRS) yield { code: "OSD_TOO_MANY_REPAIRS", osd, detail };
      if (!up) yield { code: "OSD_DOWN", osd, detail };
      else if (map.slowOsds.has(osd)) yield { code: "OSD_SLOW_DISK", osd, detail };
    }
  }
}

/**
 * Parses the marker of a rolling restart, "DAEMON HOST". Returns undefined if it is absent or too
 * old. `host` is undefined unless it names a joined host.
 */
function parseRestart(
  marker: Awaited<ReturnType<typeof readNode>>,
  wallMs: number,
  agents: Facts["agents"],
): Facts["restart"] {
  if (marker === undefined) return undefined;
  const isRecent = Math.abs(wallMs - marker.stat.mtime) < MAX_RESTART_MS;
  if (!isRecent) return undefined;
  const [daemon, host = ""] = decodeUtf8Lossy(marker.data).split(" ");
  if (!daemon) return undefined;
  return { daemon, host: agents.has(host) ? host : undefined };
}
