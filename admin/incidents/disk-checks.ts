/**
 * The active controller's checks of the hosts' disks.
 *
 * It polls each host's agent for bad disks and for failed background jobs, and raises their health
 * checks. An agent without the cluster key cannot publish those failures itself. This module also
 * runs the job that finishes disk replacements.
 */
import { decodeUtf8Lossy } from "../../cluster/base/bytes.ts";
import { connectAgents } from "../../cluster/coordination/agent-requests.ts";
import { AGENT_PORT, hostRecord } from "../../cluster/coordination/host-store.ts";
import { HOSTS_PATH } from "../../cluster/coordination/paths.ts";
import type { JobAlerts } from "../../cluster/jobs/job-alerts.ts";
import type { Job } from "../../cluster/jobs/job-runner.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { AgentMessage } from "../../cluster/message/agent.ts";
import { type DiskReport, type DiskState, describeDisk } from "../../cluster/message/disk.ts";
import { FAILED_JOB_FILE, type HostFile } from "../../cluster/message/doctor.ts";
import { formatAddress } from "../../cluster/net/address.ts";
import { tryDecode } from "../../cluster/wire/codec.ts";
import { MemberList } from "../../cluster/zookeeper/recipe/service-registry.ts";
import type { LeaderJobContext } from "../../controller/daemon/start-controller.ts";
import type { DiskCode } from "../../controller/health/health-disk.ts";
import { readDiskReports, selectOwnDisks, whyWrongDisk } from "../cluster/disks.ts";
import { finishReplacements } from "../cluster/replace-osd.ts";
import { OperationContext, type Session } from "../core/context.ts";
import type { Fault } from "./outages.ts";

/** A report outlasts a restart of its agent, but must not hide for long that the host is down. */
const REPORT_LIFETIME_MS = 20_000;
const QUERY_TIMEOUT_MS = 5_000;
const DISK_POLL_MS = 4_000;
const JOB_POLL_MS = 30_000;

const PROBLEMS: Readonly<Partial<Record<DiskState, { code: DiskCode; text: string }>>> = {
  failed: { code: "DISK_FAILED", text: "returns I/O errors" },
  hung: { code: "DISK_FAILED", text: "does not respond" },
  "read-only": { code: "DISK_FAILED", text: "has become read-only" },
  unmounted: { code: "DISK_UNMOUNTED", text: "is not mounted, or lacks the OSD's files" },
  failing: { code: "DISK_FAILING", text: "is failing" },
};

type Context = Omit<LeaderJobContext, "settings" | "controller"> & Pick<Session, "remoteIo">;

export class DiskChecks {
  /** The context in which the controller's jobs run admin operations. */
  readonly operations: OperationContext;
  /** Whether each agent responded to the last poll. Undefined before the first one. */
  agents: ReadonlyMap<string, boolean> | undefined;
  /** The bad disks as of the last poll. */
  faults: readonly Fault[] = [];
  readonly #context: Context;
  readonly #closers: (() => Promise<void>)[] = [];
  readonly #hosts: MemberList;
  readonly #reports = new Map<string, { atMs: number; disks: readonly DiskReport[] }>();
  readonly #failedJobs = new Map<string, readonly HostFile[]>();
  /** Kept open between polls, because TLS handshakes would delay a busy monitor. */
  #connections: ReturnType<typeof connectAgents> | undefined;

