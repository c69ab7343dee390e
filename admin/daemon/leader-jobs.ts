/** Runs the automatic backups and the server checks for as long as its controller is the active one. */

import type { ClusterClient } from "../../client/cluster-client.ts";
import { formatSubject } from "../../client/damage.ts";
import { isRotatedKey } from "../../cluster/auth/secrets.ts";
import { ClusterError, isClusterError, messageOf } from "../../cluster/base/error.ts";
import { Waiters } from "../../cluster/base/waiters.ts";
import { createClientMessenger } from "../../cluster/coordination/client-messenger.ts";
import {
  findCertificateProblem,
  renewClusterCertificate,
} from "../../cluster/coordination/endpoint-certificates.ts";
import { AlertReporter } from "../../cluster/coordination/job-alert.ts";
import { readRotation } from "../../cluster/coordination/key-rotation.ts";
import type { JobHealthCode } from "../../cluster/message/job-report.ts";
import { clientRegistry } from "../../cluster/message/osd-op.ts";
import type { LeaderJobContext } from "../../controller/daemon/controller-process.ts";
import type { CatalogCopier } from "../recovery/catalog-copier.ts";
import { SnapshotScheduler } from "../recovery/snapshot-scheduler.ts";
import { BackupScheduler } from "./backup-scheduler.ts";

/** The pause between copies of a catalog is ten times the last one's duration, within these bounds. */
const PAUSE_FACTOR = 10;
const MIN_PAUSE_MS = 2_000;
const MAX_PAUSE_MS = 10_000;
const DISK_POLL_MS = 4_000;
/** Failures that last this long raise CATALOG_BACKUP_STALE. */
const MAX_OVERDUE_MS = 5 * 60_000;

export class LeaderJobs {
  readonly #context: LeaderJobContext;
  readonly #snapshots: SnapshotScheduler;
  readonly #backups: BackupScheduler;
  readonly #stopWaiters = new Waiters();
  #isStopped = false;
  #osds: ClusterClient | undefined;

  constructor(context: LeaderJobContext) {
    this.#context = context;
    this.#snapshots = new SnapshotScheduler(context, this.#openOsds);
    this.#backups = new BackupScheduler(context);
    this.#runLoops().catch(context.fail);
  }

  get backupTimeMs(): number | undefined {
    return this.#backups.protectedMs;
  }

  stop(): void {
    this.#isStopped = true;
    this.#stopWaiters.wakeAll();
    this.#snapshots.stop();
    this.#backups.stop();
    this.#osds?.close().catch(this.#context.fail);
  }

