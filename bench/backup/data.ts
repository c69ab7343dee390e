/** The bucket and the file system of the backup benchmark, each with the tool that Kelp is compared to. */
import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { mkdir, open } from "node:fs/promises";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import type { ConnectionInfo } from "../../agent/local/local-cluster.ts";
import type { S3Endpoint } from "../../client/s3/s3-client.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { type Handle, NfsClient } from "../../test/fs/nfs/nfs-client.ts";
import type { LocalKelp } from "../load/local-kelp.ts";
import { expectStatus, S3Connection } from "../s3-load/connection.ts";

export interface Site {
  readonly kelp: LocalKelp;
  readonly info: ConnectionInfo;
  readonly remote: S3Endpoint;
  readonly directory: string;
}

export interface DataSet {
  readonly peer: string;
  /** `path` is FOLDER/NAME. An item keeps its size when it is written again. */
  write(path: string, data: Uint8Array): Promise<void>;
  /** The peer's commands. They use the bucket "peer" of the remote. */
  readonly commands: Record<"backUp" | "restore", string[]> & { readonly init?: string[] };
  close(): Promise<void>;
}

const execute = promisify(execFile);

function toEndpoint({ s3 }: ConnectionInfo): S3Endpoint {
  return { ...s3, host: "127.0.0.1", port: Number(new URL(s3.endpoint).port) };
}

export async function openBucket({ kelp, info, remote }: Site): Promise<DataSet> {
  const local = toEndpoint(info);
  await kelp.run("bucket", "create", "s3://bench");
  const idle: S3Connection[] = [];
  const pathOf = ({ port, accessKey, secretKey }: S3Endpoint, bucket: string) =>
    `:s3,provider=Other,endpoint="http://127.0.0.1:${port}",access_key_id=${accessKey},secret_access_key="${secretKey}":${bucket}`;
  const sync = ["rclone", "sync", "--config=", "--transfers=32", "--checkers=32"];
  const { BENCH_RCLONE_FLAGS } = process.env;
  sync.push(...(BENCH_RCLONE_FLAGS?.split(" ") ?? []));
  return {
    peer: "rclone",
    async write(path, data) {
      const connection = idle.pop() ?? new S3Connection(local);
      expectStatus(await connection.send("PUT", `/bench/${path}`, data), 200);
      idle.push(connection);
    },
    commands: {
      backUp: [...sync, pathOf(local, "bench"), pathOf(remote, "peer")],
      restore: [...sync, pathOf(remote, "peer"), pathOf(local, "restored")],
    },
    async close() {
      for (const connection of idle) connection.close();
    },
  };
}

export function canMountNfs(): boolean {
  return process.getuid?.() === 0 && /\bnfs4$/m.test(readFileSync("/proc/filesystems", "utf8"));
}

/** Without a mount, restic gets a copy of the files on the local disk. */
export async function openFiles(
  { kelp, info, remote, directory }: Site,
  isMounted: boolean,
): Promise<DataSet> {
  const [address, root] = [assertDefined(info.nfs, "the NFS address"), join(directory, "files")];
  await kelp.run("fs", "create", "bench");
  await mkdir(root);
  const [host, port] = address.split(":");
  if (isMounted)
    await execute("mount", ["-t", "nfs4", "-o", `port=${port}`, `${host}:/bench`, root]);
  const client = await NfsClient.mount(address, "/bench");
  const [folders, files] = [new Map<string, Promise<Handle>>(), new Map<string, Handle>()];
  const restic = [
    "restic",
    `--repo=s3:http://127.0.0.1:${remote.port}/peer`,
    `--cache-dir=${directory}/cache`,
  ];
  return {
    peer: isMounted ? "restic over NFS" : "restic on a local disk",
    async write(path, data) {
      // Changes must go through the mount, whose attribute cache would hide them otherwise.
      const existing = files.get(path);
      if (!isMounted || existing) {
        await mkdir(dirname(join(root, path)), { recursive: true });
        const file = await open(join(root, path), existing ? "r+" : "w");
        await file.writeFile(data).finally(() => file.close());
        if (isMounted) return;
      }
      const [folder = "", name = ""] = path.split("/");
      const parent = folders.get(folder) ?? client.mkdir(client.root, folder);
      folders.set(folder, parent);
      const handle = existing ?? (await client.create(await parent, name));
      files.set(path, handle);
      await client.write(handle, 0, data);
    },
    commands: {
      init: [...restic, "init"],
      backUp: [...restic, "backup", root],
      restore: [...restic, "restore", "latest", `--target=${root}/restored`],
    },
    async close() {
      client.close();
      if (isMounted) await execute("umount", [root]);
    },
  };
}
