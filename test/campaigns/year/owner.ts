/** An owner who looks at the cluster only after an alert, and then does what the incident says. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { Notice } from "../../../admin/alerts/alert-state.ts";
import type { Incident } from "../../../admin/view/incidents.ts";
import { randomChance } from "../../../cluster/base/prng.ts";
import { DAY_MS } from "../../../cluster/base/units.ts";
import { startHttp } from "../../admin/alerts/receivers.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { withClient } from "./clients.ts";
import { BULK, type World } from "./world.ts";

/** The owner adds disks if the cluster is still too full this long after deleting data. */
const PATIENCE_MS = 10 * DAY_MS;
const MAX_DISKS = 6;
/** The commands that the owner runs when another command's output suggests them. */
const FOLLOW_UP = /kelp (check --(?:repair|refill))/;

export class Owner {
  readonly keyFile = join(temporaryDirectory(), "backup.key");
  /** The incidents that an alert has opened and none has resolved, by ID. */
  readonly alerted = new Map<string, string>();
  /** Alerts wait until this time. */
  awayUntilMs = 0;
  readonly #world: World;
  #inbox: { body: string }[] = [];
  #cleanedAtMs = -Infinity;

  constructor(world: World) {
    this.#world = world;
  }

  async subscribe(): Promise<void> {
    const { url, requests } = await startHttp();
    this.#inbox = requests;
    await this.#world.site.run(`alert create owner ${url}`);
  }

  async listIncidents(): Promise<Incident[]> {
    return (await this.#world.site.json("health")).incidents;
  }

  readAlerts(): void {
    for (const { body } of this.#inbox.splice(0)) {
      const notices: Notice[] = JSON.parse(body).incidents ?? [];
      for (const { id, event, headline } of notices) {
        if (event === "resolved") this.alerted.delete(id);
        else this.alerted.set(id, headline);
        if (event !== "ongoing") this.#world.trace(`alert ${event}: ${headline}`);
        if (event === "opened") this.#world.count(`alert ${id}`);
      }
    }
  }

  async act(): Promise<void> {
    this.readAlerts();
    if (this.alerted.size === 0 || Date.now() < this.awayUntilMs) return;
    for (const { id, codes, command } of await this.listIncidents()) {
      if (!this.alerted.has(id)) continue;
      if (id === "capacity") await this.#makeRoom();
      else if (codes.includes("BACKUP_KEY_UNSAVED")) await this.#saveKey();
      else if (command) await this.#follow(command.slice("kelp ".length));
    }
    this.awayUntilMs = Date.now() + DAY_MS;
  }

  /** Confirms whatever a command asks. */
  async #follow(line: string): Promise<void> {
    const { site, trace } = this.#world;
    let outcome = await site.attempt(line);
    if (`${outcome.out}${outcome.err}`.includes("--yes"))
      outcome = await site.attempt(`${line} --yes`);
    const { out, err, exitCode } = outcome;
    trace(`owner: kelp ${line}: exit ${exitCode} ${exitCode ? err : ""}`.trim());
    const next = FOLLOW_UP.exec(out + err)?.[1];
    if (next !== undefined && next !== line) await this.#follow(next);
  }

  async #saveKey(): Promise<void> {
    const { site } = this.#world;
    await writeFile(this.keyFile, await site.run("backup key"), { mode: 0o600 });
    await site.run(`backup key --check ${this.keyFile}`);
  }

  /** The incident offers a choice between deleting data and adding a disk to each host. */
  async #makeRoom(): Promise<void> {
    const world = this.#world;
    if (Date.now() - this.#cleanedAtMs < PATIENCE_MS) return;
    this.#cleanedAtMs = Date.now();
    const hasSlots = world.site.disks.length < MAX_DISKS;
    if ((!hasSlots || randomChance(world.prng, 0.8)) && (await deleteBulk(world)) > 0) {
      await this.#follow("gateway gc --now");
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
    const names = subject.model.listNames(Date.now()).filter((name) => name.startsWith(BULK));
    await withClient(world.site, subject.target, async (client) => {
      for (const name of names) await world.change(subject, client, name, 0);
    });
    count += names.length;
  }
  world.trace(`${count} large items deleted`);
  return count;
}
