/**
 * The I/O of one controller term: the period from winning the election until the election znode is
 * lost.
 *
 * A term starts by loading the newest map and the recent history. Every write is fenced by a check
 * of the election znode, so a deposed controller cannot change anything (invariant C2).
 */
import { isClusterError } from "../../cluster/base/error.ts";
import { type Epoch, epoch, type OsdId, osdId } from "../../cluster/base/ids.ts";
import type { Log } from "../../cluster/base/log.ts";
import { ClusterLogWriter } from "../../cluster/coordination/cluster-log.ts";
import { guardedWrite, type LeaderTerm } from "../../cluster/coordination/guarded-write.ts";
import { MapPublisher } from "../../cluster/coordination/map-publisher.ts";
import {
  listChildEpochs,
  readHistory,
  readNewestMap,
  readUndo,
} from "../../cluster/coordination/map-reader.ts";
import { trimMap } from "../../cluster/coordination/map-trimmer.ts";
import {
  ALERTS_PATH,
  JOB_REPORTS_PATH,
  NBD_METRICS_PATH,
  NFS_METRICS_PATH,
  PATHS,
} from "../../cluster/coordination/paths.ts";
import {
  type RegistrationChange,
  RegistrationWatch,
} from "../../cluster/coordination/registration.ts";
import { SecurityLogWriter, type SecuritySource } from "../../cluster/coordination/security-log.ts";
import { MAX_JOB_DETAIL_LENGTH } from "../../cluster/jobs/job-alerts.ts";
import type { UndoRecord } from "../../cluster/map/epoch-record.ts";
import { requireBaselineFeatures } from "../../cluster/map/features.ts";
import {
  GATEWAY_HEALTH_CODES,
  JOB_HEALTH_CODES,
  type JobAlert,
  jobReport,
} from "../../cluster/message/job-report.ts";
import type { RandomSource } from "../../cluster/runtime/machine.ts";
import { tryDecode } from "../../cluster/wire/codec.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { isZooKeeperError } from "../../cluster/zookeeper/protocol/errors.ts";
import type { MultiOp } from "../../cluster/zookeeper/protocol/multi-records.ts";
import { ANY_VERSION } from "../../cluster/zookeeper/protocol/records.ts";
import { withRetries } from "../../cluster/zookeeper/recipe/retry.ts";
import { MemberList } from "../../cluster/zookeeper/recipe/service-registry.ts";
import type { ControllerEvent, CoordinatorEffect } from "../core/controller-state.ts";
import { formatChange, toLogText } from "../core/log-text.ts";
import type { EpochRequests } from "../core/recent-requests.ts";
import { formatMutes, type Mute, parseMutes } from "../health/mutes.ts";
import type { Registration } from "../membership/membership.ts";

export interface TermOptions extends RandomSource {
  readonly client: ZooKeeperClient;
  readonly check: MultiOp;
  readonly log: Log;
  /** Delivers events in order. Not called after the term has ended. */
  readonly submit: (event: ControllerEvent) => void;
  /** Called when leadership is lost or uncertain, possibly before the election notices. */
  readonly onLost: () => void;
  readonly fail: (error: unknown) => void;
  readonly checkpointEpochs?: number;
}

interface TermResources {
  readonly publisher: MapPublisher;
  readonly events: ClusterLogWriter;
  readonly registrations: RegistrationWatch;
  readonly watches: readonly (RegistrationWatch | MemberList)[];
}

export class ControllerTerm {
  readonly #options: TermOptions;
  readonly #abort = new AbortController();
  readonly #fence: LeaderTerm;
  readonly #securityLogs: Partial<Record<SecuritySource, SecurityLogWriter>> = {};
  #resources: TermResources | undefined;
  /** The newest mutes that still have to be written. */
  #unwrittenMutes: readonly Mute[] | undefined;
  #isStoringMutes = false;

  constructor(options: TermOptions) {
    const { client, check } = options;
    this.#options = options;
    this.#fence = { client, check, signal: this.#abort.signal };
    this.#start().catch((error: unknown) => this.#handleError(error));
  }

  get isOver(): boolean {
    return this.#abort.signal.aborted;
  }