  constructor(context: Context) {
    const { client, log, name, jobs } = context;
    const onFailure = (error: unknown) => log.warn("cannot watch the hosts", { error });
    const onClose = (close: () => Promise<void>) => this.#closers.push(close);
    const session = { ...context, label: name, onClose };
    this.#context = context;
    this.operations = new OperationContext(session, { role: "monitor", author: name });
    // Drop the connections when the hosts change. One to a removed host would be redialed forever.
    const onChange = () => {
      this.#disconnectAgents();
      poll.wake();
    };
    this.#hosts = new MemberList({ client, path: HOSTS_PATH, onChange, onFailure });
    const start = (name: string, intervalMs: number, run: Job["run"]) =>
      jobs.start({ name, deletesData: false, intervalMs, run });
    const poll = start("disk check", DISK_POLL_MS, (_, alerts) => this.#checkDisks(alerts));
    start("agent check", JOB_POLL_MS, (_, alerts) => this.#checkJobs(alerts));
    start("disk replacement", DISK_POLL_MS, async () => {
      const map = context.map();
      if (map !== undefined) await finishReplacements(this.operations, map);
    });
  }

  stop(): void {
    void this.#hosts.stop();
    for (const close of this.#closers)
      close().catch((error) => this.#context.log.warn("cannot stop the disk checks", { error }));
    this.#disconnectAgents();
  }

  #disconnectAgents(): void {
    void this.#connections?.close();
    this.#connections = undefined;
  }

  /** Sends `request` to all agents in parallel. `onResponse` is not called for those that fail. */
  async #query(request: AgentMessage, onResponse: (host: string, response?: AgentMessage) => void) {
    const queries = [...this.#hosts.members].map(async ([host, data]) => {
      const record = tryDecode(hostRecord, data);
      if (record === undefined) return;
      const agent = { uuid: host, address: formatAddress(record.address, AGENT_PORT) };
      this.#connections ??= connectAgents(this.operations.session);
      onResponse(host, await this.#connections.request(agent, request, QUERY_TIMEOUT_MS));
    });
    await Promise.allSettled(queries);
  }

  async #checkDisks(alerts: JobAlerts): Promise<void> {
    const map = this.#context.map();
    if (map === undefined || !this.#hosts.isLoaded) return;
    const agents = new Map([...this.#hosts.members.keys()].map((host) => [host, false]));
    const nowMs = this.#context.client.clock.nowMs();
    await this.#query({ type: "queryDisks" }, (host, response) => {
      agents.set(host, response !== undefined);
      const disks = readDiskReports(response);
      if (disks !== undefined) this.#reports.set(host, { atMs: nowMs, disks });
    });
    for (const [host, { atMs }] of this.#reports)
      if (nowMs - atMs > REPORT_LIFETIME_MS) this.#reports.delete(host);
    const all = [...this.#reports].flatMap(([host, { disks }]) => selectOwnDisks(map, host, disks));
    this.agents = agents;
    const faults: Fault[] = [];
    for (const disk of all) {
      const problem = PROBLEMS[disk.state];
      if (problem === undefined) continue;
      const detail = describe(map, disk, problem.text);
      alerts.raise(problem.code, detail);
      faults.push({ ...disk, code: problem.code, detail });
    }
    this.faults = faults;
  }

  async #checkJobs(alerts: JobAlerts): Promise<void> {
    // With a limit of zero bytes, an agent returns each of its unpublished alerts as a file.
    await this.#query({ type: "readHostFiles", maxBytes: 0 }, (host, response) => {
      if (response?.type !== "hostFiles") return;
      const files = response.files.filter(({ name }) => name === FAILED_JOB_FILE);
      this.#failedJobs.set(host, files);
    });
    // A host that did not respond keeps the failures that it last reported.
    for (const host of this.#hosts.members.keys())
      for (const { data } of this.#failedJobs.get(host) ?? [])
        alerts.raise("JOB_FAILED", `${host}: ${decodeUtf8Lossy(data)}`);
  }
}

function describe(
  map: OsdMap,
  disk: DiskReport & { readonly host: string },
  problem: string,
): string {
  const { osd, host, role, state, smart } = disk;
  const subject = `${role === "metadata" ? "metadata disk " : ""}${describeDisk(disk)}`;
  const evidence = state === "failing" ? `: ${smart}` : "";
  const text = whyWrongDisk(map, disk) ?? `${subject} ${problem}${evidence}`;
  return `osd.${osd} on ${host}: ${text}`;
}
