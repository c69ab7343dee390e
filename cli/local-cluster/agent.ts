/**
 * The agent of `kelp up`: it starts, stops, kills, adds and removes OSDs when an operator says so in another terminal. It is registered for each
 * pretended host, as an agent of that host alone would be. Orders are carried out one after the other.
 */
import { randomInt } from "node:crypto";
import { hostname } from "node:os";
import { present } from "../../cluster/base/assert.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import { type OsdId, osdId } from "../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../cluster/base/log.ts";
import { registerDaemon } from "../../cluster/coordination/registration.ts";
import { type AgentMessage, agentRegistry } from "../../cluster/message/agent.ts";
import { type EarlyMessenger, earlyMessenger } from "../../cluster/net/early-messenger.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import type { Registration } from "../../cluster/zookeeper/recipe/service-registry.ts";
import { CommandError } from "../args/failure.ts";
import { agentName } from "./agent-client.ts";
import { osdDaemon } from "./daemons.ts";
import { removeOsdDirectory, writeLayout } from "./data-directory.ts";
import { addressOf, emptiestHost, type Layout, withKilled, withOsd, withoutOsd } from "./layout.ts";
import type { Supervisor } from "./supervisor.ts";

const HOST_NAME = /^[a-z0-9][a-z0-9._-]{0,62}$/i;
const NONCE_MAX = 2 ** 48 - 1;

export interface AgentOptions {
  readonly directory: string;
  readonly layout: Layout;
  readonly key: Uint8Array;
  readonly supervisor: Pick<Supervisor, "run" | "isRunning" | "stop" | "kill" | "failure">;
  readonly tell: (text: string) => void;
  /** Ends this process in order. */
  readonly end: () => void;
  readonly fail: (error: unknown) => void;
}

type Answer = Extract<AgentMessage, { readonly type: "agentDone" | "agentRefused" | "agent" }>;

interface Starting {
  readonly type: "starting";
  readonly osd: OsdId;
  /** What is said once it serves. */
  readonly text: string;
}

export class Agent {
  readonly #options: AgentOptions;
  readonly #messenger: EarlyMessenger<AgentMessage>;
  readonly #registrations = new Map<string, Registration>();
  #tree: ZooKeeperClient | undefined;
  #layout: Layout;
  #last: Promise<unknown> = Promise.resolve();

