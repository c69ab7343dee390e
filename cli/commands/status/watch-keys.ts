/** The keys of `kelp watch`, and the line that explains them. */
import type { Activity, ClusterState, DemoAction } from "../../../admin/view/recovery.ts";
import { messageOf } from "../../../cluster/base/error.ts";
import { sanitize } from "../../../cluster/base/format.ts";
import type { Paint } from "../../output/text.ts";

type RunAction = (input: { action: DemoAction | "rebuild"; osd?: number }) => Promise<unknown>;

/** Changes to OSDs need Enter, so that a stray key does nothing. */
const PROMPTS = [
  { key: "k", action: "kill", question: "Kill osd.", needsOsd: true },
  { key: "r", action: "start", question: "Restart osd.", needsOsd: true },
  { key: "a", action: "add", question: "Add an OSD?", needsOsd: false },
  { key: "n", action: "rebuild", question: "Rebuild now?", needsOsd: false },
] as const;
const BACKSPACES = ["\x7f", "\b"];
const MAX_ID_LENGTH = 5;

export class WatchKeys {
  readonly #run: RunAction;
  #prompt: (typeof PROMPTS)[number] | undefined;
  #digits = "";
  #pendingCount = 0;
  #error: string | undefined;

  constructor(run: RunAction) {
    this.#run = run;
  }

  /** Resolves when the key's action has ended. */
  async press(key: string, { activity }: ClusterState): Promise<void> {
    this.#error = undefined;
    const action = this.#prompt?.action;
    if (action === undefined) {
      if (!Object.hasOwn(listKeys(activity), key)) return;
      this.#prompt = PROMPTS.find((prompt) => prompt.key === key);
      this.#digits = "";
      if (key === "l")
        await this.#submit({
          action: activity.load?.state === "running" ? "stop-load" : "start-load",
        });
    } else if (/^\d$/.test(key)) this.#digits = (this.#digits + key).slice(0, MAX_ID_LENGTH);
    else if (BACKSPACES.includes(key)) this.#digits = this.#digits.slice(0, -1);
    else {
      this.#prompt = undefined;
      if (key !== "\r") return;
      await this.#submit(this.#digits === "" ? { action } : { action, osd: Number(this.#digits) });
    }
  }

  formatFooter({ activity }: ClusterState, paint: Paint): string {
    if (this.#error !== undefined) return paint("bad", sanitize(this.#error));
    if (this.#prompt !== undefined) {
      const { question, needsOsd } = this.#prompt;
      const [input, hint] = needsOsd
        ? [`${this.#digits}_`, "Type its number and press"]
        : ["", "Press"];
      return `${paint("strong", question + input)}  ${paint("faint", `${hint} Enter, or Esc to cancel`)}`;
    }
    const hints = Object.entries(listKeys(activity)).map(
      ([key, text]) => `${paint("strong", key)} ${paint("faint", text)}`,
    );
    return [...hints, this.#pendingCount > 0 ? paint("moving", "working...") : ""].join("  ");
  }

  async #submit(input: Parameters<RunAction>[0]): Promise<void> {
    this.#pendingCount += 1;
    await this.#run(input).catch((error: unknown) => {
      this.#error = messageOf(error).split("\n")[0];
    });
    this.#pendingCount -= 1;
  }
}

/** Only a local cluster has the keys for experiments. */
function listKeys(activity: Activity): Record<string, string> {
  const load = `${activity.load?.state === "running" ? "stop" : "start"} demo load`;
  return {
    ...(activity.canRebuildNow && { n: "rebuild now" }),
    ...(activity.isLocal && { k: "kill", r: "restart", a: "add", l: load }),
    q: "quit",
  };
}
