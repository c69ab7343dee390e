/** Compares the field names and types of the AdminServer's responses with Apache ZooKeeper's. */
import { readFile, writeFile } from "node:fs/promises";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { Ensemble, type Member } from "../../harness/cluster/ensemble.ts";
import {
  APACHE,
  APACHE_TOOL,
  INTEROP_SETTINGS,
  KELP,
  type ServerKind,
} from "../../harness/cluster/server-kind.ts";
import { freePorts } from "../../harness/free-ports.ts";
import { interopTool } from "../../harness/interop.ts";

const COMMANDS = `
  configuration conf config connections cons dirs dump get_trace_mask gtmk is_read_only isro leader
  lead ruok server_stats srvr stats stat voting_view watch_summary wchs watches wchc watches_by_path
  wchp zabstate last_snapshot lsnp observers obsr connection_stat_reset crst stat_reset srst unknown`;
const UNSUPPORTED = `
  hash initial_configuration icfg observer_connection_stat_reset orst set_trace_mask stmk
  system_properties sysp`;
/** Fields that Kelp omits. */
const OMITTED = new Set([
  ...["fsync_threshold_exceed_count", "non_mtlslocal_conn_count", "non_mtlsremote_conn_count"],
  ...["all_host_strings", "all_ports", "all_reachable_addresses", "all_reachable_addresses_or_all"],
  ...["empty", "one", "reachable_address", "reachable_or_one", "wildcard_addresses"],
]);
const OMITTED_FROM_OBSERVERS = new Set([
  ...["established", "last_zxid", "packets_received", "packets_sent"],
  ...["queued_packets_size", "requests"],
]);

const words = (text: string): string[] => text.trim().split(/\s+/);

/** Replaces values with their types, and keys that are ids or times with "N". */
function shapeOf(value: unknown): unknown {
  if (Array.isArray(value)) return value.slice(0, 1).map(shapeOf);
  if (value === null || typeof value !== "object") return value === null ? null : typeof value;
  const omitted = "sid" in value ? OMITTED_FROM_OBSERVERS : OMITTED;
  const entries = Object.entries(value).filter(([key]) => !omitted.has(key));
  return Object.fromEntries(
    entries.map(([key, field]) => [
      key.replace(/^\d+$/, "N"),
      key === "command" || key === "error" ? field : shapeOf(field),
    ]),
  );
}

/**
 * An ensemble whose members each have an AdminServer and a client with a watched ephemeral. The
 * third member is an observer.
 */
class AdminEnsemble {
  readonly #ports = new Map<Member, number>();
  #ensemble: Ensemble | undefined;

  async start(kind: ServerKind, size: 1 | 3): Promise<void> {
    const admin = { "admin.enableServer": true, "admin.serverAddress": "127.0.0.1" };
    const settings = { ...INTEROP_SETTINGS, ...admin, "admin.commandURL": "/zk" };
    const ensemble = await Ensemble.create({ kind, size, settings });
    this.#ensemble = ensemble;
    for (const member of ensemble.members) {
      const [port = 0] = await freePorts(1);
      this.#ports.set(member, port);
      await member.addLine(`admin.serverPort=${port}`);
      const config = await readFile(member.configFile, "utf8");
      await writeFile(member.configFile, config.replace(/^server\.3=.*/m, "$&:observer"));
    }
    await ensemble.start();
    for (const member of ensemble.members) {
      const client = ensemble.client([member], { sessionTimeoutMs: 40_000 });
      await client.create("/e", null, { mode: "EPHEMERAL_SEQUENTIAL" });
      await client.getData("/", { watch: () => {} });
    }
  }

  async get(role: string, command: string): Promise<Response> {
    const ensemble = assertDefined(this.#ensemble, "the ensemble");
    let member = await ensemble.leader();
    if (role === "follower") [member] = (await ensemble.roles()).followers;
    if (role === "observer") member = ensemble.member(3);
    return await fetch(`http://127.0.0.1:${this.#ports.get(member)}/zk/${command}`);
  }

  async shape(role: string, command: string): Promise<Record<string, unknown>> {
    const response = await this.get(role, command);
    expect(response.status).toBe(200);
    return shapeOf(await response.json()) as Record<string, unknown>;
  }

  async close(): Promise<void> {
    await this.#ensemble?.close();
  }
}

interopTool(APACHE_TOOL)("the AdminServer", () => {
  describe.each([
    [1, ["standalone server"]],
    [3, ["leader", "follower", "observer"]],
  ] as const)("in an ensemble of %i", (size, roles) => {
    const [apache, kelp] = [new AdminEnsemble(), new AdminEnsemble()];
    beforeAll(async () => {
      await apache.start(APACHE, size);
      await kelp.start(KELP, size);
    }, 120_000);
    afterAll(() => Promise.all([apache.close(), kelp.close()]));

    test.each(roles)("the %s has the same fields", async (role) => {
      for (const name of words(COMMANDS)) {
        expect.soft(await kelp.shape(role, name), name).toEqual(await apache.shape(role, name));
      }
    });

    test.each(roles)("the %s has a subset of the metrics", async (role) => {
      expect(await apache.shape(role, "mntr")).toMatchObject(await kelp.shape(role, "monitor"));
    });

    test("the remaining commands have the same names and aliases", async () => {
      const [role] = roles;
      for (const name of [...words(UNSUPPORTED), "env", "envi"]) {
        const [{ command }, actual] = [
          await apache.shape(role, name),
          await kelp.shape(role, name),
        ];
        expect(actual).toMatchObject({ command });
      }
      const links = async (server: AdminEnsemble) =>
        (await (await server.get(role, "")).text()).match(/<a .*/g);
      expect(await links(kelp)).toEqual(await links(apache));
    });
  });
});
