/** pgBackRest backs up a running PostgreSQL server over HTTPS, and restores it after its loss. */
import { rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { describe, expect, test, vi } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import type { Daemon } from "../../harness/cluster/daemon.ts";
import { interopTool } from "../../harness/interop.ts";
import { ApplicationCluster, BUCKET, POLL, REGION } from "./application-cluster.ts";
import { ERASURE, OsdKiller } from "./osd-killer.ts";

vi.setConfig({ testTimeout: 600_000 });

const BIN_DIR = "/usr/lib/postgresql/15/bin";
const POSTGRESQL = { command: join(BIN_DIR, "postgres"), debianPackage: "postgresql-15" };
const PGBACKREST = { command: "/usr/bin/pgbackrest", debianPackage: "pgbackrest" };
/** PostgreSQL refuses to run as root. */
const IS_ROOT = process.getuid?.() === 0;
const AS_OWNER = IS_ROOT
  ? ["setpriv", "--reuid=postgres", "--regid=postgres", "--init-groups"]
  : [];
/** About 12 MiB of incompressible data, which pgBackRest uploads in parts of 5 MiB. */
const LARGE_TABLE_ROWS = 200_000;

interopTool(POSTGRESQL)("PostgreSQL", () => {
  interopTool(PGBACKREST)("with pgBackRest", () => {
    describe("on a replicated pool", () => {
      const site = ApplicationCluster.use();

      test("restores the latest backup and later WAL, after an older backup has expired", async () => {
        const { port } = await site.cluster.addGateway("--tls");
        const database = await Database.create(site, port);
        const expired = await database.backUp("full");
        expect(await site.listKeys(expired)).not.toEqual([]);
        await database.insertRows(LARGE_TABLE_ROWS);
        await database.backUp("full");
        expect(await site.listKeys(expired)).toEqual([]);
        await database.insertRows(1);

        await database.expectRestorable(LARGE_TABLE_ROWS + 1);
      });
    });

    describe("on an erasure-coded pool", () => {
      const site = ApplicationCluster.use(ERASURE);

      test("restores an incremental backup during which an OSD was killed", async () => {
        const { port } = await site.cluster.addGateway("--tls");
        const killer = await OsdKiller.start(site.cluster, port);
        const database = await Database.create(site, killer.port);
        const full = await database.backUp("full");
        await database.insertRows(LARGE_TABLE_ROWS);
        const incremental = await killer.killDuring(() => database.backUp("incr"), {
          key: `${full}bundle/1`,
          afterBytes: 6 * 2 ** 20,
        });
        const tableFile = await database.query("SELECT pg_relation_filepath('items')");
        await killer.expectDegraded(`${incremental}pg_data/${tableFile}.lz4`);
        await database.insertRows(1);

        await database.expectRestorable(LARGE_TABLE_ROWS + 1);
      });
    });
  });
});

/** A server with one table, which archives its WAL in the bucket. It has only a Unix socket. */
class Database {
  readonly #site: ApplicationCluster;
  #server: Daemon | undefined;

  private constructor(site: ApplicationCluster) {
    this.#site = site;
  }

  static async create(site: ApplicationCluster, httpsPort: number): Promise<Database> {
    await writeFile(join(site.home, "ca.pem"), await site.cluster.kelp("auth", "ca"));
    await writeFile(join(site.home, "pgbackrest.conf"), formatConfig(site, httpsPort));
    if (IS_ROOT) await site.run(["chown", "-R", "postgres:", site.home]);
    const database = new Database(site);
    await database.#run(join(BIN_DIR, "initdb"), "--no-sync", "--username=postgres", "data");
    await database.#start();
    await database.#run(...database.#pgbackrest, "stanza-create");
    await database.query("CREATE TABLE items (id serial, payload bytea)");
    return database;
  }

  query(sql: string): Promise<string> {
    return this.#run(join(BIN_DIR, "psql"), "-h", this.#site.home, "-U", "postgres", "-XAtc", sql);
  }

  /** Resolves when the WAL of the new rows has been archived. */
  async insertRows(count: number): Promise<void> {
    await this.query(
      `INSERT INTO items (payload) SELECT sha512(int4send(n)) FROM generate_series(1, ${count}) n`,
    );
    await this.#run(...this.#pgbackrest, "check");
  }

  /** Returns the key prefix of the new backup. */
  async backUp(type: "full" | "incr"): Promise<string> {
    await this.#run(...this.#pgbackrest, `--type=${type}`, "backup");
    const [stanza] = JSON.parse(await this.#run(...this.#pgbackrest, "--output=json", "info"));
    expect(stanza.backup.at(-1).type).toBe(type);
    return `backup/main/${stanza.backup.at(-1).label}/`;
  }

  /** Crashes the server, deletes its files, restores them and compares the table. */
  async expectRestorable(rowCount: number): Promise<void> {
    const digestQuery = "SELECT md5(string_agg(payload, '' ORDER BY id)) FROM items";
    const digest = await this.query(digestQuery);
    await assertDefined(this.#server, "the server").kill("SIGQUIT");
    await rm(join(this.#site.home, "data"), { recursive: true });
    await this.#run(...this.#pgbackrest, "restore");
    await this.#start();
    expect(await this.query("SELECT count(*) FROM items")).toBe(`${rowCount}`);
    expect(await this.query(digestQuery)).toBe(digest);
  }

  async #start(): Promise<void> {
    const settings = [
      "--listen_addresses=",
      `--unix_socket_directories=${this.#site.home}`,
      "--fsync=off",
      "--autovacuum=off",
      "--archive_mode=on",
      `--archive_command=${this.#pgbackrest.join(" ")} archive-push %p`,
    ];
    // Unlike SIGKILL, SIGQUIT also stops the server's child processes.
    this.#server = this.#site.spawn(
      [...AS_OWNER, POSTGRESQL.command, "-D", "data", ...settings],
      "SIGQUIT",
    );
    const isWritable = () =>
      this.query("SELECT pg_is_in_recovery()").then(
        (result) => result === "f",
        () => false,
      );
    await this.#server.until("PostgreSQL accepts writes", isWritable, POLL);
  }

  get #pgbackrest(): string[] {
    return [PGBACKREST.command, `--config=${this.#site.home}/pgbackrest.conf`, "--stanza=main"];
  }

  #run(...command: string[]): Promise<string> {
    return this.#site.run([...AS_OWNER, ...command]);
  }
}

function formatConfig({ home, access }: ApplicationCluster, httpsPort: number): string {
  return `[global]
repo1-type=s3
repo1-path=/
repo1-s3-bucket=${BUCKET}
repo1-s3-endpoint=localhost
repo1-s3-region=${REGION}
repo1-s3-uri-style=path
repo1-s3-key=${access.accessKey}
repo1-s3-key-secret=${access.secretKey}
repo1-storage-port=${httpsPort}
repo1-storage-ca-file=${home}/ca.pem
repo1-retention-full=1
repo1-bundle=y
archive-timeout=300
compress-type=lz4
process-max=2
start-fast=y
lock-path=${home}
log-path=${home}
spool-path=${home}

[main]
pg1-path=${home}/data
pg1-socket-path=${home}
pg1-user=postgres
`;
}
