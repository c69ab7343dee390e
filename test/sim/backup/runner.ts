/** Runs the production backup code against real monitors, model subjects and the simulated remote. */
import { lockAndRun } from "../../../admin/backup/run.ts";
import type { RunEnvironment } from "../../../admin/backup/run-environment.ts";
import { OperationContext } from "../../../admin/core/context.ts";
import { LockingStore, removeSuperseded } from "../../../admin/repository/locks.ts";
import { backupResult, type Plan, updatePlan } from "../../../admin/repository/plan.ts";
import { STATE } from "../../../admin/repository/series.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { EMPTY_BYTES, utf8 } from "../../../cluster/base/bytes.ts";
import { initCluster } from "../../../cluster/coordination/cluster-node.ts";
import { BACKUP_RESULTS_PATH } from "../../../cluster/coordination/paths.ts";
import { ALL_FEATURES } from "../../../cluster/map/features.ts";
import { EMPTY_MAP } from "../../../cluster/map/incremental.ts";
import { decode } from "../../../cluster/wire/codec.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { openContext } from "../admin/context.ts";
import type { SimEnv } from "../engine/process.ts";
import type { Simulation } from "../engine/simulation.ts";
import type { SimStreamNetwork } from "../engine/stream-network.ts";
import { Ensemble } from "./ensemble.ts";
import { BackupOracle } from "./oracle.ts";
import { openRepository, SimRemote, SimStore } from "./remote.ts";
import { ModelSubjects, seriesOf } from "./subjects.ts";

const MAP = { ...EMPTY_MAP, features: ALL_FEATURES };
/** Any other error of a backup is a bug. */
const EXPECTED_ERROR = /injected|session|connect|coordinator|lost its lock/i;

class ModelContext extends OperationContext {
  override async map() {
    return MAP;
  }
}

interface WorldOptions extends Pick<Plan, "intervalMs" | "keepMs"> {
  readonly hasLocks?: boolean;
  readonly monitorCount?: number;
}

export class BackupWorld {
  readonly ensemble: Ensemble;
  readonly streams: SimStreamNetwork;
  readonly remote: SimRemote;
  readonly oracle: BackupOracle;
  readonly subjects: ModelSubjects;
  /** The times of the backups that were reported as protected, by the ID of their subject. */
  readonly protectedMs = new Map<string, number[]>();
  readonly #simulation: Simulation;
  readonly #plan: Plan;
  readonly #names = new Map([[STATE, STATE]]);
  #isEnabled = false;

  constructor(simulation: Simulation, options: WorldOptions) {
    const { hasLocks = false, monitorCount = 1, ...retention } = options;
    this.#simulation = simulation;
    this.streams = simulation.streamNetwork({ maxSegmentBytes: 64 << 10 });
    this.remote = new SimRemote(simulation, hasLocks);
    this.oracle = new BackupOracle(simulation, this.remote, retention);
    this.subjects = new ModelSubjects(simulation.prng, this.oracle);
    this.#plan = {
      ...{ isEnabled: true, changedMs: 1, target: "remote/backups", repositoryId: "first" },
      ...{ ...retention, excluded: [], coversAll: true, sealedKey: EMPTY_BYTES, isKeySaved: true },
    };
    this.ensemble = new Ensemble(simulation, this.streams, monitorCount);
  }

  /** Each run has its own session, like the scheduler's child process. */
  async run(env: SimEnv<never>, onlyIfDue: boolean) {
    const { session, caller } = openContext(env, this.ensemble.address);
    const { client } = session;
    try {
      if (!this.#isEnabled) {
        await initCluster(client, { id: "simulated", wallMs: 1 });
        await updatePlan(client, () => this.#plan);
        this.#isEnabled = true;
      }
      this.#watchResults(env, client);
      const context = new ModelContext(session, caller);
      return await lockAndRun(context, this.#createEnvironment(env), { onlyIfDue });
    } finally {
      await client.close();
    }
  }

  #createEnvironment(env: SimEnv<never>): RunEnvironment {
    const { subjects } = this;
    return {
      listSubjects: async (kind, _, repository) =>
        subjects.image.subjects
          .filter((each) => each.kind === kind)
          .map((each) => {
            const [{ id }, name] = [each, seriesOf(each)];
            this.#names.set(id, name);
            return { id, name, subject: subjects.open(env, each, repository) };
          }),
      withRemote: async ({ keepMs }, body) => {
        const store = new SimStore(env, this.remote);
        const locks = this.remote.bucket.hasLocks ? new LockingStore(store, keepMs) : undefined;
        const repository = openRepository(locks ?? store);
        await body({ repository, locks });
        await removeSuperseded(store, repository, keepMs);
      },
      advanceTreeTimeline: (repository) =>
        subjects.advanceTimeline(env, repository, "timeline-trees"),
      readHolderMap: async () => MAP,
      describeMasterKeys: async () => "",
      exportState: async () => {
        const contents = subjects.image.subjects.map(({ id }) => id).join(" ") || "none";
        this.oracle.addInstant(STATE, env.clock, contents);
        return { data: utf8(contents), omissions: [] };
      },
    };
  }

  /** A result counts once it is sent, because the monitor may store it even if the request fails. */
  #watchResults(env: SimEnv<never>, client: ZooKeeperClient): void {
    const observe = (path: string, data: Uint8Array | null | undefined) => {
      if (!data || !path.startsWith(`${BACKUP_RESULTS_PATH}/`)) return;
      const id = path.slice(BACKUP_RESULTS_PATH.length + 1);
      const name = assertDefined(this.#names.get(id), "the subject of a result");
      const { newestMs, provenMs, error } = decode(backupResult, data);
      env.log.info("result", { name, newestMs, error });
      if (error !== undefined && !EXPECTED_ERROR.test(error))
        this.#simulation.reportViolation(`the backup of ${name} has failed: ${error}`);
      if (error !== undefined || newestMs === undefined || provenMs === undefined) return;
      this.protectedMs.set(id, [...(this.protectedMs.get(id) ?? []), newestMs]);
      this.oracle.protect(name, newestMs);
    };
    const [create, setData] = [client.create.bind(client), client.setData.bind(client)];
    client.create = (path, data, options) => {
      observe(path, data);
      return create(path, data, options);
    };
    client.setData = (path, data, version) => {
      observe(path, data);
      return setData(path, data, version);
    };
  }
}
