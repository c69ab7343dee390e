/** An owner who looks at the cluster only after an alert, and then does what the incident says. */
import { parseDestination } from "../../../admin/alerts/destination.ts";
import { updateDestinations } from "../../../admin/alerts/destination-store.ts";
import { checkBackupKey, exportBackupKey } from "../../../admin/backup/access.ts";
import { runBackups } from "../../../admin/backup/run.ts";
import { refillLosses } from "../../../admin/check/losses.ts";
import { checkData, repairData } from "../../../admin/check/operations.ts";
import { isExpected } from "../../../admin/core/context.ts";
import { readHealth } from "../../../admin/incidents/operations.ts";
import { runGarbageCollection } from "../../../admin/s3/gateway.ts";
import type { Incident } from "../../../admin/view/incidents.ts";
import { randomChance } from "../../../cluster/base/prng.ts";
import { DAY_MS } from "../../../cluster/base/units.ts";
import { randomUuid } from "../../../cluster/runtime/machine.ts";
import { ServiceError } from "../../../gateway/service-error.ts";
import { withClient } from "./clients.ts";
import { check } from "./violation.ts";
import { BULK, type World } from "./world.ts";

/** The owner adds disks if the cluster is still too full this long after deleting data. */
const PATIENCE_MS = 10 * DAY_MS;
const MAX_DISKS = 6;
const READ_ONLY_COMMAND = /^kelp (?:health|df|history$|log |osd (?:info|tree)|\w+ ls)/;
const ignore = (): void => {};
export const SILENT_CHECK = {
  report: ignore,
  onProgress: ignore,
  onResume: ignore,
  onPlanned: ignore,
  signal: new AbortController().signal,
};

export class Owner {
  /** The key of the backups, once an incident has asked the owner to save it. */
  backupKey: string | undefined;
  /** The incidents that an alert has opened and none has resolved, by ID. */
  readonly alerted = new Map<string, string>();
  /** Alerts wait until this time. */
  awayUntilMs = 0;
  readonly #world: World;
  #cleanedAtMs = -Infinity;

  constructor(world: World) {
    this.#world = world;
  }

  /** The world receives the messages, so the URL is never used. */
  async subscribe(): Promise<void> {
    const { site } = this.#world;
    const input = { id: randomUuid(site.machine), name: "owner", url: "https://owner.test/alerts" };
    await site.withContext(({ session }) =>
      updateDestinations(session, () => [parseDestination(input)]),
    );
  }

  async listIncidents(): Promise<readonly Incident[]> {
    return (await this.#world.site.withContext(readHealth)).incidents;
  }

  readAlerts(): void {
    for (const { id, event, headline } of this.#world.inbox.splice(0)) {
      if (event === "resolved") this.alerted.delete(id);
      else this.alerted.set(id, headline);
      if (event !== "ongoing") this.#world.trace(`alert ${event}: ${headline}`);
    }
  }

  async act(): Promise<void> {
    this.readAlerts();
    if (this.alerted.size === 0 || this.#world.nowMs < this.awayUntilMs) return;
    for (const { id, command } of await this.listIncidents()) {
      if (!this.alerted.has(id)) continue;
      this.#world.count(`reactions to ${id}`);
      if (id === "capacity") await this.#makeRoom();
      else if (command === "kelp backup key") await this.#saveKey();
      else if (command) await this.#follow(command);
    }
    this.awayUntilMs = this.#world.nowMs + DAY_MS;
  }

  readonly #commands: Readonly<Record<string, () => Promise<unknown>>> = {
    "kelp backup run": () => this.#world.site.run(runBackups, {}),
    "kelp check": () => this.#check(),
    "kelp check --refill": () => this.#world.site.run(refillLosses, {}, ignore),
    "kelp gateway gc --now": () =>
      this.#world.site.run(runGarbageCollection, { skipGracePeriod: true }),
  };

  /** A command may fail, for example while the remote is down. The incident then stays open. */
  async #follow(command: string): Promise<void> {
    const { trace } = this.#world;
    trace(`owner: ${command}`);
    if (READ_ONLY_COMMAND.test(command)) return;
    const run = this.#commands[command];
    check(run !== undefined, `the owner cannot follow the advice to run ${command}`);
    try {
      await run();
    } catch (error) {
      if (!isExpected(error) && !(error instanceof ServiceError)) throw error;
      trace(`owner: ${command} failed: ${error.message}`);
    }
  }

  /** The output of `kelp check` recommends `--repair` if something can be salvaged. */
  async #check(): Promise<void> {
    const { site } = this.#world;
    const { repairable } = await site.run(checkData, {}, SILENT_CHECK);
    if (repairable > 0) await site.run(repairData, {}, SILENT_CHECK);
  }

  async #saveKey(): Promise<void> {
    const { site } = this.#world;
    const { key } = await site.run(exportBackupKey, {});
    await site.run(checkBackupKey, { key });
    this.backupKey = key;
  }

  /** The incident offers a choice between deleting data and adding a disk to each host. */
  async #makeRoom(): Promise<void> {
    const world = this.#world;
    if (world.nowMs - this.#cleanedAtMs < PATIENCE_MS) return;
    this.#cleanedAtMs = world.nowMs;
    const hasSlots = world.site.disks.length < MAX_DISKS;
    if ((!hasSlots || randomChance(world.prng, 0.8)) && (await deleteBulk(world)) > 0) {
      await this.#follow("kelp gateway gc --now");
    } else if (hasSlots) {
      world.trace("owner: adds disks");
      await world.site.addDisks();
    }
  }
}

/** Returns the number of deleted items. */
export async function deleteBulk(world: World): Promise<number> {
  let count = 0;
  for (const subject of world.subjects.filter(({ isAbandoned }) => !isAbandoned)) {
    const names = subject.model.listNames(world.nowMs).filter((name) => name.startsWith(BULK));
    await withClient(world.site, subject.target, async (client) => {
      for (const name of names) await world.change(subject, client, name, 0);
    });
    count += names.length;
  }
  world.trace(`${count} large items deleted`);
  return count;
}