  end(): void {
    this.#abort.abort();
    void this.#resources?.registrations.stop();
    for (const watch of this.#resources?.watches ?? []) void watch.stop();
  }

  perform(effect: CoordinatorEffect): void {
    if (this.#resources === undefined || this.isOver) return;
    const { publisher, events } = this.#resources;
    switch (effect.type) {
      case "publish":
        this.#publish(publisher, effect).catch((error: unknown) => this.#handleError(error));
        return;
      case "trim":
        this.#trim(effect.below).catch((error: unknown) => this.#handleError(error));
        return;
      case "storeMutes":
        this.#unwrittenMutes = effect.mutes;
        this.#storeMutes().catch((error: unknown) => this.#handleError(error));
        return;
      case "event": {
        const { wallMs, level, text } = effect;
        events.append({ wallMs, level, text });
        return;
      }
    }
  }

  recordChange(source: SecuritySource, text: string, author: string): Promise<void> {
    this.#securityLogs[source] ??= new SecurityLogWriter(this.#fence, source, this.#options.log);
    return this.#securityLogs[source].append(author, formatChange(text, author));
  }

  /** Returns undefined if the record does not exist or is corrupt. */
  async readUndo(of: Epoch): Promise<UndoRecord | undefined> {
    const { client, log } = this.#options;
    try {
      // An earlier controller may have written the record through another monitor.
      await withRetries(client, () => client.sync(PATHS.mapUndo));
      return await readUndo(client, of);
    } catch (error) {
      if (!isClusterError(error, "MAP_CORRUPT")) throw error;
      log.warn(`epoch ${of} cannot be undone`, { error });
      return undefined;
    }
  }

  async #start(): Promise<void> {
    const { client, log, randomBytes, checkpointEpochs } = this.#options;
    const newest = await withRetries(client, async () => {
      // Make sure to see everything that earlier controllers published.
      await client.sync(PATHS.mapEpoch);
      return await readNewestMap(client);
    });
    requireBaselineFeatures("the cluster", newest.map);
    const { requests, oldestEpoch } = await withRetries(client, () =>
      this.#readHistory(newest.map.epoch),
    );
    const mutes = await withRetries(client, () => this.#readMutes());
    if (this.isOver) return;
    const publisher = new MapPublisher({
      ...this.#fence,
      newest,
      acl: client.aclFor(PATHS.map),
      log,
      randomBytes,
      ...(checkpointEpochs !== undefined && { checkpointEpochs }),
    });
    this.#submit({ type: "elected", map: newest.map, requests, oldestEpoch, mutes });
    log.info(`elected as the active controller at epoch ${newest.map.epoch}`);
    this.#resources = {
      publisher,
      events: new ClusterLogWriter({ ...this.#fence, acl: client.aclFor(PATHS.event), log }),
      registrations: this.#watchRegistrations(),
      watches: [...this.#watchServers(), ...this.#watchAlerts()],
    };
  }

  /** Loads the requests of recent epochs, to deduplicate retries (invariant C2). */
  async #readHistory(newest: Epoch): Promise<{ requests: EpochRequests[]; oldestEpoch: Epoch }> {
    const { client } = this.#options;
    const requests: EpochRequests[] = [];
    const [oldestEpoch = newest] = await listChildEpochs(client, PATHS.mapInc);
    const from = epoch(Math.max(0, newest - HISTORY_EPOCHS));
    for await (const record of readHistory(client, { from, to: newest })) {
      requests.push({ epoch: record.epoch, requests: record.requests, results: record.results });
    }
    return { requests, oldestEpoch };
  }

  #watchRegistrations(): RegistrationWatch {
    const { client, log } = this.#options;
    let isListed = false;
    return new RegistrationWatch({
      client,
      kind: "osd",
      log,
      onChange: (changes) => {
        const sessions = changes.flatMap((change) => [...toSessions(change)]);
        if (!isListed) {
          isListed = true;
          const present = sessions.filter(([, registration]) => registration !== undefined);
          const registrations = new Map(present as [OsdId, Registration][]);
          this.#submit({ type: "registrationsListed", registrations });
          return;
        }
        for (const [osd, registration] of sessions) {
          this.#submit({ type: "sessionChanged", osd, registration });
        }
      },
      onFailure: (error) => this.#handleError(error),
    });
  }

  #watchServers(): RegistrationWatch[] {
    const { client, log } = this.#options;
    const onChange = (changes: readonly RegistrationChange[]): void => {
      if (changes.length === 0) return;
      const servers = watches
        .flatMap(({ daemons }) => [...daemons.values()])
        .filter(({ group }) => group === undefined || group.isActive)
        .map((server) => ({ ...server, host: toLogText(server.host, MAX_HOST_LENGTH) }));
      this.#submit({ type: "serversChanged", servers });
    };
    const onFailure = (error: unknown): void => this.#handleError(error);
    const watches = (["gateway", "nbd", "nfs"] as const).map(
      (kind) => new RegistrationWatch({ client, kind, log, onChange, onFailure }),
    );
    return watches;
  }

  #watchAlerts(): MemberList[] {
    const { client, log } = this.#options;
    const undecodable = new WeakSet<Uint8Array>();
    const decodeAlerts = ([name, data]: [string, Uint8Array]): readonly JobAlert[] => {
      if (METRICS_ADDRESS_NAME.test(name) || undecodable.has(data)) return [];
      const report = tryDecode(jobReport, data);
      if (report === undefined) {
        undecodable.add(data);
        log.warn(`cannot decode the alerts of ${name}`);
      }
      return (report?.alerts ?? []).map(({ code, count, details }) => ({
        code: JOB_HEALTH_CODES.find((each) => name.endsWith(`.${each}`)) ?? code,
        count,
        details: details.map((text) => toLogText(text, MAX_JOB_DETAIL_LENGTH)),
      }));
    };
    const onChange = (): void => {
      if (!sources.every(([list]) => list.isLoaded)) return;
      const alerts = sources.flatMap(([{ members }, permitted]) =>
        [...members].flatMap(decodeAlerts).filter(({ code }) => permitted.includes(code)),
      );
      this.#submit({ type: "jobAlertsChanged", alerts });
    };
    const onFailure = (error: unknown): void => this.#handleError(error);
    const watch = (path: string) => new MemberList({ client, path, onChange, onFailure });
    const sources: [MemberList, permitted: readonly string[]][] = [
      [watch(ALERTS_PATH), JOB_HEALTH_CODES],
      [watch(JOB_REPORTS_PATH), GATEWAY_HEALTH_CODES],
      [watch(NBD_METRICS_PATH), ["JOB_FAILED"]],
      [watch(NFS_METRICS_PATH), ["JOB_FAILED"]],
    ];
    return sources.map(([list]) => list);
  }