  /** Each source has its own loop, so that an unavailable PG delays only its own backup. */
  async #runLoops(): Promise<void> {
    await this.#pause(MIN_PAUSE_MS);
    if (this.#isStopped) return;
    const { BACKUP_SOURCES, CatalogCopier } = await import("../recovery/catalog-copier.ts");
    const context = { ...this.#context, openOsds: this.#openOsds };
    const loops = BACKUP_SOURCES.map((source) => {
      const alert = new AlertReporter({
        ...context,
        name: `${context.name}.${source.subject.name}`,
      });
      const copier = new CatalogCopier(source, context);
      if (source.role === "nfs") this.#checkServers(copier).catch(context.fail);
      return this.#runCopier(copier, formatSubject(source.subject), alert);
    });
    await Promise.all([
      ...loops,
      this.#checkDisks(),
      this.#scheduleBackups(),
      this.#report("KEY_ROTATION_UNFINISHED", () => this.#describeKeyRotation()),
      this.#report("ENDPOINT_CERTIFICATE", () => this.#maintainEndpoint()),
    ]);
  }

  async #report(code: JobHealthCode, check: () => Promise<string | undefined>): Promise<void> {
    const { name } = this.#context;
    const alert = new AlertReporter({ ...this.#context, name: `${name}.${code}` });
    let detail: string | undefined;
    while (!this.#isStopped) {
      // A failed read proves nothing, so the alert stays as it is.
      detail = await check().catch(() => detail);
      if (detail) alert.raise({ code, count: 1, details: [detail] });
      else alert.clear();
      await this.#pause(detail ? MIN_PAUSE_MS : MAX_PAUSE_MS);
    }
    alert.clear();
  }

  /** Renews the cluster CA's certificate, and returns any problem that needs the operator. */
  async #maintainEndpoint(): Promise<string | undefined> {
    try {
      const endpoint = await renewClusterCertificate(this.#context);
      return findCertificateProblem(this.#context.keyring, endpoint);
    } catch (error) {
      if (!isClusterError(error, "CONFIG_INVALID")) throw error;
      return error.message;
    }
  }

  async #describeKeyRotation(): Promise<string | undefined> {
    const { client, keyring } = this.#context;
    if (keyring.isRotating || (await readRotation(client)))
      return "the old cluster key has not been retired";
    if (!isRotatedKey(keyring.clusterKey)) return undefined;
    // A host that has missed only the last stage returns with both keys.
    const { listOutdatedDaemons } = await import("../operations/key-distribution.ts");
    const [name] = await listOutdatedDaemons(this.#context);
    return name && `${name} still accepts the old cluster key`;
  }

  async #runCopier(copier: CatalogCopier, title: string, alert: AlertReporter): Promise<void> {
    const { clock } = this.#context.client;
    for (let lastSuccessMs = clock.nowMs(); !this.#isStopped; ) {
      const startMs = clock.nowMs();
      try {
        await copier.update();
        lastSuccessMs = clock.nowMs();
        alert.clear();
      } catch (error) {
        // Less trusted daemons write the sources, so no error may end the controller.
        const details = [`${title}: ${messageOf(error)}`];
        if (clock.nowMs() - lastSuccessMs >= MAX_OVERDUE_MS) {
          alert.raise({ code: "CATALOG_BACKUP_STALE", count: 1, details });
        }
      }
      const pauseMs = Math.max(MIN_PAUSE_MS, PAUSE_FACTOR * (clock.nowMs() - startMs));
      await this.#pause(Math.min(pauseMs, MAX_PAUSE_MS));
    }
    alert.clear();
  }

  async #checkServers(fileSystems: CatalogCopier): Promise<void> {
    const { ServerChecks } = await import("./server-checks.ts");
    if (this.#isStopped) return;
    const checks = new ServerChecks(this.#context);
    while (!this.#isStopped) {
      checks.update(fileSystems.backup);
      await this.#pause(MIN_PAUSE_MS);
    }
    checks.stop();
  }

  async #checkDisks(): Promise<void> {
    const { DiskChecks } = await import("./disk-checks.ts");
    if (this.#isStopped) return;
    const checks = new DiskChecks(this.#context);
    for (; !this.#isStopped; await this.#pause(DISK_POLL_MS)) checks.update();
    checks.stop();
  }

  async #scheduleBackups(): Promise<void> {
    for (; !this.#isStopped; await this.#pause(MIN_PAUSE_MS)) await this.#backups.update();
  }

  async #pause(durationMs: number): Promise<void> {
    if (!this.#isStopped)
      await this.#stopWaiters.waitWithTimeout(this.#context.client.clock, durationMs);
  }

  /** The client is loaded and created on first use, which keeps it out of a monitor's startup. */
  readonly #openOsds = async (): Promise<ClusterClient> => {
    const { client, keyring, log, fail } = this.#context;
    const { ClusterClient } = await import("../../client/cluster-client.ts");
    if (this.#isStopped) throw new ClusterError("INTERRUPTED", "the controller has stepped down");
    const osds: ClusterClient =
      this.#osds ??
      new ClusterClient({
        client,
        clock: client.clock,
        log,
        attach: (handler) => createClientMessenger(keyring, { registry: clientRegistry, handler }),
        // The next attempt creates a new client, and reports the error if it persists.
        onFailure: () => {
          this.#osds = undefined;
          osds.close().catch(fail);
        },
      });
    this.#osds = osds;
    await osds.ready();
    return osds;
  };
}
