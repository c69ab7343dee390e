/**
 * Raises the disk health checks, and finishes replacements. The active controller polls the agents,
 * because one without the cluster key cannot write to the coordinator.
 */
import { messageOf } from "../../cluster/base/error.ts";
import { truncate } from "../../cluster/base/format.ts";
import { connectAgents } from "../../cluster/coordination/agent-requests.ts";
import { AGENT_PORT, hostRecord } from "../../cluster/coordination/host-store.ts";
import { AlertReporter } from "../../cluster/coordination/job-alert.ts";
import { HOSTS_PATH } from "../../cluster/coordination/paths.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { type DiskReport, type DiskState, describeDisk } from "../../cluster/message/disk.ts";
import { MAX_HEALTH_DETAILS } from "../../cluster/message/query.ts";
import { formatAddress } from "../../cluster/net/tcp.ts";
import { tryDecode } from "../../cluster/wire/codec.ts";
import { MemberList } from "../../cluster/zookeeper/recipe/service-registry.ts";
import type { LeaderJobContext } from "../../controller/daemon/controller-process.ts";
import { DISK_CODES, type DiskCode } from "../../controller/health/health-disk.ts";
import { OperationContext } from "../operations/context.ts";
import { readDiskReports, selectOwnDisks, whyWrongDisk } from "../operations/disks.ts";
import { finishReplacements } from "../operations/replace-osd.ts";

/** A report outlasts a restart of its agent, but must not hide for long that the host is down. */
const REPORT_LIFETIME_MS = 20_000;
const QUERY_TIMEOUT_MS = 5_000;
const MAX_DETAIL_LENGTH = 300;

const PROBLEMS: Readonly<Partial<Record<DiskState, readonly [DiskCode, string]>>> = {
  failed: ["DISK_FAILED", "returns I/O errors"],
  hung: ["DISK_FAILED", "does not respond"],
  "read-only": ["DISK_FAILED", "has become read-only"],
  unmounted: ["DISK_UNMOUNTED", "is not mounted, or lacks the OSD's files"],
  failing: ["DISK_FAILING", "is failing"],
};

type Context = Omit<LeaderJobContext, "settings">;

export class DiskChecks {
  readonly #context: Context;
  readonly #operations: OperationContext;
  readonly #closers: (() => Promise<void>)[] = [];
  readonly #hosts: MemberList;
  readonly #alerts: (readonly [DiskCode, AlertReporter])[];
  readonly #reports = new Map<string, { atMs: number; disks: readonly DiskReport[] }>();
  /** The names of the running tasks. A slow task delays only its own next run. */
  readonly #running = new Set<string>();
  /** Kept open between polls, because TLS handshakes would delay a busy monitor. */
  #agents: ReturnType<typeof connectAgents> | undefined;

  constructor(context: Context) {
    const { client, log, name } = context;
    const onFailure = (error: unknown) => log.warn("cannot watch the hosts", { error });
    const onClose = (close: () => Promise<void>) => this.#closers.push(close);
    const session = { ...context, label: name, onClose };
    this.#context = context;
    this.#operations = new OperationContext(session, { role: "monitor", author: name });
    // The connection to a removed host would otherwise be redialed forever.
    const onChange = () => this.#disconnectAgents();
    this.#hosts = new MemberList({ client, path: HOSTS_PATH, onChange, onFailure });
    this.#alerts = DISK_CODES.map((code) => [
      code,
      new AlertReporter({ client, log, name: `${name}.${code}` }),
    ]);
  }

  update(): void {
    const map = this.#context.map();
    if (map === undefined) return;
    this.#start("check the disks", () => this.#check(map));
    this.#start("finish a disk replacement", () => finishReplacements(this.#operations, map));
  }

  stop(): void {
    for (const [, alert] of this.#alerts.splice(0)) alert.clear();
    for (const close of [...this.#closers, () => this.#hosts.stop()]) close().catch(() => {});
    this.#disconnectAgents();
  }

  #disconnectAgents(): void {
    void this.#agents?.close();
    this.#agents = undefined;
  }

  #start(name: string, task: () => Promise<void>): void {
    if (this.#running.has(name)) return;
    this.#running.add(name);
    void task()
      .catch((error: unknown) => this.#context.log.warn(`cannot ${name}: ${messageOf(error)}`))
      .finally(() => this.#running.delete(name));
  }

  async #check(map: OsdMap): Promise<void> {
    const { client, keyring } = this.#context;
    const nowMs = client.clock.nowMs();
    const queries = [...this.#hosts.members].map(async ([host, data]) => {
      const record = tryDecode(hostRecord, data);
      if (record === undefined) return;
      const agent = { uuid: host, address: formatAddress(record.address, AGENT_PORT) };
      this.#agents ??= connectAgents(keyring);
      const response = await this.#agents.request(agent, { type: "queryDisks" }, QUERY_TIMEOUT_MS);
      const disks = readDiskReports(response);
      if (disks !== undefined) this.#reports.set(host, { atMs: nowMs, disks });
    });
    await Promise.allSettled(queries);
    for (const [host, { atMs }] of this.#reports)
      if (nowMs - atMs > REPORT_LIFETIME_MS) this.#reports.delete(host);
    const all = [...this.#reports].flatMap(([host, { disks }]) => selectOwnDisks(map, host, disks));
    for (const [code, alert] of this.#alerts) {
      const affected = all.filter(({ state }) => PROBLEMS[state]?.[0] === code);
      const details = affected.slice(0, MAX_HEALTH_DETAILS).map((disk) => describe(map, disk));
      if (affected.length === 0) alert.clear();
      else alert.raise({ code, count: affected.length, details });
    }
  }
}

function describe(map: OsdMap, disk: DiskReport & { readonly host: string }): string {
  const { osd, host, role, state, smart } = disk;
  const subject = `${role === "metadata" ? "metadata disk " : ""}${describeDisk(disk)}`;
  const problem = `${PROBLEMS[state]?.[1]}${state === "failing" ? `: ${smart}` : ""}`;
  const text = whyWrongDisk(map, disk) ?? `${subject} ${problem}`;
  return truncate(`osd.${osd} on ${host}: ${text}`, MAX_DETAIL_LENGTH);
}
