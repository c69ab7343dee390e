/** Writes that bypass the page cache. Offsets and lengths must be multiples of 4 KiB. */
import { O_DIRECT, type Vfs, type VfsFile } from "../../cluster/kv/vfs.ts";

const WASM_PAGE_BYTES = 64 << 10;

declare const WebAssembly: { Memory: new (pages: { initial: number }) => { buffer: ArrayBuffer } };

/** WebAssembly memory is the only page-aligned buffer that JavaScript can allocate. */
export function allocateAligned(bytes: number): Uint8Array {
  const { buffer } = new WebAssembly.Memory({ initial: Math.ceil(bytes / WASM_PAGE_BYTES) });
  return new Uint8Array(buffer, 0, bytes);
}

/** Returns undefined if the platform or the file system has no direct I/O. */
export async function openDirect(
  path: string,
  flags: number,
  vfs: Vfs,
): Promise<VfsFile | undefined> {
  if (O_DIRECT === undefined) return undefined;
  return await vfs.open(path, flags | O_DIRECT).catch(() => undefined);
}

/** Returns the number of bytes written, which is 0 if the file system needs a larger alignment. */
export async function writeDirect(handle: VfsFile, bytes: Uint8Array, position: number) {
  try {
    return (await handle.write(bytes, 0, bytes.byteLength, position)).bytesWritten;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "EINVAL") return 0;
    throw error;
  }
}
