/** `kelp znode export` and `import` between Apache ZooKeeper and Kelp, in both directions. */
import { randomBytes } from "node:crypto";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { assertDefined } from "../../../../cluster/base/assert.ts";
import { sequenceOf } from "../../../../cluster/zookeeper/protocol/path.ts";
import { Daemon, type ProcessExit } from "../../../harness/cluster/daemon.ts";
import { Ensemble } from "../../../harness/cluster/ensemble.ts";
import {
  APACHE,
  APACHE_TOOL,
  INTEROP_SETTINGS,
  KELP,
  type ServerKind,
  SUPER_CREDENTIALS,
} from "../../../harness/cluster/server-kind.ts";
import { interopTool } from "../../../harness/interop.ts";
import { KELP_SCRIPT } from "../../../harness/kelp-script.ts";
import { temporaryDirectory } from "../../../harness/temporary-directory.ts";
import {
  createSampleTree,
  describeTree,
  LAST_ITEM,
  OWNER,
  SAMPLE_ZNODES,
  SEQUENTIAL,
} from "./sample-tree.ts";

const SETTINGS = { ...INTEROP_SETTINGS, "jute.maxbuffer": 2 << 20 };
/** ZooKeeper reads jute.maxbuffer only as a Java property without the `zookeeper.` prefix. */
const LARGE_APACHE: ServerKind = {
  ...APACHE,
  command: APACHE.command.toSpliced(-1, 0, `-Djute.maxbuffer=${SETTINGS["jute.maxbuffer"]}`),
};

/** Runs a shell command line in which `kelp` is the compiled CLI. */
function shell(line: string, directory: string): Promise<ProcessExit> {
  const script = `set -o pipefail; kelp() { "$NODE" "$KELP" "$@"; }; ${line}`;
  const env = { NODE: process.execPath, KELP: KELP_SCRIPT, TMPDIR: directory };
  return new Daemon(["bash", "-c", script], { env }).waitForExit();
}

interopTool(APACHE_TOOL)("kelp znode export and import", () => {
  const servers = new Map<string, Ensemble>();
  beforeAll(async () => {
    for (const kind of [LARGE_APACHE, KELP]) {
      servers.set(kind.name, await Ensemble.start({ kind, size: 1, settings: SETTINGS }));
    }
  });
  afterAll(() => Promise.all([...servers.values()].map((server) => server.close())));

  describe.each([
    [APACHE.name, KELP.name, "/to-kelp"],
    [KELP.name, APACHE.name, "/to-apache"],
  ])("from %s to %s", (from, to, root) => {
    const source = () => assertDefined(servers.get(from), from);
    const target = () => assertDefined(servers.get(to), to);
    const exportTo = (file: string, options = "") =>
      `kelp znode export ${root} ${file} -s ${source().connectString} ${options}`;
    const importFrom = (file: string, options = "") =>
      `kelp znode import ${file} -s ${target().connectString} --max-request-size 2MiB ${options}`;
    let expected: Record<string, string>;

    beforeAll(async () => {
      const client = source().client(undefined, { maxRequestSize: 2 << 20 });
      await createSampleTree(client, root);
      await client.create(`${root}/large`, randomBytes(1_100_000));
      await client.create(`${root}/ttl`, null, { mode: "PERSISTENT_WITH_TTL", ttlMs: 3_600_000 });
      expected = await describeTree(client, root);
    });

    test("a pipe carries the data, the ACLs and the sequence counters", async () => {
      const directory = temporaryDirectory();
      const line = `${exportTo("-", `--auth digest:${OWNER}`)} | ${importFrom("-")}`;
      expect(await shell(line, directory)).toMatchObject({
        code: 0,
        stderr: expect.stringContaining("skipped 2 ephemeral znodes"),
        stdout: expect.stringContaining(`${SAMPLE_ZNODES + 2} created`),
      });
      expect(readdirSync(directory)).toEqual([]);
      const client = target().client();
      await client.addAuth("digest", OWNER);
      expect(await describeTree(client, root)).toEqual(expected);
      const next = await client.create(`${root}/queue/item-`, null, SEQUENTIAL);
      expect(sequenceOf(next.path)).toBe(LAST_ITEM + 1);
    });

    test("a failed export in a pipe imports nothing", async () => {
      const line = `${exportTo("-")} | ${importFrom("-", "--to /partial")}`;
      const { code, stderr } = await shell(line, temporaryDirectory());
      expect([code, stderr]).toEqual([1, expect.stringMatching(/denies READ.*is truncated/s)]);
      expect(await target().client().exists("/partial")).toBeUndefined();
    });

    test("a file overwrites an existing znode", async () => {
      const directory = temporaryDirectory();
      const file = join(directory, "export");
      const client = target().client();
      await client.addAuth("digest", OWNER);
      await client.create(`${root}-copy`);
      await client.create(`${root}-copy/read-only`);
      const line =
        `${exportTo(file, `--auth digest:${SUPER_CREDENTIALS}`)} && ` +
        importFrom(file, `--to ${root}-copy --overwrite`);
      const { stdout } = await shell(line, directory);
      expect(stdout).toContain(`${SAMPLE_ZNODES} created, 1 updated, 1 unchanged`);
      expect(await describeTree(client, `${root}-copy`)).toEqual(expected);
    });
  });
});