  constructor(options: AgentOptions) {
    const { layout, key, fail } = options;
    this.#options = options;
    this.#layout = layout;
    this.#messenger = earlyMessenger({
      name: agentName(layout.id),
      clusterKey: key,
      registry: agentRegistry,
      log: SILENT_LOG,
      fail,
    });
  }

  /** One process can have the port: whoever has it, has the directory. */
  async listen(): Promise<void> {
    await this.#messenger.messenger.listen(addressOf(this.#layout, "agent"));
    this.#messenger.attach({
      receive: () => {},
      answer: async ({ message }) => ({ message: await this.#answer(message) }),
    });
  }

  /** From now on others find it. */
  register(tree: ZooKeeperClient): void {
    this.#tree = tree;
    for (const { host } of this.#layout.osds) this.#registerFor(host);
  }

  async close(): Promise<void> {
    await Promise.all([...this.#registrations.values()].map((each) => each.stop()));
    await this.#messenger.messenger.close(0);
  }

  async #answer(message: AgentMessage): Promise<Answer> {
    switch (message.type) {
      case "askAgent":
        return { type: "agent", pid: process.pid };
      case "endAll":
        this.#options.end();
        return { type: "agentDone", text: "the cluster ends" };
      case "stopOsd":
        return await this.#inTurn(() => this.#end(message.osd, "stop"));
      case "killOsd":
        this.#killClosing(message.osd);
        return await this.#inTurn(() => this.#end(message.osd, "kill"));
      case "startOsd":
        return await this.#served(await this.#inTurn(() => this.#start(message.osd)));
      case "addOsd":
        return await this.#served(await this.#inTurn(() => this.#add(message.host)));
      case "removeOsd":
        return await this.#inTurn(() => this.#remove(message.osd));
      default:
        throw new ClusterError("REMOTE_FAILED", `an agent does not answer ${message.type}`);
    }
  }

  #inTurn<Result>(work: () => Promise<Result>): Promise<Result | Answer> {
    const done = this.#last.then(work).catch(refusal);
    this.#last = done.catch(() => {});
    return done;
  }

  async #end(osd: OsdId, how: "stop" | "kill"): Promise<Answer> {
    const place = this.#placeOf(osd);
    if (place === undefined) return unknown(osd);
    if (place.isKilled) return done(`osd.${osd} is down already`, osd);
    await this.#change(withKilled(this.#layout, osd, true));
    await this.#options.supervisor[how](`osd.${osd}`);
    const what = how === "stop" ? "has stopped" : "is killed";
    const text = `osd.${osd} ${what}, and stays down until kelp osd start ${osd}`;
    this.#options.tell(text);
    return done(text, osd);
  }

  /** One that was told to stop may hang, and the order to kill it would wait for that. */
  #killClosing(osd: OsdId): void {
    const { supervisor, fail } = this.#options;
    const name = `osd.${osd}`;
    if (this.#placeOf(osd)?.isKilled && supervisor.isRunning(name)) {
      supervisor.kill(name).catch(fail);
    }
  }

  async #start(osd: OsdId): Promise<Answer | Starting> {
    const place = this.#placeOf(osd);
    if (place === undefined) return unknown(osd);
    if (!place.isKilled) return done(`osd.${osd} runs already`, osd);
    await this.#change(withKilled(this.#layout, osd, false));
    return this.#run(osd, `osd.${osd} runs again`);
  }

  async #add(
    host = emptiestHost(this.#layout, this.#registrations.keys()),
  ): Promise<Answer | Starting> {
    if (!HOST_NAME.test(host)) {
      const message = `"${host}" is no host: write letters, digits and ._-, as h4`;
      return { type: "agentRefused", message };
    }
    const layout = withOsd(this.#layout, host);
    const osd = osdId(layout.osds.at(-1)?.id ?? 0);
    await this.#change(layout);
    this.#registerFor(host);
    return this.#run(osd, `osd.${osd} is added on ${host}`);
  }

  async #remove(osd: OsdId): Promise<Answer> {
    const place = this.#placeOf(osd);
    if (place === undefined) return unknown(osd);
    if (!place.isKilled) {
      const message = `osd.${osd} runs; kelp osd rm ${osd} sees to its data before it ends it`;
      return { type: "agentRefused", message };
    }
    // First the data: what the layout still has can be removed again, and a later OSD never finds a directory.
    await removeOsdDirectory(this.#options.directory, osd);
    await this.#change(withoutOsd(this.#layout, osd));
    const text = `osd.${osd} is removed, with its data`;
    this.#options.tell(text);
    return done(text, osd);
  }

  #run(osd: OsdId, text: string): Starting {
    const { supervisor, directory } = this.#options;
    const place = present(this.#placeOf(osd), `the place of osd.${osd}`);
    supervisor.run(osdDaemon(place, this.#layout, directory));
    return { type: "starting", osd, text };
  }

  /** When the cluster counts on it. Other orders do not wait for that: one may be to end an OSD that never gets so far. */
  async #served(answer: Answer | Starting): Promise<Answer> {
    if (answer.type !== "starting") return answer;
    const { osd, text } = answer;
    const { supervisor, tell } = this.#options;
    const how = await supervisor.failure(`osd.${osd}`);
    if (how !== undefined) {
      // Somebody may have stopped it meanwhile.
      const isTried = this.#placeOf(osd)?.isKilled === false;
      const next = isTried ? "is tried again" : "stays down";
      const message = `osd.${osd} does not come up: it ended by ${how}, and ${next}`;
      return { type: "agentRefused", message };
    }
    tell(text);
    return done(text, osd);
  }

  #placeOf(osd: OsdId) {
    return this.#layout.osds.find(({ id }) => id === osd);
  }

  async #change(layout: Layout): Promise<void> {
    await writeLayout(this.#options.directory, layout);
    this.#layout = layout;
  }

  #registerFor(host: string): void {
    if (this.#tree === undefined || this.#registrations.has(host)) return;
    const daemon = {
      address: addressOf(this.#layout, "agent"),
      nonce: randomInt(1, NONCE_MAX),
      host: hostname(),
      version: "",
      uuid: this.#layout.id,
    };
    const place = { client: this.#tree, kind: "agent", name: host } as const;
    const onFailure = this.#options.fail;
    this.#registrations.set(host, registerDaemon({ ...place, daemon, onFailure }));
  }
}

function done(text: string, osd: OsdId): Answer {
  return { type: "agentDone", text, osd };
}

/** What the operator can do something about, a full disk, is no silence. */
function refusal(error: unknown): Answer {
  if (error instanceof CommandError) return { type: "agentRefused", message: error.message };
  throw error;
}

function unknown(osd: OsdId): Answer {
  const message = `osd.${osd} was not started by this agent: end or start its process yourself`;
  return { type: "agentRefused", message };
}
