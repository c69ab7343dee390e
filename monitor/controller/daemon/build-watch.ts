/** Repeats the survey of the daemons' builds for as long as the controller is active. */

import type { Timer } from "../../../cluster/base/clock.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import { surveyBuilds } from "../../../cluster/coordination/build-survey.ts";
import type { CoordinatorSession } from "../../../cluster/coordination/monitor-list.ts";
import type { DaemonBuild } from "../../../cluster/map/build.ts";
import { FEATURES } from "../../../cluster/map/features.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import type { Machine } from "../../../cluster/runtime/machine.ts";
import { isZooKeeperError } from "../../../cluster/zookeeper/protocol/errors.ts";

const UPGRADE_INTERVAL_MS = 2_000;
/** Once all features are enabled, only a health check depends on the survey. */
const IDLE_INTERVAL_MS = 30_000;

export interface BuildWatchOptions extends CoordinatorSession {
  readonly machine: Machine;
  readonly map: () => OsdMap | undefined;
  /** `daemons` is undefined if the survey failed. */
  readonly onSurvey: (daemons: readonly DaemonBuild[] | undefined) => void;
  readonly fail: (error: unknown) => void;
}

export class BuildWatch {
  readonly #options: BuildWatchOptions;
  #timer: Timer | undefined;
  #isStopped = false;

  constructor(options: BuildWatchOptions) {
    this.#options = options;
    this.#schedule(UPGRADE_INTERVAL_MS);
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  #schedule(afterMs: number): void {
    const { machine, fail } = this.#options;
    this.#timer = machine.clock.after(afterMs, () => void this.#poll().catch(fail));
  }

  async #poll(): Promise<void> {
    const { machine, map, onSurvey } = this.#options;
    const daemons = await surveyBuilds(this.#options, machine).catch((error: unknown) => {
      if (isZooKeeperError(error) || isClusterError(error)) return undefined;
      throw error;
    });
    if (this.#isStopped) return;
    onSurvey(daemons);
    const isIdle = map()?.features.size === FEATURES.length;
    this.#schedule(isIdle ? IDLE_INTERVAL_MS : UPGRADE_INTERVAL_MS);
  }
}
