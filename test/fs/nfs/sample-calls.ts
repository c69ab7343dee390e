import type { NfsArgs, NfsProcedure } from "../../../fs/nfs/protocol.ts";
import type { Handle, NfsClient } from "./nfs-client.ts";

export type FileProcedure = Exclude<NfsProcedure, "null">;

/** Returns arguments for every procedure that takes a handle. They succeed if sent in order. */
export function sampleCalls(
  { directory, file, symlink }: Record<"directory" | "file" | "symlink", Handle>,
  prefix = "",
) {
  const at = (name: string) => ({ handle: directory, name: prefix + name });
  const changes = { mode: 0o755, uid: 5, gid: 6, atimeNs: 1n, mtimeNs: "now" } as const;
  const range = { handle: file, offset: 3, count: 5 };
  const listing = { handle: directory, cookie: 0n, verifier: 0n, count: 1_024 };
  const calls: { [N in FileProcedure]: NfsArgs<N> } = {
    getattr: { handle: file },
    setattr: { handle: file, changes: { size: 4, ...changes } },
    access: { handle: file, access: 63 },
    readlink: { handle: symlink },
    write: { ...range, stability: "UNSTABLE", data: [Buffer.from("hello")] },
    read: range,
    commit: range,
    create: { ...at("file"), how: { type: "unchecked", changes: { size: 1, ...changes } } },
    lookup: at("file"),
    mkdir: { ...at("directory"), changes },
    symlink: { ...at("symlink"), changes, target: "file" },
    mknod: { ...at("device"), file: { type: "block", changes, device: { major: 8, minor: 1 } } },
    link: { handle: file, to: at("link") },
    rename: { ...at("link"), to: at("renamed") },
    remove: at("renamed"),
    rmdir: at("directory"),
    readdir: listing,
    readdirplus: { ...listing, directoryCount: 512 },
    fsstat: { handle: directory },
    fsinfo: { handle: directory },
    pathconf: { handle: directory },
  };
  return Object.entries(calls) as [FileProcedure, NfsArgs<FileProcedure>][];
}

/** Creates the files that `sampleCalls` needs. */
export async function createSamples(client: NfsClient) {
  const directory = await client.mkdir(client.root, "samples", { mode: 0o777 });
  await client.call("symlink", { handle: client.root, name: "symlink", changes: {}, target: "t" });
  const symlink = await client.lookup(client.root, "symlink");
  return { directory, symlink, file: await client.create(client.root, "file") };
}