  async #publish(
    publisher: MapPublisher,
    { map, record, undoEntries }: CoordinatorEffect & { readonly type: "publish" },
  ): Promise<void> {
    const undo = { epoch: map.epoch, undoEntries };
    const outcome = await publisher.publish({ map, record, undo });
    if (outcome === "published") this.#submit({ type: "published" });
    else this.#notifyLost();
  }

  async #trim(below: Epoch): Promise<void> {
    const outcome = await trimMap(this.#fence, below);
    if (outcome.type === "deposed") this.#notifyLost();
    else this.#submit({ type: "trimmed", oldestEpoch: outcome.oldestEpoch });
  }

  async #readMutes(): Promise<readonly Mute[]> {
    const { client, log } = this.#options;
    const { data } = await client.getData(PATHS.mutes);
    if (data.byteLength === 0) return [];
    const mutes = parseMutes(Buffer.from(data).toString("utf8"));
    if (mutes === undefined) log.warn("cannot parse the stored health mutes; ignoring them");
    return mutes ?? [];
  }

  /**
   * Writes the mutes, with one write in flight at a time. Otherwise a retry of an older value could
   * overwrite a newer one.
   */
  async #storeMutes(): Promise<void> {
    if (this.#isStoringMutes) return;
    this.#isStoringMutes = true;
    for (let mutes = this.#unwrittenMutes; mutes !== undefined; mutes = this.#unwrittenMutes) {
      this.#unwrittenMutes = undefined;
      const data = Buffer.from(formatMutes(mutes));
      const op = { type: "setData", path: PATHS.mutes, data, version: ANY_VERSION } as const;
      // The write is idempotent, so it can simply be retried.
      const { type } = await guardedWrite(this.#fence, [op], async () => false);
      if (type === "deposed") this.#notifyLost();
    }
    this.#isStoringMutes = false;
  }

  #submit(event: ControllerEvent): void {
    if (!this.isOver) this.#options.submit(event);
  }

  #notifyLost(): void {
    if (!this.isOver) this.#options.onLost();
  }

  #handleError(error: unknown): void {
    if (this.isOver) return;
    if (this.#endsTerm(error)) this.#notifyLost();
    else this.#options.fail(error);
  }

  /**
   * Whether the error ends only the term, not the process: true if the session expired or the
   * coordinator is unreachable.
   */
  #endsTerm(error: unknown): boolean {
    const isRenewed = this.#options.client.renews && isZooKeeperError(error, "SESSIONEXPIRED");
    return isRenewed || isClusterError(error, "UNREACHABLE");
  }
}

/** Number of recent epochs whose request IDs a new leader loads for deduplication. */
const HISTORY_EPOCHS = 1_000;
/** Block and NFS servers publish alerts beside these znodes, where their ACLs allow it. */
const METRICS_ADDRESS_NAME = /^(?:nbd|nfs)\./;
/** Longer host names of servers are truncated, because health reports include them. */
const MAX_HOST_LENGTH = 253;

function* toSessions(change: RegistrationChange): Generator<[OsdId, Registration | undefined]> {
  const osd = /^\d{1,9}$/.test(change.name) ? osdId(Number(change.name)) : undefined;
  if (osd === undefined) return;
  if (change.type === "removed") yield [osd, undefined];
  else yield [osd, { nonce: change.daemon.nonce }];
}
