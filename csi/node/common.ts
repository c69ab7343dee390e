/** The parts of the node service that both drivers share. All state is in the host's kernel. */
import { isAbsolute } from "node:path";
import { isReaderOnly } from "../protocol/capabilities.ts";
import type { StringMap } from "../protocol/protobuf.ts";
import { CsiError, type Handlers, type RequestOf } from "../protocol/server.ts";
import type { NODE } from "../protocol/services.ts";
import type { Host, Mount } from "./host.ts";

export type NodeHandlers = Handlers<typeof NODE>;

/** Making a bind mount read-only resets these options, unless they are repeated. */
const RESTRICTIONS = ["nosuid", "nodev", "noexec"];

export function checkPath(path: string): void {
  if (isAbsolute(path) && !path.includes("\0")) return;
  throw new CsiError("INVALID_ARGUMENT", `${JSON.stringify(path)} is not an absolute path`);
}

export function requireEntry(publishContext: StringMap, key: string): string {
  const value = publishContext[key];
  if (value) return value;
  throw new CsiError("INVALID_ARGUMENT", `the publish context has no ${key}`);
}

export async function requireMount(host: Host, path: string): Promise<Mount> {
  const mount = await host.findMount(path);
  if (mount === undefined) throw new CsiError("NOT_FOUND", `no volume is mounted at ${path}`);
  return mount;
}

/** A raw block volume is published as a bind mount of its node in /dev. */
export function isRawDevice({ type }: Mount): boolean {
  return type === "devtmpfs" || type === "tmpfs";
}

/** Bind-mounts the staged file system, or `device` for a raw block volume. */
export async function publish(
  host: Host,
  request: RequestOf<typeof NODE, "NodePublishVolume">,
  device?: string,
): Promise<void> {
  const { volumeId, stagingTargetPath, targetPath, volumeCapability } = request;
  checkPath(targetPath);
  const inherited = device ? [] : (await host.findMount(stagingTargetPath))?.options;
  // The pod would otherwise write to the node's own disk.
  if (inherited === undefined)
    throw new CsiError(
      "FAILED_PRECONDITION",
      `volume ${volumeId} is not staged at ${stagingTargetPath}`,
    );
  const isReadOnly = request.readonly || isReaderOnly(volumeCapability) || inherited.includes("ro");
  const existing = await host.findMount(targetPath);
  if (existing !== undefined) {
    if (existing.options.includes("ro") === isReadOnly) return;
    throw new CsiError("ALREADY_EXISTS", `${targetPath} is already mounted with different access`);
  }
  await (device ? host.run("touch", [targetPath]) : host.run("mkdir", ["-p", targetPath]));
  const options = [
    isReadOnly ? "ro" : "rw",
    ...RESTRICTIONS.filter((each) => inherited.includes(each)),
  ];
  await host.run("mount", [
    "--bind",
    "-o",
    options.join(),
    device ?? stagingTargetPath,
    targetPath,
  ]);
}

export function createCommonHandlers(host: Host): NodeHandlers {
  return {
    async NodeUnpublishVolume({ targetPath }) {
      checkPath(targetPath);
      await host.unmount(targetPath);
      await host.run("rm", ["--force", "--dir", targetPath]);
    },
    async NodeGetVolumeStats({ volumePath }) {
      if (isRawDevice(await requireMount(host, volumePath)))
        return { usage: [{ unit: "BYTES", total: await host.readDeviceSize(volumePath) }] };
      const { stdout } = await host.run("stat", ["-f", "-c", "%S %b %f %a %c %d", volumePath]);
      const [size = 0, blocks = 0, free = 0, available = 0, inodes = 0, freeInodes = 0] = stdout
        .split(" ")
        .map(Number);
      return {
        usage: [
          {
            unit: "BYTES",
            total: blocks * size,
            used: (blocks - free) * size,
            available: available * size,
          },
          { unit: "INODES", total: inodes, used: inodes - freeInodes, available: freeInodes },
        ],
      };
    },
  };
}
