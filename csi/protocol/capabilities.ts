/** The access modes and access types that each driver supports. */
import { CsiError } from "./server.ts";
import type { Capability } from "./services.ts";

export type DriverKind = "block" | "shared";

export type FileSystemType = "ext4" | "xfs";

export function isFileSystemType(type: string): type is FileSystemType {
  return type === "ext4" || type === "xfs";
}

export function isReaderOnly({ accessMode }: Capability): boolean {
  return `${accessMode?.mode}`.endsWith("_READER_ONLY");
}

/** Returns the reason why the driver does not support all of the capabilities, if there is one. */
export function findUnsupported(
  kind: DriverKind,
  capabilities: readonly Capability[],
): string | undefined {
  for (const { block, mount, accessMode } of capabilities) {
    const mode = accessMode?.mode ?? "UNKNOWN";
    if (mode === "UNKNOWN" || typeof mode === "number") return `unsupported access mode ${mode}`;
    if (!block === !mount) return "the access type must be either block or mount";
    if (kind === "shared" && block)
      return "a shared volume cannot be a raw block device; use the block storage class";
    if (kind === "block" && mode.startsWith("MULTI_NODE"))
      return "a block volume attaches to one node; use ReadWriteOnce, or the shared storage class";
    if (kind === "block" && mount?.fsType && !isFileSystemType(mount.fsType))
      return `unsupported file system type ${JSON.stringify(mount.fsType)}; use ext4 or xfs`;
  }
  return undefined;
}

export function checkCapabilities(kind: DriverKind, capabilities: readonly Capability[]): void {
  const problem = findUnsupported(kind, capabilities);
  if (problem !== undefined) throw new CsiError("INVALID_ARGUMENT", problem);
}
